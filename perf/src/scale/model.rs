//! Projects a fleet's resource needs from unit costs.

use super::measured::Measured;
use crate::gate::Connection;

/// Maximum memory utilization in normal operation. The rest is for failover and traffic.
const MEMORY_SHARE_MAX: f64 = 0.75;

/// Maximum CPU utilization in normal operation.
const CORES_SHARE_MAX: f64 = 0.6;

/// The workload and the machine size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fleet {
    pub(super) devices: f64,
    pub(super) messages_per_s: f64,
    /// Of one machine.
    pub(super) cores: f64,
    pub(super) memory_bytes: f64,
}

/// How clients connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Tcp,
    Tls,
    Quic,
}

/// The projected resources.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) nodes: u32,
    /// Used on each node.
    pub(super) memory_bytes: f64,
    /// Busy on each node.
    pub(super) cores: f64,
    /// Inter-node traffic per node, in each direction.
    pub(super) link_bytes_per_s: f64,
    /// Until all devices have connected again, with the cores that are free, in seconds.
    pub(super) reconnect_s: f64,
}

impl Measured {
    /// How many times as much a message costs on a node with many shards as on the measured nodes, which have one. Half of the
    /// messages cross between two shards, and nearly all between many. That is taken to double the extra time, or to raise all of
    /// it as it does the instructions, whichever is more.
    pub(super) fn shards_factor(&self) -> f64 {
        (2.0 * self.two_shards - 1.0).max(self.two_shards * self.all_shards)
    }
}

impl Fleet {
    /// The plan with the fewest nodes that fits.
    pub(super) fn plan(self, measured: &Measured, transport: Transport) -> Plan {
        let mut nodes = 1;
        loop {
            let plan = self.with_nodes(nodes, measured, transport);
            let fits = plan.memory_bytes <= self.memory_bytes * MEMORY_SHARE_MAX
                && plan.cores <= self.cores * CORES_SHARE_MAX;
            // Remote filters do not shrink with more nodes, so the search needs a bound.
            if fits || f64::from(nodes) >= self.devices {
                return plan;
            }
            nodes += 1;
        }
    }

    fn with_nodes(self, nodes: u32, measured: &Measured, transport: Transport) -> Plan {
        let share = 1.0 / f64::from(nodes);
        let remote = 1.0 - share;
        let (clients, messages) = (self.devices * share, self.messages_per_s * share);
        let Connection {
            broker_bytes,
            kernel_bytes,
        } = measured.connection;
        let connection = match transport {
            Transport::Tcp => broker_bytes + kernel_bytes,
            Transport::Tls => broker_bytes + kernel_bytes + measured.tls_bytes,
            // Connections share sockets, so they have no kernel state.
            Transport::Quic => broker_bytes + measured.quic_bytes,
        };
        let others = self.devices * remote * measured.cluster.filter_bytes;
        let message = measured.forwarding;
        let message_us = message.local.cpu_us * (1.0 - remote) + message.remote.cpu_us * remote;
        let cores = messages * message_us * measured.shards_factor() / 1e6;
        let connects_per_cpu_s = match transport {
            Transport::Tcp => measured.connects_per_cpu_s,
            Transport::Tls => measured.tls_connects_per_cpu_s,
            Transport::Quic => measured.quic_connects_per_cpu_s,
        };
        // Each filter is announced to every other node.
        let news = self.devices * remote * measured.cluster.change_ns / 1e9;
        let free = (self.cores - cores).max(1.0);
        Plan {
            nodes,
            memory_bytes: clients * (connection + measured.cluster.claim_bytes) + others,
            cores,
            link_bytes_per_s: messages * remote * message.link_bytes(),
            reconnect_s: (clients / connects_per_cpu_s + news) / free,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Cost, Forwarding};
    use crate::scale::measured::Cluster;

    fn measured() -> Measured {
        let cost = |cpu_us, network_bytes| Cost {
            cpu_us,
            network_bytes,
        };
        Measured {
            connection: Connection {
                broker_bytes: 500.0,
                kernel_bytes: 3_500.0,
            },
            tls_bytes: 1_000.0,
            quic_bytes: 15_000.0,
            connects_per_cpu_s: 50_000.0,
            tls_connects_per_cpu_s: 2_000.0,
            quic_connects_per_cpu_s: 1_000.0,
            forwarding: Forwarding {
                local: cost(20.0, 800.0),
                remote: cost(40.0, 1_200.0),
            },
            two_shards: 1.0,
            all_shards: 1.0,
            cluster: Cluster {
                filter_bytes: 2.0,
                claim_bytes: 17.0,
                change_ns: 1_000.0,
                ..Cluster::default()
            },
        }
    }

    const FLEET: Fleet = Fleet {
        devices: 100e6,
        messages_per_s: 1e6,
        cores: 64.0,
        memory_bytes: 128e9,
    };

    #[test]
    fn a_quiet_fleet_is_memory_bound() {
        let plan = FLEET.plan(&measured(), Transport::Tcp);
        // 401.7 GB of connections and claims; 0.16 GB of other nodes' filters on each.
        assert_eq!(plan.nodes, 5);
        assert!((plan.memory_bytes - 80.5e9).abs() < 0.1e9, "{plan:?}");
        // 200,000 messages a node, four of five from another one.
        assert!((plan.cores - 7.2).abs() < 0.01, "{plan:?}");
        assert!((plan.link_bytes_per_s - 64e6).abs() < 1.0, "{plan:?}");
        assert!(plan.reconnect_s > 400.0 / 56.8, "{plan:?}");
    }

    #[test]
    fn a_busy_fleet_is_cpu_bound() {
        let fleet = Fleet {
            messages_per_s: 20e6,
            ..FLEET
        };
        let plan = fleet.plan(&measured(), Transport::Tcp);
        assert_eq!(plan.nodes, 21);
        assert!(plan.cores <= 64.0 * CORES_SHARE_MAX, "{plan:?}");
    }

    #[test]
    fn messages_between_shards_take_more_processors() {
        let cores = |two_shards, all_shards| {
            let measured = Measured {
                two_shards,
                all_shards,
                ..measured()
            };
            FLEET.plan(&measured, Transport::Tcp).cores
        };
        assert!((cores(1.5, 1.1) - 7.2 * 2.0).abs() < 0.01);
        assert!((cores(1.1, 1.5) - 7.2 * 1.65).abs() < 0.01);
    }

    #[test]
    fn tls_and_quic_need_more_nodes() {
        let nodes = |transport| FLEET.plan(&measured(), transport).nodes;
        assert_eq!(nodes(Transport::Tls), 6);
        assert_eq!(nodes(Transport::Quic), 17);
    }

    #[test]
    fn a_fleet_that_fits_no_machine_has_a_plan_that_says_so() {
        let fleet = Fleet {
            devices: 1_000.0,
            memory_bytes: 1_000.0,
            ..FLEET
        };
        let plan = fleet.plan(&measured(), Transport::Tcp);
        assert_eq!(plan.nodes, 1_000);
        assert!(plan.memory_bytes > fleet.memory_bytes);
    }
}
