//! The main workload: publishers, stored and clean subscribers and two groups, whose requests trigger the faults.

mod act;
mod leaving_member;
mod receive;

use core::num::NonZeroU16;

use shard_replication::{Leader, PartitionId};
use wire_client::{Acknowledge, Settings};
use wire_message::Instant;
use wire_mqtt::Version;

use super::context::{Context, label};
use super::node::Node;
use super::node_client::{Abandoned, Environment, LONG_EXPIRY_S, NodeClient};
use super::oracle::{SECOND_GROUP, State};
use crate::history::{Ending, History, PublishId};
use crate::violation::{Checked, ensure};

const TOPICS: [&str; 8] = ["a/1", "a/2", "b/1", "c/3", "d/4", "e/5", "f/6", "g/7"];

/// The filters of each stored subscriber, which never overlap. Only one of them wants each topic from `c/3` on.
const STORED_FILTERS: [&[&str]; 5] = [
    &["c/3", "a/1"],
    &["d/#", "a/+"],
    &["+/5", "+/1"],
    &["f/6"],
    &["g/+"],
];

const CLEAN_FILTERS: [&[&str]; 4] = [&["a/#"], &["+/1"], &["c/3"], &["#"]];

/// Both members of a run use the same one.
const GROUP_FILTERS: [&[&str]; 3] = [&["$share/g/h/8"], &["$share/g/h/+"], &["$share/g/+/8"]];

/// A packet that awaits its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Connect,
    Ping,
    Subscribe(&'static str),
    Unsubscribe(&'static str),
}

/// What a script knows of its latest connection.
#[derive(Debug, Default)]
struct Connection {
    /// With zero, the session is not stored.
    expiry_s: u32,
    connected_at: Option<Instant>,
    will: Option<PublishId>,
    request: Option<(Request, Instant)>,
    /// When it last had no request or message to wait for, or got an answer.
    progress_at: Instant,
    has_subscribed: bool,
}

/// The script of one client.
pub(super) struct Script {
    number: usize,
    client: NodeClient,
    receive_max: Option<NonZeroU16>,
    /// Zero for a clean client.
    expiry_s: u32,
    /// Empty for a publisher.
    filters: &'static [&'static str],
    /// The machine that it stays with, even if that is isolated.
    home: Option<usize>,
    connection: Connection,
    /// Earlier connections that are still open on the broker.
    abandoned: Vec<Abandoned>,
    /// Its next or pending CONNECT discards the stored session.
    discards_session: bool,
    has_unanswered_connect: bool,
    /// Whether its latest CONNACK was for a clean session, and came only when the node had stopped waiting for the leader.
    was_admitted_late: bool,
    /// A will, and the leader that has read its DISCONNECT. That is committed by the same leader's next CONNACK.
    withdrawal: Option<(PublishId, Leader)>,
    /// Messages that it must still get acknowledged after the faults.
    probes: usize,
    /// The unacknowledged deliveries of its latest connection, while it is the member of the second group that will exit.
    withheld: Option<Vec<PublishId>>,
    act_at: Instant,
}

