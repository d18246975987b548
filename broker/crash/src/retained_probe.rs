//! Probes of all retained messages, with one new client per node.

use std::ops::Range;
use std::rc::Rc;

use wire_mqtt::Version;

use crate::client_set::{ClientSet, QUIET};
use crate::device::{Device, FilterSpec, Profile};
use crate::history::{ClientId, Event};
use crate::mqtt::qos;
use crate::role::{Mode, Presence, Role, Subscriber};

/// A running probe. All other clients are paused.
pub(crate) struct RetainedProbe {
    /// The indices of the probing clients, at the end of the client list.
    indices: Range<usize>,
    filter: Rc<str>,
}

impl RetainedProbe {
    /// Adds one client per broker to read `filter`. `number` makes their ids unique.
    pub(crate) fn begin(number: usize, filter: &str, client_set: &mut ClientSet) -> Self {
        client_set.mode = Mode::Pause;
        let first = client_set.clients.len();
        for node in 0..client_set.addresses.len() {
            let profile = Profile {
                name: format!("look-{number}-{node}"),
                version: Version::V5,
                expiry_s: 0,
                receive_maximum: None,
                window: 1,
                node,
            };
            let mut device = Device::new(profile, &mut client_set.log);
            device.clean = true;
            let role = Role::Subscriber(passive_subscriber());
            client_set.clients.push((device, role));
        }
        Self {
            indices: first..client_set.clients.len(),
            filter: Rc::from(filter),
        }
    }

    /// Advances the probe and returns whether it is complete.
    pub(crate) fn is_over(&self, client_set: &mut ClientSet) -> bool {
        let quiet = client_set.log.idle_time();
        let ClientSet {
            clients,
            log,
            addresses,
            ..
        } = client_set;
        let mut are_over = true;
        for (device, _) in &mut clients[self.indices.clone()] {
            are_over &= device.is_subscribed(&self.filter);
            if !device.is_open() {
                // A starting broker may close early connections.
                device.connect(addresses[device.node()], log);
            } else if device.is_connected()
                && !device.is_subscribed(&self.filter)
                && !device.has_pending_request()
            {
                log.record(Event::ProbeStarted(device.id));
                let spec = FilterSpec {
                    filter: Rc::clone(&self.filter),
                    qos: qos(2),
                    identifier: 0,
                };
                device.subscribe(&spec, log);
            }
        }
        are_over && quiet > QUIET
    }

    /// The probing clients.
    pub(crate) fn clients(&self, client_set: &ClientSet) -> Vec<ClientId> {
        let clients = client_set.clients[self.indices.clone()].iter();
        clients.map(|(device, _)| device.id).collect()
    }

    /// Ends the probe and marks its results for the audit.
    pub(crate) fn end(self, client_set: &mut ClientSet) {
        for client in self.clients(client_set) {
            client_set.log.record(Event::ProbeFinished(client));
        }
        self.abandon(client_set);
    }

    /// Removes the clients. Their results are audited only after [`Self::end`].
    pub(crate) fn abandon(self, client_set: &mut ClientSet) {
        for (mut device, _) in client_set.clients.drain(self.indices) {
            device.close(&mut client_set.log);
        }
    }
}

/// Does nothing by itself.
fn passive_subscriber() -> Subscriber {
    Subscriber {
        presence: Presence::Always,
        specs: Vec::new(),
        transient: Vec::new(),
        uses_clean_start: false,
        settled: true,
    }
}
