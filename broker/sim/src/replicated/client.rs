//! MQTT clients, and their connections to the nodes.

mod act;
mod leaving_member;
mod receive;

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use shard_replication::{Leader, Member, PartitionId, Version as MapVersion};
use wire_message::Instant;
use wire_mqtt::{PacketId, Version};

use self::leaving_member::LeavingMember;
use super::consensus::Consensus;
use super::context::{Context, PARTITIONS, label};
use super::defect::ReplicatedDefect;
use super::faults::Schedule;
use super::node::Node;
use super::oracle::{Oracle, SECOND_GROUP, is_shared};
use super::world::running;
use crate::replicated::machine::ConnectionId;
use crate::violation::{Checked, ensure};

const TOPICS: [&str; 8] = ["a/1", "a/2", "b/1", "c/3", "d/4", "e/5", "f/6", "g/7"];

/// The filters of each stored subscriber. Only one of them wants each topic from `c/3` on.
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

/// An expiry interval that outlasts the run.
const LONG_EXPIRY_S: u32 = 3600;

/// The parts of the simulation that a client uses.
pub(super) struct Environment<'a> {
    pub(super) nodes: &'a mut [Option<Node>],
    pub(super) consensus: &'a Consensus,
    pub(super) oracle: &'a mut Oracle,
    pub(super) schedule: &'a mut Schedule,
    pub(super) context: &'a mut Context,
}

/// A packet that awaits its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Connect,
    Ping,
    /// With the version of the leader's map.
    Subscribe(&'static str, MapVersion),
    Unsubscribe(&'static str),
}

#[derive(Debug)]
struct Connection {
    node: Member,
    socket: ConnectionId,
    /// With zero, the session is not stored.
    expiry_s: u32,
    /// Where a stored session runs.
    leader: Option<Leader>,
    connected_at: Option<Instant>,
    /// The message number of its will.
    will: Option<usize>,
    request: Option<(Request, Instant)>,
    /// When it last had no request or message to wait for, or got an answer.
    progress_at: Instant,
    has_subscribed: bool,
    unsent: Vec<u8>,
    /// The client closes it after the unsent bytes.
    is_closing: bool,
}

impl Connection {
    /// The node that runs the session.
    fn host(&self) -> NodeId {
        self.leader.map_or(self.node, |it| it.member).node
    }

    /// Takes the broker's bytes, and returns whether the connection has ended.
    fn read(&self, nodes: &mut [Option<Node>]) -> (Vec<u8>, bool) {
        running(nodes, self.node).map_or((Vec::new(), true), |node| node.machine.take(self.socket))
    }

    fn flush(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        if (self.is_closing || !self.unsent.is_empty())
            && let Some(node) = running(nodes, self.node)
            && node.is_reading(now)
        {
            if self.is_closing && node.machine.hook.defect == Some(ReplicatedDefect::DisconnectLost)
            {
                self.unsent.clear();
            }
            if !self.unsent.is_empty() {
                node.machine
                    .send(self.socket, &core::mem::take(&mut self.unsent), now);
            }
            if self.is_closing {
                node.machine.disconnect(self.socket, now);
            }
        }
    }
}

pub(super) struct Client {
    number: usize,
    id: String,
    version: Version,
    receive_max: Option<NonZeroU16>,
    /// Zero for a clean client.
    expiry_s: u32,
    /// Empty for a publisher.
    filters: &'static [&'static str],
    /// The machine that it stays with, even if that is isolated.
    home: Option<usize>,
    protocol: wire_client::Client,
    connection: Option<Connection>,
    /// Earlier connections that are still open on the broker.
    abandoned: Vec<Connection>,
    connects: usize,
    /// Its next or pending CONNECT discards the stored session.
    discards_session: bool,
    has_unanswered_connect: bool,
    /// A will, and the leader that has read its DISCONNECT. That is committed by the same leader's next CONNACK.
    withdrawal: Option<(usize, Leader)>,
    in_flight: BTreeMap<PacketId, usize>,
    /// The number of QoS 2 deliveries that await PUBREL.
    unreleased: usize,
    /// Messages that it must still get acknowledged after the faults.
    probes: usize,
    leaving_member: Option<LeavingMember>,
    act_at: Instant,
}