impl Script {
    /// The clients of a run. The publishers come first, and each machine has a clean one.
    pub(super) fn all(machines: usize, context: &mut Context) -> Vec<Self> {
        let rng = &mut context.rng;
        let mut roles: Vec<(u32, &'static [&'static str])> = Vec::new();
        roles.resize(machines, (0, &[]));
        roles.resize(machines + 2, (LONG_EXPIRY_S, &[]));
        for filters in STORED_FILTERS {
            let is_short = filters.len() == 1 && rng.chance(700);
            let short_s = is_short.then(|| rng.between(1, 2));
            roles.push((short_s.unwrap_or(LONG_EXPIRY_S), filters));
        }
        for _ in 0..2 {
            roles.push((0, rng.pick(&CLEAN_FILTERS)));
        }
        roles.extend([(LONG_EXPIRY_S, rng.pick(&GROUP_FILTERS)); 2]);
        let leaving_member = roles.len() + 1;
        if rng.chance(500) {
            roles.resize(leaving_member + 1, (LONG_EXPIRY_S, &[SECOND_GROUP]));
        }
        let script = |(number, (expiry_s, filters))| {
            let is_leaving = number == leaving_member;
            let is_v311 =
                matches!(expiry_s, 0 | LONG_EXPIRY_S) && !is_leaving && context.rng.chance(300);
            let mut settings = Settings {
                inflight_max: 6,
                ..Settings::default()
            };
            if is_leaving {
                settings.acknowledge = Acknowledge::ByCaller;
            }
            let id = format!("c{number}-{}", context.rng.below(1000));
            let (mut client, rng) = (NodeClient::new(id, settings, context), &mut context.rng);
            client.version = if is_v311 { Version::V311 } else { Version::V5 };
            Self {
                number,
                client,
                receive_max: NonZeroU16::new(rng.pick(&[0, 0, 1, 3])).filter(|_| !is_v311),
                expiry_s,
                filters,
                home: (number < machines || rng.chance(150)).then_some(number % machines),
                connection: Connection::default(),
                abandoned: Vec::new(),
                discards_session: false,
                has_unanswered_connect: false,
                was_admitted_late: false,
                withdrawal: None,
                probes: 0,
                withheld: is_leaving.then(Vec::new),
                act_at: Instant::ZERO,
            }
        };
        roles.into_iter().enumerate().map(script).collect()
    }

    /// The partition of its session, if that is stored.
    pub(super) fn partition(&self) -> Option<PartitionId> {
        (self.expiry_s > 0).then(|| self.client.partition())
    }

    fn is_member(&self) -> bool {
        self.filters.iter().any(|it| it.starts_with("$share/"))
    }

    fn state(&self, filter: &str, history: &History) -> State {
        let latest = self.client.session.and_then(|id| {
            let all = &history.sessions[id.0].subscriptions;
            Some((id, all.iter().rposition(|it| it.text() == filter)?))
        });
        latest.map_or(State::Ended, |(id, index)| State::of(history, id, index))
    }

    /// Processes what the broker has sent, and takes the next action if that is due.
    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        self.abandoned.retain(|it| !it.has_ended(environment.nodes));
        if self.client.connection.is_some() {
            let had = self.client.session;
            let (events, has_ended) = self.client.poll(environment)?;
            for event in events {
                self.handle(event, had, environment)?;
            }
            if has_ended || self.client.is_closed() {
                self.leave(Ending::ByBroker, environment);
            }
        }
        if environment.context.now >= self.act_at {
            self.act(environment);
        }
        Ok(())
    }

    pub(super) fn flush(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        for old in &mut self.abandoned {
            old.flush(nodes, now);
            if !old.connection.is_flushed() {
                // The broker may end the connection before it reads on.
                self.withdrawal = None;
            }
        }
        self.client.flush(nodes, now);
    }

    /// Stops using the connection without DISCONNECT, and closes it unless it is to be taken over.
    fn leave(&mut self, ending: Ending, environment: &mut Environment<'_>) {
        let old = self.client.leave(ending, environment.context);
        if let Some(will) = self
            .connection
            .will
            .filter(|_| self.connection.connected_at.is_some())
        {
            environment.oracle.will_due(will, environment.context);
        }
        self.abandon(old, ending != Ending::TakenOver, environment.context);
    }

    fn abandon(&mut self, old: Option<Abandoned>, closes: bool, context: &mut Context) {
        let mut old = old.expect("it had a connection");
        let is_unanswered = !old.connection.is_accepted;
        old.closes_at = closes.then_some(context.now);
        self.abandoned.push(old);
        self.act_at = context.after(1, 150);
        self.has_unanswered_connect |= is_unanswered;
        if is_unanswered && self.discards_session {
            // The Clean Start may still take effect at any time, so the client changes its ID.
            self.change_id(context);
        }
    }

    /// Continues under a new client ID, and closes the connections of the old one.
    fn change_id(&mut self, context: &mut Context) {
        let id = format!("{}x", self.client.id);
        self.client.rename(id, &mut context.recorder());
        self.withdrawal = None;
        (self.discards_session, self.has_unanswered_connect) = (false, false);
        for old in &mut self.abandoned {
            old.closes_at = Some(context.now);
        }
    }

    /// Ends an offline period.
    pub(super) const fn wake(&mut self) {
        self.act_at = Instant::ZERO;
    }

    /// Lets a publisher send two messages. Together the publishers cover all topics.
    pub(super) const fn probe(&mut self) {
        if self.filters.is_empty() {
            self.probes = 2;
        }
    }

    /// Checks that a clean subscriber has received the message `first` or a later one.
    pub(super) fn check_probed(&self, history: &History, first: PublishId) -> Checked {
        let mut own = history
            .sessions
            .iter()
            .filter(|it| it.client == self.client.number);
        let holds = self.expiry_s > 0
            || self.filters.is_empty()
            || own.any(|it| it.arrived.range(first..).next().is_some());
        ensure(holds, "liveness", || {
            format!("{} gets no messages", self.client.id)
        })
    }

    /// Checks that it has exactly one connection, and waits for nothing.
    pub(super) fn check_served(&self) -> Checked {
        let (id, outbound) = (&self.client.id, &self.client.outbound);
        let request = self.connection.request;
        let is_served = self.client.connection.is_some()
            && self.connection.expiry_s == self.expiry_s
            && matches!(request, None | Some((Request::Ping, _)));
        ensure(is_served, "liveness", || {
            format!("{id} is not connected, or awaits an answer: {request:?}")
        })?;
        ensure(outbound.is_empty() && self.probes == 0, "liveness", || {
            format!("{id} gets no successful PUBACK or PUBCOMP: {outbound:?}")
        })?;
        ensure(self.abandoned.is_empty(), "liveness", || {
            let name = label(self.abandoned[0].node.node);
            format!("{id} has a second connection on n{name}")
        })
    }
}
