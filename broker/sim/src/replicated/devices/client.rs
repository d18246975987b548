//! A device, or the monitor that receives the wills.

use core::time::Duration;

use shard_replication::{Leader, Member, PartitionId, PartitionMap};
use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, Publish, ReasonCode, SubscribeProperties, Version, Will, WillProperties,
};

use super::oracle::{Outcome, WillOracle};
use crate::replicated::context::{
    CLOCK_SKEW_MS, Context, FAILOVER_TIMEOUT, PARTITIONS, SESSION_WAIT, label, machine_index,
};
use crate::replicated::machine::ConnectionId;
use crate::replicated::network::{Loss, MTU, Network};
use crate::replicated::node::Node;
use crate::replicated::permanent::PermanentFault;
use crate::replicated::world::running;
use crate::violation::{Checked, Violation, ensure};

/// No other client uses IDs in this range.
const FIRST_CONNECTION_ID: usize = 1 << 29;

/// No wildcard of the other clients matches it.
const WILL_TOPIC: &str = "$device/will";

/// A delayed message follows the copy of its publisher's will to their partition, so its PUBACK shows that the copy is committed.
const BARRIER_TOPIC: &str = "$delayed/0/$device/none";

const DISCONNECT: [u8; 2] = [0xE0, 0];

/// How long an abandoned CONNECT can take effect. Its leader may be paused for three failover timeouts, and then park it. One
/// that runs closes a silent channel sooner.
const STRAY_CONNECT_LIFE: Duration = FAILOVER_TIMEOUT
    .saturating_mul(3)
    .saturating_add(SESSION_WAIT);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A clean session on this machine. Each connection is that of a new device.
    Clean(usize),
    /// It sends DISCONNECT when its leader has been replaced and its node does not know that yet.
    Leaving,
    Monitor,
    /// It sends messages to its own subscription, and reconnects at once.
    Returning,
    /// It does not return when it is disconnected during the faults.
    Vanishing,
}

pub(super) struct Device {
    number: usize,
    role: Role,
    id: String,
    protocol: Client,
    connection: Option<Connection>,
    deferred: Vec<DeferredWill>,
    /// Until when each CONNECT may reach the leader whose node crashed before answering, or gave up on it. Oldest first.
    stray_connects: Vec<Instant>,
    /// The number of its last message.
    sent: usize,
    /// When that was sent, until it is delivered or refused.
    awaited: Option<Instant>,
    progress_at: Instant,
    round_trips_left: usize,
    /// `None` once it is gone.
    act_at: Option<Instant>,
}

/// A will that is dropped if its device is back in time.
struct DeferredWill {
    will: usize,
    due: Instant,
    /// The machine that has proxied its connection to a faulty one, and must report there why that has ended.
    proxy: Option<usize>,
}

struct Connection {
    node: Member,
    will: usize,
    /// The leader that the consensus had appointed at CONNACK.
    leader: Option<Leader>,
    /// No grace period can have begun before this time.
    alive_at: Instant,
    /// Whether it has had its SUBACK or, with a clean session, its PUBACK.
    is_confirmed: bool,
    must_confirm: bool,
    /// Whether it has had a DISCONNECT with 0x8E.
    is_taken_over: bool,
    unsent: Vec<u8>,
}

impl Connection {
    const fn socket(&self) -> ConnectionId {
        ConnectionId(FIRST_CONNECTION_ID + self.will)
    }
}

/// An event that does not borrow from the input.
#[derive(Clone, Copy, Debug)]
enum Incoming {
    Connected,
    Delivered(usize),
    Published(ReasonCode),
    Subscribed { has_failed: bool },
    TakenOver,
    Unavailable,
}

