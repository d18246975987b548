//! Devices with stored sessions that come and go on command, and their publishers.

use core::time::Duration;

use wire_client::Settings;
use wire_message::{Instant, Qos};

use crate::client::{ConnectOptions, Event};
use crate::history::{Ending, Published};
use crate::replicated::context::Context;
use crate::replicated::node_client::{Environment, NodeClient, session};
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

/// A client that reconnects to a random node.
struct Peer {
    client: NodeClient,
    connect_at: Instant,
}

impl Peer {
    fn new(id: String, context: &mut Context) -> Self {
        Self {
            client: NodeClient::new(id, Settings::default(), context),
            connect_at: Instant::ZERO,
        }
    }

    /// Connects if it has no connection.
    fn exchange(
        &mut self,
        options: ConnectOptions,
        environment: &mut Environment<'_>,
    ) -> Result<Vec<Event>, Violation> {
        let context = &mut *environment.context;
        if self.client.connection.is_some() {
            let (events, has_ended) = self.client.poll(environment)?;
            if has_ended {
                self.client.leave(Ending::ByBroker, environment.context);
                self.client.forget_in_flight();
            }
            self.client
                .flush(environment.nodes, environment.context.now);
            return Ok(events);
        }
        if context.now >= self.connect_at {
            self.connect_at = context.after(20, 200);
            let machine = context.rng.below(environment.nodes.len());
            if environment.is_reading(machine) {
                self.client.connect(machine, options, environment);
            }
        }
        Ok(Vec::new())
    }
}

struct Device {
    peer: Peer,
    goal: Goal,
    session: Session,
    replied_at: Instant,
}

impl Device {
    fn name(&self) -> String {
        format!(
            "{} of p{}",
            self.peer.client.id,
            self.peer.client.partition().0
        )
    }

    /// Its CONNECT, if it wants a connection.
    fn request(&self) -> Option<ConnectOptions> {
        match (self.goal, self.session) {
            (Goal::Offline, _) | (Goal::Ended, Session::Ended) | (_, Session::Absent) => None,
            (Goal::Ended, _) => Some(session(false)),
            (Goal::Online, Session::Ended) => Some(ConnectOptions::default()),
            (Goal::Online, _) => Some(session(true)),
        }
    }

    fn step(&mut self, is_drained: bool, environment: &mut Environment<'_>) -> Checked {
        let Some(request) = self.request() else {
            self.peer.client.cut(environment);
            return Ok(());
        };
        for event in self.peer.exchange(request, environment)? {
            if let Event::Connected { is_present } = event {
                self.connected(is_present, environment)?;
            } else if let Event::Delivered(arrival) = event {
                ensure(!arrival.is_repeated || !is_drained, "returned", || {
                    format!("{} gets {:?} again", self.name(), arrival.message)
                })?;
            } else if let Event::Subscribed { has_failed } = event {
                ensure(!has_failed, "liveness", || {
                    format!("{} is refused", self.name())
                })?;
                self.session = Session::Subscribed;
            } else {
                continue;
            }
            self.replied_at = environment.context.now;
        }
        Ok(())
    }

    fn connected(&mut self, is_present: bool, environment: &mut Environment<'_>) -> Checked {
        match self.session {
            Session::New => {
                let (id, client) = (self.peer.client.id.clone(), &mut self.peer.client);
                client.subscribe(&[BROADCAST, &id], Qos::AtLeastOnce, environment);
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
        self.request().is_none()
            || (self.goal, self.session) == (Goal::Online, Session::Subscribed)
                && self.peer.client.is_connected()
    }
}

struct Publisher {
    peer: Peer,
    publish_at: Instant,
}

pub(super) struct Workload {
    pub(super) publishes: bool,
    /// Whether the devices have acknowledged every message, so that none may arrive again.
    pub(super) is_drained: bool,
    devices: Vec<Device>,
    publishers: Vec<Publisher>,
}

impl Workload {
    pub(super) fn new(context: &mut Context) -> Self {
        let device = |number| Device {
            peer: Peer::new(format!("device{number}"), context),
            goal: Goal::Offline,
            session: Session::New,
            replied_at: Instant::ZERO,
        };
        let devices = (0..DEVICES).map(device).collect();
        let publisher = |number| Publisher {
            peer: Peer::new(format!("publisher{number}"), context),
            publish_at: Instant::ZERO,
        };
        Self {
            publishes: false,
            is_drained: false,
            devices,
            publishers: (0..PUBLISHERS).map(publisher).collect(),
        }
    }

    /// Sets the goal of the devices from number `first` on.
    pub(super) fn set_goal(&mut self, goal: Goal, first: usize) {
        for device in &mut self.devices[first..] {
            device.goal = goal;
        }
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        for device in &mut self.devices {
            device.step(self.is_drained, environment)?;
        }
        for Publisher { peer, publish_at } in &mut self.publishers {
            let events = peer.exchange(session(false), environment)?;
            let accepted = events.iter().filter(|it| matches!(it, Event::Accepted(_)));
            environment.context.stats.obligations += accepted.count() as u64;
            let (client, context) = (&mut peer.client, &mut *environment.context);
            let is_idle = client.is_connected() && client.outbound.is_empty();
            if self.publishes && is_idle && context.now >= *publish_at {
                let device = self.devices.get(context.rng.below(DEVICES + 3));
                let topic = device.map_or(BROADCAST, |it| &it.peer.client.id);
                *publish_at = context.after(10, 80);
                client.publish(Published::new(topic, Qos::AtLeastOnce, 15), environment);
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
            && self
                .publishers
                .iter()
                .all(|it| it.peer.client.outbound.is_empty());
        ensure(is_idle, "liveness", || {
            "the traffic does not end".to_owned()
        })
    }
}
