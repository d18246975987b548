//! Publishers that send numbered commands one at a time, and repeat the current one through another node when theirs has failed.
//!
//! What a failed node has not acknowledged is void. So one stored subscriber must never get such a copy after a later command.

use std::collections::BTreeSet;

use shard_replication::{Member, PartitionId, PartitionMap};
use wire_client::{Client, Event, Settings};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Connect, FilterRequest, Publish, SubscribeProperties, Version};

use super::context::{Context, PARTITIONS, label};
use super::defect::ReplicatedDefect;
use super::machine::ConnectionId;
use super::node::Node;
use super::world::running;
use crate::violation::{Checked, Violation, ensure};

/// No other client uses IDs in this range.
const FIRST_CONNECTION_ID: usize = 1 << 27;

const TOPIC: &str = "$commands";
const SUBSCRIBER: &str = "valve";

/// Every second one has a stored session.
const PUBLISHERS: usize = 6;

/// One transmission of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Attempt {
    publisher: usize,
    command: usize,
    connection: usize,
}

impl Attempt {
    fn encode(self) -> String {
        format!("{} {} {}", self.publisher, self.command, self.connection)
    }

    fn decode(payload: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(payload).ok()?.split(' ');
        let mut next = || numbers.next()?.parse().ok();
        Some(Self {
            publisher: next()?,
            command: next()?,
            connection: next()?,
        })
    }
}

#[derive(Default)]
pub(super) struct Commands {
    /// The publishers, and then the subscriber.
    clients: Vec<Peer>,
    /// The attempts that were unacknowledged when their node was marked as failed.
    void: BTreeSet<Attempt>,
    /// Per publisher: the latest command on the subscriber's connection. A new connection may begin with repetitions.
    latest: [usize; PUBLISHERS],
    /// The connections that clients have left, and when each node is to find its own closed.
    left: Vec<(Connection, Instant)>,
    connections: usize,
}

struct Peer {
    id: String,
    is_stored: bool,
    /// The first command that is not acknowledged.
    command: usize,
    connection: Option<Connection>,
    act_at: Instant,
}

struct Connection {
    node: Member,
    /// Where the session runs, from CONNACK on.
    host: Option<Member>,
    socket: ConnectionId,
    protocol: Client,
    unsent: Vec<u8>,
    in_flight: Option<Attempt>,
}

impl Connection {
    /// Hands the unsent bytes to the node. Returns false if that is not reading.
    fn flush(&mut self, node: &mut Node, now: Instant) -> bool {
        let is_reading = node.is_reading(now);
        if is_reading && !self.unsent.is_empty() {
            let bytes = core::mem::take(&mut self.unsent);
            node.machine.send(self.socket, &bytes, now);
        }
        is_reading
    }

    fn publish(&mut self, attempt: Attempt, now: Instant) {
        let (topic, payload) = (TopicRef::new(TOPIC), attempt.encode());
        let publish = Publish {
            qos: Qos::AtLeastOnce,
            ..Publish::new(topic.expect("the topic is valid"), payload.as_bytes())
        };
        // It fails if DISCONNECT has arrived.
        if self
            .protocol
            .publish(&publish, now, &mut self.unsent)
            .is_ok()
        {
            self.in_flight = Some(attempt);
        }
    }
}

impl Commands {
    pub(super) fn new(context: &Context) -> Self {
        let peer = |number: usize| Peer {
            id: match number {
                PUBLISHERS => SUBSCRIBER.to_owned(),
                _ => format!("commander{number}"),
            },
            is_stored: number.is_multiple_of(2),
            command: 0,
            connection: None,
            act_at: Instant::ZERO,
        };
        let numbers = (0..=PUBLISHERS).filter(|_| context.sends_commands());
        Self {
            clients: numbers.map(peer).collect(),
            ..Self::default()
        }
    }

