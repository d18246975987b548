//! A publisher, a reader of a stream, or a worker of the queue.

use std::collections::BTreeMap;

use shard_replication::Member;
use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, PacketId, Publish, ReasonCode, SubscribeProperties, Version,
};

use super::TOPICS;
use super::oracle::{StreamOracle, is_poison};
use crate::replicated::context::Context;
use crate::replicated::machine::ConnectionId;
use crate::replicated::node::Node;
use crate::replicated::world::running;
use crate::violation::{Checked, Violation, ensure};

/// Above those of the other clients.
const FIRST_CONNECTION_ID: usize = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Publisher,
    Reader(&'static str),
    Worker,
}

pub(super) struct StreamClient {
    id: String,
    protocol: Client,
    node: Option<Member>,
    connection_id: ConnectionId,
    unsent: Vec<u8>,
    act_at: Instant,
    session: Session,
}

/// What a client has learned from the broker's packets.
struct Session {
    number: usize,
    role: Role,
    is_stored: bool,
    is_connected: bool,
    must_subscribe: bool,
    in_flight: BTreeMap<PacketId, usize>,
    /// A reader's next offset.
    next: u64,
    /// A worker's unacknowledged deliveries, with offset and message.
    work: Vec<(PacketId, u64, usize)>,
}

impl StreamClient {
    pub(super) fn new(number: usize, role: Role, is_stored: bool, context: &mut Context) -> Self {
        Self {
            id: format!("r{number}-{}", context.rng.below(1000)),
            protocol: Client::new(Settings {
                inflight_max: 6,
                ..Settings::default()
            }),
            node: None,
            connection_id: ConnectionId(FIRST_CONNECTION_ID + number),
            unsent: Vec::new(),
            act_at: Instant::ZERO,
            session: Session {
                number,
                role,
                is_stored,
                is_connected: false,
                must_subscribe: true,
                in_flight: BTreeMap::new(),
                next: 0,
                work: Vec::new(),
            },
        }
    }

    pub(super) fn step(
        &mut self,
        nodes: &mut [Option<Node>],
        oracle: &mut StreamOracle,
        context: &mut Context,
    ) -> Checked {
        let now = context.now;
        let is_due = now >= self.act_at;
        if is_due {
            self.act_at = context.after(1, 250);
        }
        let Some(node) = self.node.and_then(|it| running(nodes, it)) else {
            if is_due {
                self.connect(nodes, context);
            }
            return Ok(());
        };
        if !node.is_reading(now) {
            return Ok(());
        }
        let (bytes, has_ended) = node.machine.take(self.connection_id);
        if !bytes.is_empty() {
            self.receive(&bytes, oracle, context)?;
        }
        if has_ended
            || self.protocol.state() == State::Closed
            || is_due && context.has_faults && context.rng.chance(40)
        {
            context.log(format_args!("r{} is disconnected", self.session.number));
            node.machine.disconnect(self.connection_id, now);
            (self.node, self.act_at) = (None, context.after(1, 600));
            return Ok(());
        }
        if self.session.is_connected {
            self.act(is_due, oracle, context);
        }
        if !self.unsent.is_empty() {
            node.machine
                .send(self.connection_id, &core::mem::take(&mut self.unsent), now);
        }
        Ok(())
    }

    fn connect(&mut self, nodes: &mut [Option<Node>], context: &mut Context) {
        let (machine_index, session) = (context.rng.below(nodes.len()), &mut self.session);
        let Some(node) = nodes[machine_index]
            .as_mut()
            .filter(|it| it.is_reading(context.now))
        else {
            return;
        };
        self.protocol.connection_lost();
        self.unsent.clear();
        session.work.clear();
        session.is_connected = false;
        let mut connect = Connect {
            clean_start: !session.is_stored,
            keep_alive_s: 0,
            ..Connect::new(Version::V5, &self.id)
        };
        connect.properties.session_expiry_interval_s = session.is_stored.then_some(3600);
        self.protocol
            .connect(&connect, context.now, &mut self.unsent)
            .expect("the packet is valid");
        (self.node, self.connection_id) = (
            Some(node.process.member),
            ConnectionId(self.connection_id.0 + 100),
        );
        node.machine.open(self.connection_id, context.now);
    }

    fn receive(
        &mut self,
        bytes: &[u8],
        oracle: &mut StreamOracle,
        context: &mut Context,
    ) -> Checked {
        let (written, mut checked) = (self.unsent.len(), Ok(()));
        let result = self
            .protocol
            .handle_input(bytes, context.now, &mut self.unsent, |event| {
                if checked.is_ok() {
                    checked = self.session.handle(&event, oracle, context);
                }
            });
        if self.session.role == Role::Worker {
            // It acknowledges when it has done the work.
            self.unsent.truncate(written);
        }
        result.map_err(|error| Violation::new("well_formed", format!("{}: {error}", self.id)))?;
        checked
    }

