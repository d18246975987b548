//! Setting up a pool.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use loadgen_plan::{Audience, Group, Load, Plan, RunId, TemplateContext, Worker, topic_hash};
use wire_message::Instant;

use super::delayed_acks::DelayedAcks;
use super::group::{GroupState, Source};
use super::header::PublishHeader;
use super::keep_alive::Scan;
use super::member::{Flags, Member};
use super::publisher::Publisher;
use super::slow::SlowReaders;
use super::{ClientPool, Counters};
use crate::checker::Checker;
use crate::inflight::UPPER_HALF;
use crate::stamp::Filler;

/// Bytes of the largest will.
const WILL_BYTES_MAX: u32 = 65_535;

pub(super) fn pool(
    plan: Arc<Plan>,
    audience: Arc<Audience>,
    worker: Worker,
    run: RunId,
) -> ClientPool {
    let mut checker = Checker::new(plan.target.transport.lanes());
    let entries = audience.entries().iter();
    let counts = entries.map(|entry| {
        let streams = if entry.shared { entry.streams.len() } else { 0 };
        checker.allocate_bitmaps(streams)
    });
    let bitmap_bases = counts.collect();
    let sizes = plan.groups.iter().map(payload_bytes_max);
    let filler = Filler::new(plan.seed, sizes.max().unwrap_or(0));
    let scan = Scan::new(&plan);
    let mut pool = ClientPool {
        plan,
        audience,
        worker,
        run,
        groups: Vec::new(),
        members: Vec::new(),
        publishers: Vec::new(),
        sources: Vec::new(),
        trackers: Vec::new(),
        bitmap_bases,
        checker,
        filler,
        pending_connects: Vec::new(),
        reconnects: VecDeque::new(),
        returning: BTreeSet::new(),
        send_queue: Vec::new(),
        slow: SlowReaders::default(),
        delayed_acks: DelayedAcks::default(),
        scan,
        stall_check_at: Instant::ZERO,
        remote_credits: BTreeMap::new(),
        has_published: false,
        has_disconnected: false,
        has_resent: false,
        awaits_wills: false,
        counters: Counters::default(),
    };
    let plan = Arc::clone(&pool.plan);
    let members = plan
        .groups
        .iter()
        .map(|group| worker.share(group.clients) as usize)
        .sum();
    pool.members.reserve_exact(members);
    for (at, group) in (0..).zip(&plan.groups) {
        add_group(&mut pool, at, group);
    }
    pool.trackers.shrink_to_fit();
    pool
}

/// Whether the group runs a closed loop that waits for deliveries.
fn waits_for_deliveries(group: &Group) -> bool {
    let publishing = group.publish.as_ref();
    publishing.is_some_and(|publishing| matches!(publishing.load, Load::Window(_)))
}

fn payload_bytes_max(group: &Group) -> u32 {
    let published = group
        .publish
        .as_ref()
        .map_or(0, |publishing| publishing.size.max());
    let will = group.connect.will.as_ref().map_or(0, |_| WILL_BYTES_MAX);
    published.max(will)
}

fn add_group(pool: &mut ClientPool, at: u16, group: &Group) {
    let to_index = |length: usize| u32::try_from(length).expect("a plan's clients are limited");
    let (members, publishers) = (
        to_index(pool.members.len()),
        to_index(pool.publishers.len()),
    );
    let worker = pool.worker;
    let state = GroupState::new(&pool.plan, at, group, worker, members, publishers);
    let audience = Arc::clone(&pool.audience);
    for local in 0..state.share {
        let index = worker.index(local);
        let number = group.first + index;
        for id in audience.of_client(number) {
            let bitmap_base = pool.bitmap_bases[id.0 as usize];
            pool.trackers
                .push(pool.checker.track(&audience, *id, bitmap_base));
        }
        let publisher = group.publish.as_ref().map(|publishing| {
            let stream = state.first_stream + index;
            let variables = TemplateContext {
                index,
                number,
                run: pool.run,
                seed: pool.plan.seed,
                sequence: 0,
            };
            let header = PublishHeader::new(publishing, &variables, state.version);
            let copies = audience.copies(stream);
            let mut publisher = Publisher::new(members + local, stream, at, copies, header);
            if state.has_outbox {
                publisher.first_id = UPPER_HALF;
            }
            if let Some(response) = &publishing.response {
                publisher.response_topic_hash = topic_hash(response.text(&variables).as_bytes());
                // Duplicates cannot be detected if a request has several responders.
                publisher.response_record = (copies == 1).then(|| pool.checker.responses());
            }
            pool.publishers.push(publisher);
            publishers + local
        });
        let mut member = Member::new(at, publisher, to_index(pool.trackers.len()));
        member.flags.set(Flags::MEASURED, state.is_measured);
        pool.members.push(member);
    }
    if let Some(settings) = &state.settings {
        pool.sources.push(Source {
            first_stream: state.first_stream,
            clients: state.clients,
            publishers,
            group: at,
            is_closed_loop: waits_for_deliveries(group),
            qos: settings.qos,
        });
    }
    pool.groups.push(state);
}