impl Incoming {
    fn new(event: &Event<'_>) -> Option<Self> {
        match *event {
            Event::Connected(_) => Some(Self::Connected),
            Event::Delivered(it) => Some(Self::Delivered(usize::from_be_bytes(
                *it.publish.payload.first_chunk()?,
            ))),
            Event::Refused(it) => {
                (it.reason == ReasonCode::ServerUnavailable).then_some(Self::Unavailable)
            }
            Event::Published(_, reason) => Some(Self::Published(reason)),
            Event::Subscribed(it) => Some(Self::Subscribed {
                has_failed: it.codes.iter().any(ReasonCode::is_error),
            }),
            Event::Disconnected(it) => {
                (it.reason == ReasonCode::SessionTakenOver).then_some(Self::TakenOver)
            }
            Event::Abandoned(_)
            | Event::Auth(_)
            | Event::Pong
            | Event::Received(..)
            | Event::Released(_)
            | Event::Stray(..)
            | Event::Unsubscribed(_) => None,
        }
    }
}

impl Device {
    pub(super) fn new(number: usize, role: Role, partition: PartitionId) -> Self {
        let mut ids = (0..1000).map(|it| format!("d{number}-{it}"));
        let id = ids.find(|it| PartitionId::of(it, PARTITIONS) == partition);
        Self {
            number,
            role,
            id: id.expect("there are few partitions"),
            protocol: Client::new(Settings::default()),
            connection: None,
            deferred: Vec::new(),
            stray_connects: Vec::new(),
            sent: 0,
            awaited: None,
            progress_at: Instant::ZERO,
            round_trips_left: if role == Role::Returning {
                usize::MAX
            } else {
                0
            },
            act_at: Some(Instant::ZERO),
        }
    }

    pub(super) fn step(
        &mut self,
        nodes: &mut [Option<Node>],
        network: &Network,
        map: &PartitionMap,
        oracle: &mut WillOracle,
        context: &mut Context,
    ) -> Checked {
        let now = context.now;
        let Some(mut connection) = self.connection.take() else {
            if self.act_at.is_some_and(|at| now >= at) {
                self.connect(nodes, network, oracle, context);
            }
            return Ok(());
        };
        let Some(node) = running(nodes, connection.node) else {
            let is_unanswered = self.protocol.state() != State::Connected;
            if is_unanswered && connection.unsent.is_empty() {
                self.stray_connects.push(now + STRAY_CONNECT_LIFE);
            }
            return self.disconnected(&connection, oracle, context);
        };
        let (bytes, has_ended) = node.machine.take(connection.socket());
        if !bytes.is_empty() {
            let mut events = Vec::new();
            let result = self
                .protocol
                .handle_input(&bytes, now, &mut connection.unsent, |it| {
                    events.extend(Incoming::new(&it));
                });
            result.map_err(|it| Violation::new("well_formed", format!("{}: {it}", self.id)))?;
            for event in events {
                self.handle(event, &mut connection, map, oracle, context);
            }
        }
        if has_ended {
            return self.disconnected(&connection, oracle, context);
        }
        if self.role == Role::Leaving
            && context.has_faults
            && connection.is_confirmed
            && self.leader_in(map) != connection.leader
        {
            node.machine.send(connection.socket(), &DISCONNECT, now);
            node.machine.disconnect(connection.socket(), now);
            let outcome = if context.has_healthy_majority() {
                Outcome::Withdrawn
            } else {
                Outcome::Ended
            };
            oracle.set(connection.will, outcome, context);
            context.stats.disconnects_in_moves += u64::from(outcome == Outcome::Withdrawn);
            self.act_at = None;
            return Ok(());
        }
        if self.protocol.state() == State::Connected {
            self.act(&mut connection, context);
        }
        if !connection.unsent.is_empty() && node.is_reading(now) {
            let bytes = core::mem::take(&mut connection.unsent);
            node.machine.send(connection.socket(), &bytes, now);
        }
        self.connection = Some(connection);
        Ok(())
    }

    pub(super) fn leave(self, nodes: &mut [Option<Node>], now: Instant) {
        if let Some(mut connection) = self.connection
            && let Some(node) = running(nodes, connection.node)
        {
            connection.unsent.extend(DISCONNECT);
            node.machine
                .send(connection.socket(), &connection.unsent, now);
        }
    }

    pub(super) fn stop(&mut self) {
        self.round_trips_left = self.round_trips_left.min(1);
    }

    pub(super) fn check_stopped(&self) -> Checked {
        ensure(self.round_trips_left == 0, "liveness", || {
            format!("d{} completes no round trip", self.number)
        })
    }

