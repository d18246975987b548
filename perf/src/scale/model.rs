//! Projects a fleet's resource needs from unit costs.

use super::measured::Measured;

/// Maximum memory utilization in normal operation. The rest is for failover and traffic.
const MEMORY_SHARE_MAX: f64 = 0.75;

/// The share of a machine's memory at which the broker refuses sessions: 80 % of the default `node.max_memory`.
const BUDGET_SHARE: f64 = 0.8 * 0.75;

/// Maximum CPU utilization in normal operation.
const CORES_SHARE_MAX: f64 = 0.6;

/// The workload and the machine size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fleet {
    pub(super) devices: f64,
    pub(super) messages_per_s: f64,
    /// Whether sessions are persistent, and so have three replicas.
    pub(super) is_replicated: bool,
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
    /// The broker's part of that, without the kernel's.
    pub(super) process_bytes: f64,
    /// Busy on each node.
    pub(super) cores: f64,
    /// Inter-node traffic per node, in each direction.
    pub(super) link_bytes_per_s: f64,
    /// Until all devices have connected again, with the cores that are free, in seconds.
    pub(super) reconnect_s: f64,
}

impl Measured {
    /// CPU time per message with many shards, relative to the measured single shard.
    ///
    /// With two shards half of the messages cross shards; with many, nearly all do. The estimate is
    /// the larger of two: the two-shard overhead doubled, or the two-shard time scaled by the growth
    /// in instruction count.
    pub(super) fn shards_factor(&self) -> f64 {
        (2.0 * self.two_shards - 1.0).max(self.two_shards * self.all_shards)
    }
}

impl Fleet {
    /// The plan with the fewest nodes that fits.
    pub(super) fn plan(self, measured: &Measured, transport: Transport) -> Plan {
        let mut nodes = if self.is_replicated { 3 } else { 1 };
        loop {
            let plan = self.with_nodes(nodes, measured, transport);
            let degraded = self.with_nodes(nodes.max(2) - 1, measured, transport);
            let fits = degraded.process_bytes <= self.memory_bytes * BUDGET_SHARE
                && plan.memory_bytes <= self.memory_bytes * MEMORY_SHARE_MAX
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
        let sockets = measured.connection.kernel_bytes;
        let (transport_bytes, kernel_bytes, transport_us) = match transport {
            Transport::Tcp => (0.0, sockets, 0.0),
            Transport::Tls => (measured.tls_bytes, sockets, measured.tls_message_us),
            // Connections share sockets, so they have no kernel state.
            Transport::Quic => (measured.quic_bytes, 0.0, measured.quic_message_us),
        };
        let message = measured.forwarding;
        let (device, message_us, link_bytes) = if self.is_replicated {
            // On the three measured nodes, two of three hops leave the node. The whole cost is scaled with that share.
            let (cost, factor) = (measured.replicated_message, (remote * 1.5).max(1.0));
            let link_bytes = cost.network_bytes - message.local.network_bytes;
            (
                measured.replicated,
                cost.cpu_us * factor,
                link_bytes * factor,
            )
        } else {
            let cpu_us = message.local.cpu_us * share + message.remote.cpu_us * remote;
            (measured.clean, cpu_us, message.link_bytes() * remote)
        };
        let remote_filter_bytes = self.devices * remote * measured.cluster.filter_bytes;
        let process_bytes = clients * (device.bytes + transport_bytes) + remote_filter_bytes;
        let cores = messages * (message_us * measured.shards_factor() + transport_us) / 1e6;
        let connects_per_cpu_s = match transport {
            Transport::Tcp => measured.connects_per_cpu_s,
            Transport::Tls => measured.tls_connects_per_cpu_s,
            Transport::Quic => measured.quic_connects_per_cpu_s,
        };
        let handshake_s = 1.0 / connects_per_cpu_s - 1.0 / measured.connects_per_cpu_s;
        // Each filter is announced to every other node.
        let announce_s = self.devices * remote * measured.cluster.filter_update_ns / 1e9;
        let free = (self.cores - cores).max(1.0);
        Plan {
            nodes,
            memory_bytes: process_bytes + clients * kernel_bytes,
            process_bytes,
            cores,
            link_bytes_per_s: messages * link_bytes,
            reconnect_s: (clients * (device.connect_s + handshake_s) + announce_s) / free,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::forwarding::{Cost, Forwarding};
    use crate::gate::Connection;
    use crate::replication::sessions::DeviceCost;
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
            tls_message_us: 6.0,
            quic_message_us: 20.0,
            connects_per_cpu_s: 50_000.0,
            tls_connects_per_cpu_s: 2_000.0,
            quic_connects_per_cpu_s: 1_000.0,
            forwarding: Forwarding {
                local: cost(20.0, 800.0),
                remote: cost(40.0, 1_200.0),
            },
            clean: DeviceCost {
                bytes: 517.0,
                connect_s: 20e-6,
            },
            replicated: DeviceCost {
                bytes: 2_000.0,
                connect_s: 200e-6,
            },
            replicated_message: cost(300.0, 3_000.0),
            two_shards: 1.0,
            all_shards: 1.0,
            cluster: Cluster {
                filter_bytes: 2.0,
                filter_update_ns: 1_000.0,
                ..Cluster::default()
            },
        }
    }

    const FLEET: Fleet = Fleet {
        devices: 100e6,
        messages_per_s: 1e6,
        is_replicated: false,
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
        let cores = |transport| FLEET.with_nodes(6, &measured(), transport).cores;
        assert!((cores(Transport::Tls) - cores(Transport::Tcp) - 1.0).abs() < 1e-9);
        // 1,552 GB in the processes, within 76.8 GB each after the loss of one node.
        assert_eq!(nodes(Transport::Quic), 22);
    }

    #[test]
    fn replicated_sessions_need_more_processors_and_at_least_three_nodes() {
        let fleet = Fleet {
            is_replicated: true,
            ..FLEET
        };
        // 409 cores, of which a node may use 38.4.
        assert_eq!(fleet.plan(&measured(), Transport::Tcp).nodes, 11);
        let small = Fleet {
            devices: 1e3,
            messages_per_s: 1.0,
            ..fleet
        };
        assert_eq!(small.plan(&measured(), Transport::Tcp).nodes, 3);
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
