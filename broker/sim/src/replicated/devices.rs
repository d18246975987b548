//! Devices with wills, which never close a connection without DISCONNECT and never give up waiting.
//!
//! They have their own topics and oracle. Those with stored sessions connect to healthy machines.

mod client;
mod oracle;

use core::time::Duration;

use shard_replication::{PartitionId, PartitionMap};
use wire_message::Instant;

use self::client::{Device, Role};
use self::oracle::WillOracle;
use super::context::{Context, FAILOVER_TIMEOUT, PARTITIONS};
use super::network::Network;
use super::node::Node;
use crate::violation::Checked;

/// The longest time without a round trip while a healthy majority exists. Stalled commits take three
/// failover timeouts to detect, and the simulator delays commands and maps by up to two.
const PROGRESS_BOUND: Duration = FAILOVER_TIMEOUT.saturating_mul(6);

#[derive(Default)]
pub(super) struct Devices {
    clients: Vec<Device>,
    oracle: WillOracle,
    /// Whether the device of each partition must complete its round trips within the bound.
    pub(super) must_progress: bool,
}

impl Devices {
    pub(super) fn new(context: &Context) -> Self {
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
                .map(|(number, (role, partition))| Device::new(number, role, partition))
                .collect(),
            ..Self::default()
        }
    }

    pub(super) fn step(
        &mut self,
        nodes: &mut [Option<Node>],
        network: &Network,
        map: &PartitionMap,
        context: &mut Context,
    ) -> Checked {
        for device in self.clients.iter().filter(|_| self.must_progress) {
            device.check_progress(PROGRESS_BOUND, context.now)?;
        }
        self.clients
            .iter_mut()
            .try_for_each(|it| it.step(nodes, network, map, &mut self.oracle, context))
    }

    /// Lets each device complete one last round trip.
    pub(super) fn stop(&mut self) {
        self.clients.iter_mut().for_each(Device::stop);
    }

    /// Disconnects the clean sessions, after which no outbox may hold the copy of a will.
    pub(super) fn end_clean_sessions(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        for device in self.clients.extract_if(.., |it| it.is_clean()) {
            device.leave(nodes, now);
        }
    }

    pub(super) fn check_stopped(&self) -> Checked {
        self.clients.iter().try_for_each(Device::check_stopped)
    }

    pub(super) const fn wills(&self) -> &WillOracle {
        &self.oracle
    }
}