    pub(super) fn step(
        &mut self,
        nodes: &mut [Option<Node>],
        map: &PartitionMap,
        context: &mut Context,
    ) -> Checked {
        let now = context.now;
        self.left.retain_mut(|(connection, due)| {
            running(nodes, connection.node).is_some_and(|node| {
                let closes = connection.flush(node, now) && now >= *due;
                if closes {
                    node.machine.disconnect(connection.socket, now);
                }
                !closes
            })
        });
        for number in 0..self.clients.len() {
            let Some(mut connection) = self.clients[number].connection.take() else {
                self.connect(number, nodes, context);
                continue;
            };
            let Some(node) = running(nodes, connection.node) else {
                continue;
            };
            let (bytes, has_ended) = node.machine.take(connection.socket);
            self.receive(number, &mut connection, &bytes, map, context)?;
            let has_failed = connection.host.is_some_and(|it| !map.is_live(it));
            if has_failed && let Some(attempt) = connection.in_flight {
                context.stats.void_publishes += u64::from(self.void.insert(attempt));
            }
            let client = &mut self.clients[number];
            if has_ended || (has_failed || !map.is_live(connection.node)) && now >= client.act_at {
                let name = label(connection.node.node);
                context.log(format_args!("{} leaves n{name}", client.id));
                if !has_ended {
                    self.left.push((connection, context.after(1, 5000)));
                }
                continue;
            }
            let is_idle = connection.host.is_some() && connection.in_flight.is_none();
            if number < PUBLISHERS && is_idle && context.has_faults && now >= client.act_at {
                let attempt = Attempt {
                    publisher: number,
                    command: client.command,
                    connection: connection.socket.0,
                };
                let repeated = self.void.iter().find(|it| it.publisher == number);
                let repeated = repeated.filter(|it| {
                    it.command + 1 < client.command
                        && context.injects(ReplicatedDefect::VoidPublishRepeated)
                });
                context.log(format_args!("{} sends {attempt:?}", client.id));
                connection.publish(*repeated.unwrap_or(&attempt), now);
                client.act_at = context.after(50, 400);
            }
            connection.flush(node, now);
            client.connection = Some(connection);
        }
        Ok(())
    }

    fn connect(&mut self, number: usize, nodes: &mut [Option<Node>], context: &mut Context) {
        let (client, now) = (&mut self.clients[number], context.now);
        if now < client.act_at {
            return;
        }
        client.act_at = context.after(1, 100);
        let machine = context.rng.below(nodes.len());
        let Some(node) = nodes[machine].as_mut().filter(|it| it.is_reading(now)) else {
            return;
        };
        let mut connect = Connect {
            keep_alive_s: 0,
            clean_start: !client.is_stored,
            ..Connect::new(Version::V5, &client.id)
        };
        connect.properties.session_expiry_interval_s = client.is_stored.then_some(3600);
        let (mut protocol, mut unsent) = (Client::new(Settings::default()), Vec::new());
        let sent = protocol.connect(&connect, now, &mut unsent);
        sent.expect("the packet is valid");
        self.connections += 1;
        let socket = ConnectionId(FIRST_CONNECTION_ID + self.connections);
        node.machine.open(socket, now);
        let node = node.process.member;
        context.log(format_args!("{} CONNECT n{}", client.id, label(node.node)));
        client.connection = Some(Connection {
            node,
            host: None,
            socket,
            protocol,
            unsent,
            in_flight: None,
        });
        if number == PUBLISHERS {
            self.latest.fill(0);
        }
    }

    fn receive(
        &mut self,
        number: usize,
        connection: &mut Connection,
        bytes: &[u8],
        map: &PartitionMap,
        context: &mut Context,
    ) -> Checked {
        let (client, now) = (&mut self.clients[number], context.now);
        let (mut is_new, mut delivered) = (false, Vec::new());
        let handle = |event: Event<'_>| {
            if let Event::Connected(_) = event {
                is_new = true;
            } else if let Event::Published(_, reason) = event {
                connection.in_flight = None;
                client.command += usize::from(!reason.is_error());
            } else if let Event::Delivered(delivery) = event {
                delivered.extend(Attempt::decode(delivery.publish.payload));
            }
        };
        let protocol = &mut connection.protocol;
        let result = protocol.handle_input(bytes, now, &mut connection.unsent, handle);
        result.map_err(|it| Violation::new("well_formed", format!("{}: {it}", client.id)))?;
        if is_new {
            let partition = map.partition(PartitionId::of(&client.id, PARTITIONS));
            let leader = partition.and_then(|it| it.leader);
            let leader = leader.filter(|_| client.is_stored);
            connection.host = Some(leader.map_or(connection.node, |it| it.member));
        }
        if is_new && number == PUBLISHERS {
            let request = [FilterRequest::new(TOPIC, Qos::AtLeastOnce)];
            let properties = SubscribeProperties::default();
            // It fails if DISCONNECT has arrived.
            _ = protocol.subscribe(&request, properties, now, &mut connection.unsent);
        }
        for attempt in delivered {
            context.log(format_args!("{SUBSCRIBER} gets {attempt:?}"));
            let latest = &mut self.latest[attempt.publisher];
            let is_late = attempt.command < *latest && self.void.contains(&attempt);
            ensure(!is_late, "void", || {
                format!("{attempt:?} arrives after command {latest}")
            })?;
            *latest = attempt.command.max(*latest);
        }
        Ok(())
    }
}
