//! All clients of one worker.
//!
//! Here and in the submodules, a *member* is a client of this pool, and `local` is its index in `members`. A
//! *stream* is the messages of one publisher. A *credit* confirms a delivery to a publisher on another
//! worker.

mod acknowledge;
mod batch;
mod begin;
mod build;
mod churn;
mod closed_loop;
mod closing;
mod connect;
mod counters;
mod delayed_acks;
mod deliver;
mod final_totals;
mod group;
mod header;
mod keep_alive;
mod member;
mod open_loop;
mod outbox;
mod publish;
mod publisher;
mod raw;
mod receive;
mod slow;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use loadgen_plan::{Audience, Plan, RunId, Worker};
use wire_message::Instant;

use crate::checker::{Checker, Tracker};
use crate::pacer::Pacer;
use crate::stamp::Filler;
use crate::{Action, ClientNumber, Credit, Input, Out, Progress, Refusal, Sample};
use connect::PendingConnects;
use counters::Counters;
use delayed_acks::DelayedAcks;
use group::{GroupState, Source};
use keep_alive::Scan;
use member::Member;
use publisher::Publisher;
use slow::SlowReaders;

/// State machine for the clients of one worker.
///
/// After each call, the caller executes the actions in [`Out`]. It calls [`Self::handle_timeout`]
/// after each batch of inputs and at [`Self::next_timeout`].
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent and occur in all combinations"
)]
pub struct ClientPool {
    plan: Arc<Plan>,
    audience: Arc<Audience>,
    worker: Worker,
    run: RunId,
    groups: Vec<GroupState>,
    /// The clients, ordered by group and then by index.
    members: Vec<Member>,
    publishers: Vec<Publisher>,
    /// Groups that publish.
    sources: Vec<Source>,
    /// All subscriptions, in member order.
    trackers: Vec<Tracker>,
    /// Index of the first bitmap of each audience entry that has bitmaps.
    bitmap_bases: Vec<u32>,
    checker: Checker,
    filler: Filler,
    /// Pending connects.
    pending_connects: Vec<PendingConnects>,
    /// Clients that churn took offline, sorted by their reconnect times.
    reconnects: VecDeque<(Instant, u32)>,
    /// Those of them that have tried to reconnect, and retry until they are ready.
    returning: BTreeSet<u32>,
    /// Publishers that may be able to send.
    send_queue: Vec<u32>,
    slow: SlowReaders,
    delayed_acks: DelayedAcks,
    scan: Scan,
    /// Time of the next check for stalled windows.
    stall_check_at: Instant,
    /// Credits for publishers on other workers, by stream and sequence number.
    remote_credits: BTreeMap<(u32, u32), u32>,
    /// Whether publishing has started in any pool.
    has_published: bool,
    /// Whether a client may have disconnected since publishing started.
    has_disconnected: bool,
    /// Whether a publisher has retransmitted after a reconnect.
    has_resent: bool,
    /// Whether wills are expected: their subscribers are online and stay until the run settles.
    awaits_wills: bool,
    counters: Counters,
}

impl ClientPool {
    /// Creates the pool of `worker` for a validated plan, with all clients offline.
    #[must_use]
    pub fn new(plan: Arc<Plan>, audience: Arc<Audience>, worker: Worker, run: RunId) -> Self {
        build::pool(plan, audience, worker, run)
    }

    /// Handles `input` and appends the resulting actions to `out`.
    pub fn handle_input(&mut self, input: Input<'_>, now: Instant, out: &mut Out) {
        out.begin();
        match input {
            Input::Begin(stage) => self.begin(stage, now, out),
            Input::Connected(client) => self.opened(self.local(client), now, out),
            Input::ConnectFailed(client) => self.open_failed(self.local(client), now),
            Input::Bytes(client, bytes) => self.receive(self.local(client), bytes, now, out),
            Input::Closed(client) => self.closed(self.local(client), now, out),
            Input::Writable { client, left } => self.writable(self.local(client), left),
            Input::Credits(credits) => self.apply_credits(credits, now),
        }
    }