    fn act(&mut self, is_due: bool, oracle: &mut StreamOracle, context: &mut Context) {
        let (session, now) = (&mut self.session, context.now);
        let qos = if session.is_stored {
            Qos::ExactlyOnce
        } else {
            Qos::AtLeastOnce
        };
        if session.role == Role::Publisher {
            if is_due && context.has_faults {
                let message = oracle.published.len();
                let (topic, payload) = (
                    TopicRef::new(TOPICS[message % TOPICS.len()]),
                    message.to_string(),
                );
                let publish = Publish {
                    qos,
                    ..Publish::new(topic.expect("the topic is valid"), payload.as_bytes())
                };
                if let Ok(Some(id)) = self.protocol.publish(&publish, now, &mut self.unsent) {
                    context.log(format_args!("r{} PUBLISH s{message}", session.number));
                    session.in_flight.insert(id, message);
                    oracle.published.push((session.number, qos));
                }
            }
        } else if core::mem::take(&mut session.must_subscribe) {
            let filter = match session.role {
                // A stored reader keeps its position, and a clean one names it.
                Role::Reader(name) if session.is_stored => format!("$stream/{name}@0"),
                Role::Reader(name) => format!("$stream/{name}@{}", session.next),
                Role::Publisher | Role::Worker => "$share/jobs/$s/#".to_owned(),
            };
            let sent = self.protocol.subscribe(
                &[FilterRequest::new(&filter, qos)],
                SubscribeProperties::default(),
                now,
                &mut self.unsent,
            );
            sent.expect("the client is connected");
        } else if let Some((id, offset, message)) = session.work.pop_if(|_| context.rng.chance(60))
        {
            let [high, low] = id.value().to_be_bytes();
            if is_poison(message) {
                self.unsent.extend([0x40, 3, high, low, 0x80]);
            } else {
                self.unsent.extend([0x40, 2, high, low]);
                oracle.settled.entry(offset).or_insert(now);
            }
        }
    }

    pub(super) fn check_complete(&self, oracle: &StreamOracle) -> Checked {
        ensure(self.session.in_flight.is_empty(), "liveness", || {
            format!("{} is not acknowledged", self.id)
        })?;
        let Role::Reader(name) = self.session.role else {
            return Ok(());
        };
        oracle.check_reader(name, self.session.next)
    }
}

impl Session {
    fn handle(
        &mut self,
        event: &Event<'_>,
        oracle: &mut StreamOracle,
        context: &mut Context,
    ) -> Checked {
        let number = self.number;
        match *event {
            Event::Connected(_) => (self.is_connected, self.must_subscribe) = (true, true),
            Event::Abandoned(id) => _ = self.in_flight.remove(&id),
            Event::Received(id, _) => oracle.acknowledged.extend(self.in_flight.get(&id)),
            Event::Published(id, reason) => {
                let message = self.in_flight.remove(&id);
                context.log(format_args!(
                    "r{number} has published {message:?}: {reason:?}"
                ));
                oracle
                    .acknowledged
                    .extend(message.filter(|_| !reason.is_error()));
            }
            Event::Subscribed(suback) => ensure(
                !suback.codes.iter().any(ReasonCode::is_error),
                "reader",
                || format!("r{number} is refused"),
            )?,
            Event::Delivered(delivery) => self.delivered(&delivery.publish, oracle, context)?,
            Event::Auth(_)
            | Event::Disconnected(_)
            | Event::Pong
            | Event::Refused(_)
            | Event::Released(_)
            | Event::Stray(..)
            | Event::Unsubscribed(_) => {}
        }
        Ok(())
    }

    fn delivered(
        &mut self,
        publish: &Publish<'_>,
        oracle: &mut StreamOracle,
        context: &mut Context,
    ) -> Checked {
        let (number, text) = (self.number, String::from_utf8_lossy(publish.payload));
        let value: usize = text
            .trim_matches(|it: char| !it.is_ascii_digit())
            .parse()
            .expect("a payload has a number");
        let offsets = publish
            .properties
            .user_properties
            .iter()
            .filter(|(name, _)| *name == "offset");
        let offset = offsets.last().and_then(|(_, it)| it.parse::<u64>().ok());
        context.log(format_args!("r{number} gets s{text} at {offset:?}"));
        let Some(offset) = offset else {
            self.next += value as u64;
            context.stats.stream_gaps += 1;
            return ensure(self.role == Role::Reader("short"), "reader", || {
                format!("r{number} is told of a gap")
            });
        };
        let Role::Reader(name) = self.role else {
            self.work
                .extend(publish.packet_id.map(|id| (id, offset, value)));
            return oracle.delivered("jobs", offset, value, context.now);
        };
        context.stats.stream_deliveries += 1;
        context.stats.dead_letters += u64::from(name == "dead");
        let next = core::mem::replace(&mut self.next, offset + 1);
        ensure(
            offset == next || name == "last" && offset > next,
            "reader",
            || format!("r{number} gets offset {offset} of {name} in place of {next}"),
        )?;
        oracle.delivered(name, offset, value, context.now)
    }
}
