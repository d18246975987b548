//! Devices with wills, which never close a connection without DISCONNECT and never give up waiting.
//!
//! The will of one that is gone is due, also with a clean session on a lost node. That of one that returns in time is not.
//! They have their own topics. Those with stored sessions connect to healthy machines.

mod device;

use core::time::Duration;

use shard_replication::PartitionId;

use self::device::{Device, Role, WILL_TOPIC};
use super::context::{Context, FAILOVER_TIMEOUT, PARTITIONS};
use super::node::Node;
use super::node_client::Environment;
use crate::history::History;
use crate::property::check_wills;
use crate::violation::{Checked, ensure};

/// The longest time without a round trip while a healthy majority exists. Stalled commits take three
/// failover timeouts to detect, and the simulator delays commands and maps by up to two.
const PROGRESS_BOUND: Duration = FAILOVER_TIMEOUT.saturating_mul(6);

#[derive(Default)]
pub(super) struct Devices {
    clients: Vec<Device>,
    connections: usize,
    /// Whether the device of each partition must complete its round trips within the bound.
    pub(super) must_progress: bool,
}

impl Devices {
    pub(super) fn new(context: &mut Context) -> Self {
        if context.will_grace_s == 0 {
            return Self::default();
        }
        let mut roles = vec![Role::Monitor];
        roles.extend((0..context.machines).map(Role::Clean));
        roles.extend([Role::Vanishing; 3]);
        if context.permanent.is_some() {
            roles.extend([Role::Returning; PARTITIONS as usize]);
            roles.extend([Role::Leaving; PARTITIONS as usize]);
        } else {
            roles.extend([Role::Returning; 3]);
        }
        let partitions = (0..PARTITIONS).map(PartitionId).cycle();
        let clients = roles.into_iter().zip(partitions).enumerate();
        Self {
            clients: clients
                .map(|(number, (role, partition))| Device::new(number, role, partition, context))
                .collect(),
            ..Self::default()
        }
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        for device in self.clients.iter().filter(|_| self.must_progress) {
            device.check_progress(PROGRESS_BOUND, environment.context.now)?;
        }
        self.clients
            .iter_mut()
            .try_for_each(|it| it.step(&mut self.connections, environment))
    }

    /// Lets each device complete one last round trip.
    pub(super) fn stop(&mut self) {
        self.clients.iter_mut().for_each(Device::stop);
    }

    /// Disconnects the clean sessions, after which no outbox may hold the copy of a will.
    pub(super) fn end_clean_sessions(&mut self, nodes: &mut [Option<Node>], context: &mut Context) {
        for device in self.clients.extract_if(.., |it| it.is_clean()) {
            if let Some(mut old) = device.leave(context) {
                old.flush(nodes, context.now);
            }
        }
    }

    pub(super) fn check_stopped(&self) -> Checked {
        self.clients.iter().try_for_each(Device::check_stopped)
    }

    /// Checks that the monitor has the will of each device that is gone, and of none that has returned or sent DISCONNECT.
    pub(super) fn check_wills(history: &History) -> Checked {
        check_wills(history)?;
        let wills = history.messages().filter(|(_, it)| it.topic == WILL_TOPIC);
        wills
            .filter(|(_, it)| it.is_certain())
            .try_for_each(|(id, _)| {
                let has_arrived = history
                    .sessions
                    .iter()
                    .any(|it| it.arrived.contains_key(&id));
                ensure(has_arrived, "wills", || {
                    format!("the monitor misses {id} on {WILL_TOPIC}")
                })
            })
    }
}
