//! Devices with stored sessions, their publishers, and what each device is owed, judged by requests and replies alone.

use core::time::Duration;
use std::collections::BTreeSet;

use shard_replication::PartitionId;
use wire_message::Instant;
use wire_mqtt::{Connect, Version};

use super::connection::{Connection, Reply};
use crate::replicated::context::{Context, PARTITIONS};
use crate::replicated::machine::ConnectionId;
use crate::replicated::node::Node;
use crate::violation::{Checked, Violation, ensure};

const DEVICES: usize = 16;
const PUBLISHERS: usize = 3;

/// The topic that all devices subscribe to, so that its messages have shared bodies. Each also subscribes to its ID.
const BROADCAST: &str = "all";

/// The silence after which a device's queue is empty, and its acknowledgements are committed.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// What a device tries to achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    Offline,
    Online,
    /// It discards its session.
    Ended,
}

/// What a device knows of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Session {
    New,
    Subscribed,
    Ended,
    /// A later connection has found it absent.
    Absent,
}

/// A client's ID and connection.
struct Peer {
    id: String,
    connection: Option<Connection>,
    connect_at: Instant,
    /// Each connection gets the next one.
    socket: ConnectionId,
}

impl Peer {
    const fn new(id: String, number: usize) -> Self {
        Self {
            id,
            connection: None,
            connect_at: Instant::ZERO,
            socket: ConnectionId(number << 20),
        }
    }

    /// Connects if it has no connection.
    fn exchange(
        &mut self,
        (clean_start, expiry_s): (bool, Option<u32>),
        nodes: &mut [Option<Node>],
        context: &mut Context,
    ) -> Result<Vec<Reply>, Violation> {
        self.connection.take_if(|it| it.has_ended);
        if let Some(connection) = &mut self.connection {
            return connection.exchange(&self.id, nodes, context);
        }
        if context.now >= self.connect_at {
            let mut connect = Connect {
                keep_alive_s: 0,
                clean_start,
                ..Connect::new(Version::V5, &self.id)
            };
            connect.properties.session_expiry_interval_s = expiry_s;
            self.socket.0 += 1;
            self.connect_at = context.after(20, 200);
            self.connection = Connection::open(&connect, self.socket, nodes, context);
        }
        Ok(Vec::new())
    }

    fn accepted(&mut self) -> Option<&mut Connection> {
        let connection = self.connection.as_mut();
        connection.filter(|it| it.is_accepted && !it.has_ended)
    }

    fn close(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        if let Some(connection) = self.connection.take() {
            connection.close(nodes, now);
        }
    }
}

struct Device {
    peer: Peer,
    goal: Goal,
    session: Session,
    /// The acknowledged messages for its subscriptions.
    owed: BTreeSet<usize>,
    received: BTreeSet<usize>,
    replied_at: Instant,
}

impl Device {
    fn name(&self) -> String {
        let partition = PartitionId::of(&self.peer.id, PARTITIONS);
        format!("{} of p{}", self.peer.id, partition.0)
    }

    /// Its Clean Start and session expiry interval, if it wants a connection.
    const fn request(&self) -> Option<(bool, Option<u32>)> {
        match (self.goal, self.session) {
            (Goal::Offline, _) | (Goal::Ended, Session::Ended) | (_, Session::Absent) => None,
            (Goal::Ended, _) => Some((true, None)),
            (Goal::Online, Session::Ended) => Some((false, None)),
            (Goal::Online, _) => Some((false, Some(3600))),
        }
    }

    fn step(
        &mut self,
        is_drained: bool,
        nodes: &mut [Option<Node>],
        context: &mut Context,
    ) -> Checked {
        let Some(request) = self.request() else {
            self.peer.close(nodes, context.now);
            return Ok(());
        };
        for reply in self.peer.exchange(request, nodes, context)? {
            self.replied_at = context.now;
            match reply {
                Reply::Connected(is_present) => self.connected(is_present, context.now)?,
                Reply::Delivered(message) => {
                    let is_new = self.received.insert(message);
                    ensure(is_new || !is_drained, "returned", || {
                        format!("{} gets m{message} again", self.name())
                    })?;
                }
                Reply::Published(_) => {}
                Reply::Subscribed => self.session = Session::Subscribed,
            }
        }
        Ok(())
    }

