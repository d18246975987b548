//! All clients, driven by one thread so that their events are totally ordered.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use crate::device::Device;
use crate::history::Event;
use crate::log::Log;
use crate::rng::Rng;
use crate::role::{Mode, Role, StepContext};
use crate::streams::Consumers;

/// Socket polling interval. With so few sockets, polling each is cheap.
const INTERVAL: Duration = Duration::from_millis(1);

/// Idle time after which no more deliveries are expected.
pub(crate) const QUIET: Duration = Duration::from_millis(700);

/// The clients and their roles.
pub(crate) struct ClientSet {
    pub(crate) log: Log,
    pub(crate) clients: Vec<(Device, Role)>,
    pub(crate) consumers: Option<Consumers>,
    pub(crate) rng: Rng,
    /// One address per node.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) mode: Mode,
    pub(crate) run_number: usize,
}

impl ClientSet {
    /// Advances every client by one step.
    pub(crate) fn turn(&mut self) {
        for (device, role) in &mut self.clients {
            let mut context = StepContext {
                address: self.addresses[device.node()],
                mode: self.mode,
                run_number: self.run_number,
                rng: &mut self.rng,
                log: &mut self.log,
            };
            role.act(device, &mut context);
            device.poll(context.log);
        }
        if let Some(consumers) = &mut self.consumers {
            consumers.turn(self.addresses[0], self.mode, &mut self.rng);
        }
        thread::sleep(INTERVAL);
    }

    /// Drives the clients until `condition` holds or `limit` passes. Returns whether it held.
    pub(crate) fn until(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let deadline = Instant::now() + limit;
        while !condition(self) {
            if Instant::now() > deadline {
                return false;
            }
            self.turn();
        }
        true
    }

    /// Cuts all connections.
    pub(crate) fn close_all(&mut self) {
        self.record_due_wills();
        for (device, _) in &mut self.clients {
            device.close(&mut self.log);
        }
    }

    /// Records which wills must be published.
    pub(crate) fn record_due_wills(&mut self) {
        for (device, role) in &mut self.clients {
            if let Role::WillClient(will_client) = role {
                will_client.record_due_will(device, &mut self.log);
            }
        }
    }

    /// Records the broker's exit and reads its remaining output. Returns whether all sockets
    /// closed.
    pub(crate) fn broker_ended(&mut self) -> bool {
        self.record_due_wills();
        self.log.record(Event::Killed);
        self.mode = Mode::Pause;
        self.until(Duration::from_secs(10), |client_set| {
            client_set
                .clients
                .iter()
                .all(|(device, _)| !device.is_open())
        })
    }

    /// In-flight publishes of all clients.
    pub(crate) fn inflight(&self) -> usize {
        self.clients
            .iter()
            .map(|(device, _)| device.inflight())
            .sum()
    }
}
