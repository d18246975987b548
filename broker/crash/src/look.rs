//! Probes of all retained messages, with one new client per node.

use std::ops::Range;
use std::rc::Rc;

use wire_mqtt::Version;

use crate::device::{Device, FilterSpec, Profile};
use crate::history::{ClientId, Event};
use crate::part::{Mode, Presence, Role, Subscriber};
use crate::stage::{ClientSet, QUIET};
use crate::told::qos;

/// A running probe. All other clients are paused.
pub(crate) struct RetainedProbe {
    /// The indices of the probing clients, at the end of the client list.
    places: Range<usize>,
    filter: Rc<str>,
}

impl RetainedProbe {
    /// Adds one client per broker to read `filter`. `number` makes their ids unique.
    pub(crate) fn begin(number: usize, filter: &str, stage: &mut ClientSet) -> Self {
        stage.mode = Mode::Pause;
        let first = stage.clients.len();
        for node in 0..stage.addresses.len() {
            let profile = Profile {
                name: format!("look-{number}-{node}"),
                version: Version::V5,
                expiry_s: 0,
                receive_maximum: None,
                window: 1,
                node,
            };
            let mut device = Device::new(profile, &mut stage.log);
            device.clean = true;
            let role = Role::Subscriber(passive_subscriber());
            stage.clients.push((device, role));
        }
        Self {
            places: first..stage.clients.len(),
            filter: Rc::from(filter),
        }
    }

    /// Advances the probe and returns whether it is complete.
    pub(crate) fn is_over(&self, stage: &mut ClientSet) -> bool {
        let quiet = stage.log.quiet();
        let ClientSet {
            clients,
            log,
            addresses,
            ..
        } = stage;
        let mut are_over = true;
        for (device, _) in &mut clients[self.places.clone()] {
            are_over &= device.has(&self.filter);
            if !device.is_open() {
                // A starting broker may close early connections.
                device.connect(addresses[device.node()], log);
            } else if device.is_connected() && !device.has(&self.filter) && !device.is_waiting() {
                log.note(Event::Looking(device.id));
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
    pub(crate) fn clients(&self, stage: &ClientSet) -> Vec<ClientId> {
        let clients = stage.clients[self.places.clone()].iter();
        clients.map(|(device, _)| device.id).collect()
    }

    /// Ends the probe and marks its results for the audit.
    pub(crate) fn end(self, stage: &mut ClientSet) {
        for client in self.clients(stage) {
            stage.log.note(Event::Looked(client));
        }
        self.leave(stage);
    }

    /// Removes the clients. Their results are audited only after [`Self::end`].
    pub(crate) fn leave(self, stage: &mut ClientSet) {
        for (mut device, _) in stage.clients.drain(self.places) {
            device.close(&mut stage.log);
        }
    }
}

/// Does nothing by itself.
fn passive_subscriber() -> Subscriber {
    Subscriber {
        presence: Presence::Always,
        specs: Vec::new(),
        transient: Vec::new(),
        forgets: false,
        settled: true,
    }
}