    /// Runs expired timers. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Out) {
        out.begin();
        self.run_connects(now, out);
        self.run_churn(now, out);
        self.resume_readers(now, out);
        self.send_delayed_acks(now, out);
        self.scan(now, out);
        self.reset_stalled_windows(now);
        self.send_scheduled(now, out);
        self.drain_send_queue(now, out);
        for ((stream, sequence), copies) in core::mem::take(&mut self.remote_credits) {
            let credit = Credit {
                stream,
                sequence,
                copies,
            };
            if let Some((_, index)) = self.plan.find_stream(stream) {
                let worker = self.worker.of(index);
                out.actions.push(Action::Credits { worker, credit });
            }
        }
    }

    /// When to call [`Self::handle_timeout`]; ask again after every other call.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        if !self.send_queue.is_empty() || !self.remote_credits.is_empty() {
            return Some(Instant::ZERO);
        }
        let groups = self.groups.iter().flat_map(|group| {
            let times = [group.pacer.as_ref(), group.churn_pacer.as_ref()];
            times.into_iter().flatten().map(Pacer::next)
        });
        let single = [
            self.pending_connects
                .iter()
                .filter(|pending| pending.has_room(self.counters.transitional))
                .map(PendingConnects::next)
                .min(),
            self.reconnects.front().map(|(back, _)| *back),
            self.slow.next(),
            self.delayed_acks.next(),
            self.scan.next(),
            (self.stall_check_at > Instant::ZERO).then_some(self.stall_check_at),
        ];
        groups.chain(single.into_iter().flatten()).min()
    }

    /// Returns the progress counters; cheap enough to poll.
    #[must_use]
    pub fn progress(&self) -> Progress {
        let counters = &self.counters;
        let pending_connects = self
            .pending_connects
            .iter()
            .map(|group| u64::from(group.left()));
        let mut outstanding = counters.backlog + counters.unacknowledged + counters.clears;
        for group in self.groups.iter().filter(|group| group.left > 0) {
            if self.can_continue(group) {
                outstanding += group.left;
            } else {
                outstanding -= group.backlog.len() as u64;
            }
        }
        Progress {
            open: counters.transitional
                + self.returning.len() as u64
                + self.delayed_acks.len() as u64
                + self.pending_births()
                + outstanding
                + pending_connects.sum::<u64>(),
            expected: counters.expected,
            delivered: counters.delivered,
            births_due: counters.births_due,
            births: counters.births,
            wills_due: counters.wills_due,
            wills: counters.wills,
        }
    }

    /// Takes the counters and histograms since the last call, allocating about 2 MiB for new ones.
    pub fn sample(&mut self) -> Sample {
        let counters = &mut self.counters;
        Sample {
            tally: core::mem::take(&mut counters.tally),
            late: core::mem::take(&mut counters.late).into_iter().collect(),
            connected: counters.connected,
            stalls: core::mem::take(&mut counters.stalls),
        }
    }

    /// Refusals by the broker over the whole run, with their counts.
    pub fn refusals(&self) -> impl Iterator<Item = (Refusal, u64)> {
        let refusals = self.counters.refusals.iter();
        refusals.map(|(refusal, times)| (*refusal, *times))
    }

    /// Maps a client number to its index in `members`.
    ///
    /// # Panics
    ///
    /// If the client belongs to another pool.
    fn local(&self, client: ClientNumber) -> u32 {
        if self.worker.count == 1 {
            return client.0;
        }
        let mut groups = self.groups.iter();
        let local = groups.find_map(|group| {
            let index = client.0.checked_sub(group.first)?;
            (index < group.clients).then(|| group.members + self.worker.local(index))
        });
        local.expect("inputs name clients of this pool")
    }

    /// The number of a member, and its index in its group.
    fn number(&self, local: u32) -> (ClientNumber, u32) {
        let group = self.group_of(local);
        let index = self.worker.index(local - group.members);
        (ClientNumber(group.first + index), index)
    }

    fn member(&mut self, local: u32) -> &mut Member {
        &mut self.members[local as usize]
    }

    fn group_of(&self, local: u32) -> &GroupState {
        let group = self.members[local as usize].group;
        &self.groups[usize::from(group)]
    }
}
