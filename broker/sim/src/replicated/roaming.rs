//! Devices with clean sessions and a retained will, which a load balancer moves away from a node that is cut off or paused.
//!
//! Each announces itself by a retained message on every connection. The old node learns late that the connection has ended.

use core::time::Duration;

use store_model::Family;
use wire_client::Settings;
use wire_message::{Instant, Qos};

use super::context::{CLOCK_SKEW_MS, Context, FAILOVER_TIMEOUT, label, machine_index};
use super::node::Node;
use super::node_client::{Abandoned, Environment, NodeClient, session};
use crate::client::{ConnectOptions, Event};
use crate::history::{Ending, History, Published};
use crate::violation::{Checked, ensure};

/// The time in which a node notices that it is cut off. A device that moves sooner can be left with its will.
const DETECTION: Duration = FAILOVER_TIMEOUT.saturating_add(Duration::from_millis(700));

const PAYLOAD_BYTES: usize = 7;

#[derive(Default)]
pub(super) struct Roaming {
    devices: Vec<Device>,
    /// The machine that was last cut off or paused, from when and until when.
    absence: Option<(usize, Instant, Instant)>,
    /// The connections that devices have left.
    left: Vec<Abandoned>,
}

struct Device {
    /// Its ID is the topic of its status.
    client: NodeClient,
    /// Retained messages are ordered by wall clocks, so the device waits out their skew.
    announce_at: Option<Instant>,
    is_announced: bool,
}

impl Roaming {
    pub(super) fn new(context: &mut Context) -> Self {
        let has_devices = context.will_grace_s > 0 && context.permanent.is_none();
        let numbers = (0..context.machines).filter(|_| has_devices);
        let device = |number| Device {
            client: NodeClient::new(format!("$status/{number}"), Settings::default(), context),
            announce_at: None,
            is_announced: false,
        };
        Self {
            devices: numbers.map(device).collect(),
            ..Self::default()
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.devices.is_empty()
    }

    pub(super) const fn note_absence(&mut self, machine: usize, from: Instant, until: Instant) {
        self.absence = Some((machine, from, until));
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        let (now, has_faults) = (environment.context.now, environment.context.has_faults);
        self.left.retain_mut(|it| it.flush(environment.nodes, now));
        let absence = self.absence.filter(|it| has_faults && now < it.2);
        for device in &mut self.devices {
            let context = &mut *environment.context;
            if device.client.connection.is_none() {
                let machine = context.rng.below(environment.nodes.len());
                if environment.is_reading(machine) && absence.is_none_or(|it| it.0 != machine) {
                    device.connect(machine, environment);
                }
            } else if let Some((machine, from, _)) = absence
                && machine == machine_index(device.client.node().node)
                && device.is_announced
                && now >= from + DETECTION
            {
                context.stats.roamed += 1;
                let old = device.client.leave(Ending::Cut, context);
                self.left
                    .extend(old.map(|it| it.closing_at(context.after(1, 2500))));
            } else {
                device.step(environment)?;
            }
        }
        Ok(())
    }

    /// Checks that each device is connected, and that no node retains its will.
    pub(super) fn check(&self, nodes: &[Option<Node>], history: &History) -> Checked {
        ensure(self.left.is_empty(), "liveness", || {
            "a node does not read".to_owned()
        })?;
        for device in &self.devices {
            let name = &device.client.id;
            let is_online = device.client.connection.is_some() && device.is_announced;
            ensure(is_online, "liveness", || format!("{name} is not connected"))?;
            let wills = history
                .messages()
                .filter(|(_, it)| it.is_will() && it.topic == *name);
            let wills: Vec<_> = wills.map(|(id, it)| it.payload(id)).collect();
            for node in nodes.iter().flatten() {
                let status = node
                    .machine
                    .image()
                    .value(Family::Retained, name.as_bytes());
                let mut parts = status.iter().flat_map(|it| it.windows(PAYLOAD_BYTES));
                let is_will = parts.any(|part| wills.iter().any(|it| it == part));
                ensure(!is_will, "presence", || {
                    let node = label(node.process.member.node);
                    format!("{name} is connected, but n{node} retains its will")
                })?;
            }
        }
        Ok(())
    }

    /// Disconnects the devices, after which no outbox may hold the copy of a will.
    pub(super) fn end(&mut self, nodes: &mut [Option<Node>], context: &mut Context) {
        for mut device in self.devices.drain(..) {
            if let Some(mut old) = device.client.disconnect(false, context) {
                old.send(nodes, context.now);
            }
        }
    }
}

impl Device {
    fn status(&self) -> Published {
        Published {
            retain: true,
            ..Published::new(&self.client.id, Qos::AtLeastOnce, PAYLOAD_BYTES)
        }
    }

    fn connect(&mut self, machine: usize, environment: &mut Environment<'_>) {
        let options = ConnectOptions {
            will: Some((self.status(), 0)),
            ..session(false)
        };
        self.client.forget_in_flight();
        self.client.connect(machine, options, environment);
        (self.announce_at, self.is_announced) = (None, false);
    }

    fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        let ((events, has_ended), now) = (self.client.poll(environment)?, environment.context.now);
        let announce_at = now + Duration::from_millis(CLOCK_SKEW_MS.into());
        for event in events {
            if let Event::Finished(_, reason) = event {
                self.is_announced = !reason.is_error();
                self.announce_at = reason.is_error().then_some(announce_at);
            } else if let Event::Connected { .. } = event {
                self.announce_at = Some(announce_at);
            }
        }
        if has_ended {
            self.client.leave(Ending::ByBroker, environment.context);
        } else if self.announce_at.take_if(|at| *at < now).is_some() {
            self.client.publish(self.status(), environment);
        }
        self.client.flush(environment.nodes, now);
        Ok(())
    }
}
