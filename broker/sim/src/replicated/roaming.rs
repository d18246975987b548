//! Devices with clean sessions and a retained will, which a load balancer moves away from a node that is cut off or paused.
//!
//! Each announces itself by a retained message on every connection. The old node learns late that the connection has ended.

use core::time::Duration;

use shard_replication::Member;
use store_model::Family;
use wire_client::{Client, Event, Settings};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Connect, Publish, Version, Will, WillProperties};

use super::context::{CLOCK_SKEW_MS, Context, FAILOVER_TIMEOUT, label, machine_index};
use super::machine::ConnectionId;
use super::node::Node;
use super::world::running;
use crate::violation::{Checked, Violation, ensure};

/// No other client uses IDs in this range.
const FIRST_CONNECTION_ID: usize = 1 << 28;

/// The time in which a node notices that it is cut off. A device that moves sooner can be left with its will.
const DETECTION: Duration = FAILOVER_TIMEOUT.saturating_add(Duration::from_millis(700));

const ONLINE: &[u8] = b"is here";
const WILL: &[u8] = b"is gone";

#[derive(Default)]
pub(super) struct Roaming {
    devices: Vec<Device>,
    /// The machine that was last cut off or paused, from when and until when.
    absence: Option<(usize, Instant, Instant)>,
    /// The connections that devices have left, and when their node is to find them closed.
    left: Vec<(Member, ConnectionId, Instant)>,
    connections: usize,
}

struct Device {
    /// Its client ID, and the topic of its status.
    name: String,
    connection: Option<Connection>,
}

struct Connection {
    node: Member,
    socket: ConnectionId,
    protocol: Client,
    unsent: Vec<u8>,
    /// Retained messages are ordered by wall clocks, so the device waits out their skew.
    announce_at: Option<Instant>,
    is_announced: bool,
}

impl Roaming {
    pub(super) fn new(context: &Context) -> Self {
        let has_devices = context.will_grace_s > 0 && context.permanent.is_none();
        let device = |number| Device {
            name: format!("$status/{number}"),
            connection: None,
        };
        Self {
            devices: (0..context.machines)
                .filter(|_| has_devices)
                .map(device)
                .collect(),
            ..Self::default()
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.devices.is_empty()
    }

    pub(super) const fn note_absence(&mut self, machine: usize, from: Instant, until: Instant) {
        self.absence = Some((machine, from, until));
    }

    pub(super) fn step(&mut self, nodes: &mut [Option<Node>], context: &mut Context) -> Checked {
        let now = context.now;
        self.left
            .retain(|(member, socket, due)| match running(nodes, *member) {
                Some(node) if now >= *due && node.is_reading(now) => {
                    node.machine.disconnect(*socket, now);
                    false
                }
                node => node.is_some(),
            });
        let absence = self.absence.filter(|it| context.has_faults && now < it.2);
        for device in &mut self.devices {
            let Some(mut connection) = device.connection.take() else {
                let machine = context.rng.below(nodes.len());
                let node = nodes[machine].as_mut().filter(|it| it.is_reading(now));
                if let Some(node) = node.filter(|_| absence.is_none_or(|it| it.0 != machine)) {
                    self.connections += 1;
                    device.connect(
                        node,
                        ConnectionId(FIRST_CONNECTION_ID + self.connections),
                        context,
                    );
                }
                continue;
            };
            if let Some((machine, from, _)) = absence
                && machine == machine_index(connection.node.node)
                && connection.is_announced
                && now >= from + DETECTION
            {
                context.log(format_args!(
                    "{} leaves n{}",
                    device.name,
                    label(connection.node.node)
                ));
                context.stats.roamed += 1;
                self.left
                    .push((connection.node, connection.socket, context.after(1, 2500)));
            } else if let Some(node) = running(nodes, connection.node)
                && connection.step(&device.name, node, context)?
            {
                device.connection = Some(connection);
            }
        }
        Ok(())
    }

    /// Checks that each device is connected, and that no node retains its will.
    pub(super) fn check(&self, nodes: &[Option<Node>]) -> Checked {
        ensure(self.left.is_empty(), "liveness", || {
            "a node does not read".to_owned()
        })?;
        for Device { name, connection } in &self.devices {
            let is_online = connection.as_ref().is_some_and(|it| it.is_announced);
            ensure(is_online, "liveness", || format!("{name} is not connected"))?;
            for node in nodes.iter().flatten() {
                let status = node
                    .machine
                    .image()
                    .value(Family::Retained, name.as_bytes());
                let is_will = status.is_some_and(|it| it.windows(WILL.len()).any(|it| it == WILL));
                ensure(!is_will, "presence", || {
                    format!(
                        "{name} is connected, but n{} retains its will",
                        label(node.process.member.node)
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Disconnects the devices, after which no outbox may hold the copy of a will.
    pub(super) fn end(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        for connection in self.devices.drain(..).filter_map(|it| it.connection) {
            if let Some(node) = running(nodes, connection.node) {
                node.machine.send(connection.socket, &[0xE0, 0], now);
            }
        }
    }
}

impl Device {
    fn connect(&mut self, node: &mut Node, socket: ConnectionId, context: &mut Context) {
        let (mut protocol, mut unsent) = (Client::new(Settings::default()), Vec::new());
        let connect = Connect {
            keep_alive_s: 0,
            will: Some(Will {
                topic: TopicRef::new(&self.name).expect("the topic is valid"),
                payload: WILL,
                qos: Qos::AtLeastOnce,
                retain: true,
                properties: WillProperties::default(),
            }),
            ..Connect::new(Version::V5, &self.name)
        };
        let sent = protocol.connect(&connect, context.now, &mut unsent);
        sent.expect("the packet is valid");
        node.machine.open(socket, context.now);
        let node = node.process.member;
        context.log(format_args!("{} CONNECT n{}", self.name, label(node.node)));
        self.connection = Some(Connection {
            node,
            socket,
            protocol,
            unsent,
            announce_at: None,
            is_announced: false,
        });
    }
}

impl Connection {
    /// Returns false if the connection has ended.
    fn step(
        &mut self,
        name: &str,
        node: &mut Node,
        context: &mut Context,
    ) -> Result<bool, Violation> {
        let ((bytes, has_ended), now) = (node.machine.take(self.socket), context.now);
        let announce_at = now + Duration::from_millis(CLOCK_SKEW_MS.into());
        let result = self
            .protocol
            .handle_input(&bytes, now, &mut self.unsent, |event| {
                if let Event::Published(_, reason) = event {
                    self.is_announced = !reason.is_error();
                    self.announce_at = reason.is_error().then_some(announce_at);
                } else if let Event::Connected(_) = event {
                    self.announce_at = Some(announce_at);
                }
            });
        result.map_err(|it| Violation::new("well_formed", format!("{name}: {it}")))?;
        if has_ended {
            context.log(format_args!("{name} is disconnected"));
            return Ok(false);
        }
        if self.announce_at.take_if(|at| *at < now).is_some() {
            let topic = TopicRef::new(name).expect("the topic is valid");
            let publish = Publish {
                qos: Qos::AtLeastOnce,
                retain: true,
                ..Publish::new(topic, ONLINE)
            };
            context.log(format_args!("{name} announces itself"));
            // It fails if DISCONNECT has arrived.
            _ = self.protocol.publish(&publish, now, &mut self.unsent);
        }
        if !self.unsent.is_empty() && node.is_reading(now) {
            node.machine
                .send(self.socket, &core::mem::take(&mut self.unsent), now);
        }
        Ok(true)
    }
}