    pub(super) fn check_progress(&self, bound: Duration, now: Instant) -> Checked {
        let holds = self.role != Role::Returning || now.since(self.progress_at) <= bound;
        ensure(holds, "progress", || {
            format!(
                "d{} in p{} has made no progress for {bound:?}",
                self.number,
                self.partition().0
            )
        })
    }

    fn partition(&self) -> PartitionId {
        PartitionId::of(&self.id, PARTITIONS)
    }

    fn leader_in(&self, map: &PartitionMap) -> Option<Leader> {
        map.partition(self.partition())?.leader
    }

    pub(super) const fn is_clean(&self) -> bool {
        matches!(self.role, Role::Clean(_))
    }

    fn topic(&self) -> String {
        match self.role {
            Role::Clean(_) => BARRIER_TOPIC.to_owned(),
            Role::Monitor => WILL_TOPIC.to_owned(),
            Role::Leaving | Role::Returning | Role::Vanishing => format!("$device/{}", self.number),
        }
    }

    fn connect(
        &mut self,
        nodes: &mut [Option<Node>],
        network: &Network,
        oracle: &mut WillOracle,
        context: &mut Context,
    ) {
        let now = context.now;
        let machine = if let Role::Clean(home) = self.role {
            home
        } else {
            context.rng.below(nodes.len())
        };
        let is_allowed = self.is_clean() || !context.faulty.contains(&machine);
        let Some(node) = nodes[machine]
            .as_mut()
            .filter(|it| is_allowed && it.is_reading(now))
        else {
            return;
        };
        // A CONNECT that overtakes the proxy's report is an ordinary takeover, which publishes the will.
        let deferred = self.deferred.len();
        self.deferred
            .retain(|it| !it.proxy.is_some_and(|it| network.withholds(it, now)));
        context.stats.overtaken_reports += (deferred - self.deferred.len()) as u64;
        let mut connection = Connection {
            node: node.process.member,
            will: oracle.add(),
            leader: None,
            alive_at: now,
            is_confirmed: false,
            must_confirm: true,
            is_taken_over: false,
            unsent: Vec::new(),
        };
        let (number, will) = (self.number, connection.will);
        if self.is_clean() {
            (self.id, self.protocol) = (
                format!("d{number}-{will}"),
                Client::new(Settings::default()),
            );
        }
        let payload = will.to_be_bytes();
        let mut connect = Connect {
            clean_start: self.is_clean(),
            keep_alive_s: 0,
            will: Some(Will {
                topic: TopicRef::new(WILL_TOPIC).expect("the topic is valid"),
                payload: &payload,
                qos: Qos::AtLeastOnce,
                retain: false,
                properties: WillProperties::default(),
            }),
            ..Connect::new(Version::V5, &self.id)
        };
        connect.properties.session_expiry_interval_s = (!self.is_clean()).then_some(3600);
        let sent = self.protocol.connect(&connect, now, &mut connection.unsent);
        sent.expect("the packet is valid");
        node.machine.open(connection.socket(), now);
        let (name, partition, role) = (label(connection.node.node), self.partition().0, self.role);
        context.log(format_args!(
            "d{number} CONNECT n{name} p{partition} w{will} {role:?}"
        ));
        self.connection = Some(connection);
    }

    fn handle(
        &mut self,
        event: Incoming,
        connection: &mut Connection,
        map: &PartitionMap,
        oracle: &mut WillOracle,
        context: &mut Context,
    ) {
        let now = context.now;
        context.log(format_args!("d{} {event:?}", self.number));
        match event {
            Incoming::Connected => {
                connection.leader = self.leader_in(map);
                for deferred in self.deferred.drain(..).filter(|it| now < it.due) {
                    oracle.set(deferred.will, Outcome::Returned, context);
                    context.stats.dropped_wills += 1;
                }
            }
            Incoming::Delivered(will) if self.role == Role::Monitor => {
                oracle.received(will, context);
            }
            Incoming::Delivered(message) => {
                if let Some(sent_at) = self.awaited.take_if(|_| message == self.sent) {
                    connection.alive_at = connection.alive_at.max(sent_at);
                    (self.progress_at, self.act_at) = (now, Some(context.after(100, 500)));
                    self.round_trips_left -= 1;
                }
            }
            Incoming::Published(reason) if reason.is_error() => self.awaited = None,
            Incoming::Published(_) => connection.is_confirmed |= self.is_clean(),
            Incoming::Subscribed { has_failed } => {
                (connection.is_confirmed, connection.must_confirm) = (!has_failed, has_failed);
            }
            Incoming::TakenOver => connection.is_taken_over = true,
            Incoming::Unavailable => self.stray_connects.push(now + STRAY_CONNECT_LIFE),
        }
    }