impl Client {
    /// The clients of a run. The publishers come first, and each machine has a clean one.
    pub(super) fn all(machines: usize, context: &mut Context) -> Vec<Self> {
        let rng = &mut context.rng;
        let mut roles: Vec<(u32, &'static [&'static str])> = Vec::new();
        roles.resize(machines, (0, &[]));
        roles.resize(machines + 2, (LONG_EXPIRY_S, &[]));
        for filters in STORED_FILTERS {
            let is_short = filters.len() == 1 && rng.chance(700);
            roles.push((
                if is_short {
                    rng.between(1, 2)
                } else {
                    LONG_EXPIRY_S
                },
                filters,
            ));
        }
        for _ in 0..2 {
            roles.push((0, rng.pick(&CLEAN_FILTERS)));
        }
        roles.extend([(LONG_EXPIRY_S, rng.pick(&GROUP_FILTERS)); 2]);
        let leaving_member = roles.len() + 1;
        if rng.chance(500) {
            roles.resize(leaving_member + 1, (LONG_EXPIRY_S, &[SECOND_GROUP]));
        }
        let clients = roles
            .into_iter()
            .enumerate()
            .map(|(number, (expiry_s, filters))| {
                let is_v311 = matches!(expiry_s, 0 | LONG_EXPIRY_S)
                    && number != leaving_member
                    && rng.chance(300);
                Self {
                    number,
                    id: format!("c{number}-{}", rng.below(1000)),
                    version: if is_v311 { Version::V311 } else { Version::V5 },
                    receive_max: NonZeroU16::new(rng.pick(&[0, 0, 1, 3])).filter(|_| !is_v311),
                    expiry_s,
                    filters,
                    home: (number < machines || rng.chance(150)).then_some(number % machines),
                    protocol: wire_client::Client::new(wire_client::Settings {
                        inflight_max: 6,
                        ..wire_client::Settings::default()
                    }),
                    connection: None,
                    abandoned: Vec::new(),
                    connects: 0,
                    discards_session: false,
                    has_unanswered_connect: false,
                    withdrawal: None,
                    in_flight: BTreeMap::new(),
                    unreleased: 0,
                    probes: 0,
                    leaving_member: (number == leaving_member).then(LeavingMember::default),
                    act_at: Instant::ZERO,
                }
            });
        clients.collect()
    }

    pub(super) const fn is_stored(&self) -> bool {
        self.expiry_s > 0
    }

    fn is_member(&self) -> bool {
        self.filters.iter().copied().any(is_shared)
    }

    pub(super) fn partition(&self) -> PartitionId {
        PartitionId::of(&self.id, PARTITIONS)
    }

    /// Processes what the broker has sent, and takes the next action if that is due.
    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        if !self.abandoned.is_empty() {
            self.abandoned.retain(|it| !it.read(environment.nodes).1);
        }
        if let Some(connection) = &self.connection {
            let (bytes, has_ended) = connection.read(environment.nodes);
            if !bytes.is_empty() {
                self.receive(&bytes, environment)?;
            }
            if has_ended || self.protocol.state() == wire_client::State::Closed {
                self.leave("is disconnected", true, environment);
            }
        }
        if environment.context.now >= self.act_at {
            self.act(environment);
        }
        Ok(())
    }

    pub(super) fn flush(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        for connection in &mut self.abandoned {
            connection.flush(nodes, now);
            if !connection.unsent.is_empty() {
                // The broker may end the connection before it reads on.
                self.withdrawal = None;
            }
        }
        if let Some(connection) = &mut self.connection {
            connection.flush(nodes, now);
        }
    }

    /// Stops using the connection. Unless the client `closes` it, the broker must, at a takeover.
    fn leave(&mut self, reason: &str, closes: bool, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let Some(mut connection) = self.connection.take() else {
            return;
        };
        context.log(format_args!("c{} {reason}", self.number));
        self.protocol.connection_lost();
        self.act_at = context.after(1, 150);
        let is_unanswered = connection.connected_at.is_none();
        if let Some(will) = connection.will.filter(|_| !is_unanswered) {
            context.log(format_args!("c{} will m{will} is due", self.number));
            environment.oracle.will_due(will, context);
        }
        connection.is_closing = closes;
        self.abandoned.push(connection);
        self.has_unanswered_connect |= is_unanswered;
        if is_unanswered && self.discards_session {
            // The Clean Start may still take effect at any time, so the client changes its ID.
            self.change_id();
        }
    }

    /// Continues under a new client ID, and closes the connections of the old one.
    fn change_id(&mut self) {
        self.id.push('x');
        self.withdrawal = None;
        (self.discards_session, self.has_unanswered_connect) = (false, false);
        for connection in &mut self.abandoned {
            connection.is_closing = true;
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

    /// Checks that a clean subscriber has received a probe.
    pub(super) fn check_probed(&self, oracle: &Oracle, first: usize) -> Checked {
        let holds = self.expiry_s > 0
            || self.filters.is_empty()
            || oracle.has_received_since(self.number, first);
        ensure(holds, "liveness", || {
            format!("c{} gets no messages", self.number)
        })
    }

    /// Checks that it has exactly one connection, and waits for nothing.
    pub(super) fn check_served(&self) -> Checked {
        let number = self.number;
        let is_served = self.connection.as_ref().is_some_and(|it| {
            it.expiry_s == self.expiry_s && matches!(it.request, None | Some((Request::Ping, _)))
        });
        ensure(is_served, "liveness", || {
            let request = self.connection.as_ref().and_then(|it| it.request);
            format!("c{number} is not connected, or awaits an answer: {request:?}")
        })?;
        ensure(
            self.in_flight.is_empty() && self.probes == 0,
            "liveness",
            || {
                format!(
                    "c{number} gets no successful PUBACK or PUBCOMP: {:?}",
                    self.in_flight.values()
                )
            },
        )?;
        ensure(self.abandoned.is_empty(), "liveness", || {
            format!(
                "c{number} has a second connection on n{}",
                label(self.abandoned[0].node.node)
            )
        })
    }
}