    fn connected(&mut self, is_present: bool, now: Instant) -> Checked {
        match self.session {
            Session::New => {
                if let Some(connection) = &mut self.peer.connection {
                    connection.subscribe([BROADCAST, self.peer.id.as_str()], now);
                }
            }
            Session::Subscribed if self.goal == Goal::Ended => self.session = Session::Ended,
            Session::Subscribed => ensure(is_present, "session", || {
                format!("{} lost its session", self.name())
            })?,
            Session::Ended | Session::Absent => {
                self.session = Session::Absent;
                ensure(!is_present, "returned", || {
                    format!("{} finds its ended session", self.name())
                })?;
            }
        }
        Ok(())
    }

    fn has_reached_goal(&self) -> bool {
        let connection = self.peer.connection.as_ref();
        self.request().is_none()
            || (self.goal, self.session) == (Goal::Online, Session::Subscribed)
                && connection.is_some_and(|it| it.is_accepted && !it.has_ended)
    }
}

struct Publisher {
    peer: Peer,
    /// The unacknowledged message, and its device, or [`DEVICES`] for all.
    in_flight: Option<(usize, usize)>,
    publish_at: Instant,
}

pub(super) struct Clients {
    pub(super) publishes: bool,
    /// Whether the devices have acknowledged every message, so that none may arrive again.
    pub(super) is_drained: bool,
    devices: Vec<Device>,
    publishers: Vec<Publisher>,
    messages: usize,
}

impl Clients {
    pub(super) fn new() -> Self {
        let device = |number: usize| Device {
            peer: Peer::new(format!("device{number}"), number),
            goal: Goal::Offline,
            session: Session::New,
            owed: BTreeSet::new(),
            received: BTreeSet::new(),
            replied_at: Instant::ZERO,
        };
        let publisher = |number: usize| Publisher {
            peer: Peer::new(format!("publisher{number}"), DEVICES + number),
            in_flight: None,
            publish_at: Instant::ZERO,
        };
        Self {
            publishes: false,
            is_drained: false,
            devices: (0..DEVICES).map(device).collect(),
            publishers: (0..PUBLISHERS).map(publisher).collect(),
            messages: 0,
        }
    }

    /// Sets the goal of the devices from number `first` on.
    pub(super) fn set_goal(&mut self, goal: Goal, first: usize) {
        for device in &mut self.devices[first..] {
            device.goal = goal;
        }
    }

    pub(super) fn step(&mut self, nodes: &mut [Option<Node>], context: &mut Context) -> Checked {
        for device in &mut self.devices {
            device.step(self.is_drained, nodes, context)?;
        }
        for publisher in &mut self.publishers {
            for reply in publisher.peer.exchange((true, None), nodes, context)? {
                if let Reply::Published(is_accepted) = reply
                    && let Some((message, target)) = publisher.in_flight.take()
                    && is_accepted
                {
                    for number in (0..DEVICES).filter(|it| target == DEVICES || target == *it) {
                        self.devices[number].owed.insert(message);
                        context.stats.obligations += 1;
                    }
                }
            }
            let Some(connection) = publisher.peer.accepted() else {
                publisher.in_flight = None;
                continue;
            };
            let is_due = publisher.in_flight.is_none() && context.now >= publisher.publish_at;
            if self.publishes && is_due {
                let target = context.rng.below(DEVICES + 3).min(DEVICES);
                let device = self.devices.get(target);
                let topic = device.map_or(BROADCAST, |it| it.peer.id.as_str());
                let message = self.messages;
                context.log(format_args!("PUBLISH m{message} to {topic}"));
                if connection.publish(topic, message, context.now) {
                    publisher.in_flight = Some((message, target));
                }
                self.messages += 1;
                publisher.publish_at = context.after(10, 80);
            }
        }
        Ok(())
    }

    pub(super) fn check_served(&self) -> Checked {
        self.devices.iter().try_for_each(|it| {
            ensure(it.has_reached_goal(), "liveness", || {
                format!("{} is not {:?}", it.name(), it.goal)
            })
        })
    }

    /// Checks that all devices are served, and that nothing is under way.
    pub(super) fn check_idle(&self, now: Instant) -> Checked {
        self.check_served()?;
        let mut devices = self.devices.iter();
        let is_idle = devices.all(|it| now.since(it.replied_at) >= IDLE_TIME)
            && self.publishers.iter().all(|it| it.in_flight.is_none());
        ensure(is_idle, "liveness", || {
            "the traffic does not end".to_owned()
        })
    }

    pub(super) fn check_delivered(&self) -> Checked {
        self.devices.iter().try_for_each(|it| {
            let missing: Vec<_> = it.owed.difference(&it.received).collect();
            ensure(missing.is_empty(), "acknowledged", || {
                format!("{} misses messages {missing:?}", it.name())
            })
        })
    }
}