    fn act(&mut self, connection: &mut Connection, context: &mut Context) {
        let (now, must_confirm) = (context.now, core::mem::take(&mut connection.must_confirm));
        if must_confirm && !self.is_clean() {
            let topic = self.topic();
            let filters = [FilterRequest::new(&topic, Qos::AtLeastOnce)];
            let sent = self.protocol.subscribe(
                &filters,
                SubscribeProperties::default(),
                now,
                &mut connection.unsent,
            );
            sent.expect("the client is connected");
        } else if must_confirm
            || connection.is_confirmed
                && self.round_trips_left > 0
                && self.awaited.is_none()
                && self.act_at <= Some(now)
                && self.protocol.unfinished() == 0
        {
            (self.sent, self.awaited) = (self.sent + 1, Some(now));
            let (topic, mut payload) = (self.topic(), self.sent.to_be_bytes().to_vec());
            if context.permanent == Some(PermanentFault::LossyPaths(Loss::LargePackets)) {
                payload.resize(MTU, 0);
            }
            let publish = Publish {
                qos: Qos::AtLeastOnce,
                ..Publish::new(TopicRef::new(&topic).expect("the topic is valid"), &payload)
            };
            let sent = self.protocol.publish(&publish, now, &mut connection.unsent);
            sent.expect("the window is empty");
            context.log(format_args!("d{} PUBLISH {}", self.number, self.sent));
        }
    }

    /// The cluster has ended the connection, or its node has crashed.
    fn disconnected(
        &mut self,
        connection: &Connection,
        oracle: &mut WillOracle,
        context: &mut Context,
    ) -> Checked {
        let (number, will) = (self.number, connection.will);
        context.log(format_args!("d{number} is disconnected"));
        self.protocol.connection_lost();
        self.act_at = Some(context.after(1, 150));
        oracle.set(will, Outcome::Ended, context);
        if let Role::Clean(machine) = self.role {
            if connection.is_confirmed {
                oracle.set(will, Outcome::Gone, context);
                context.stats.clean_wills += 1;
            }
            let is_healthy = context.has_healthy_majority() && !context.faulty.contains(&machine);
            return ensure(!is_healthy, "presence", || {
                format!("d{number} is evicted from a healthy node")
            });
        }
        // A proxy that cannot tell the leader why it closed leaves an ordinary takeover, which publishes the will.
        let is_reported = context.permanent.is_some();
        let is_at_leader = connection
            .leader
            .is_some_and(|it| it.member == connection.node);
        // The DISCONNECT of a takeover can be late, so what counts is when the connection was last known to be alive.
        self.stray_connects
            .retain(|until| connection.alive_at < *until);
        if self.role == Role::Vanishing && context.has_faults && connection.is_confirmed {
            oracle.set(will, Outcome::Gone, context);
            context.stats.deferred_wills += 1;
            self.act_at = None;
        } else if connection.is_taken_over && !self.stray_connects.is_empty() {
            // Its own earlier CONNECT has arrived, which is an ordinary takeover too.
            self.stray_connects.remove(0);
        } else if is_reported || is_at_leader {
            let grace = Duration::from_millis((context.will_grace_s * 1000 - CLOCK_SKEW_MS).into());
            let is_faulty = |it: Leader| context.faulty.contains(&machine_index(it.member.node));
            self.deferred.push(DeferredWill {
                will,
                due: connection.alive_at + grace,
                proxy: connection
                    .leader
                    .is_some_and(|it| !is_at_leader && is_faulty(it))
                    .then(|| machine_index(connection.node.node)),
            });
        }
        Ok(())
    }
}
