//! A snapshot of the broker's state and metrics.

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::SystemTime;

use broker_backends::BackendMetrics;
use shard_engine::{Counters, Discards, Gauges, Latencies};
use shard_runtime::{
    BoundListener, GatewayMetrics, IoBackend, QuicMetrics, StoreMetrics, TurnTimes, Turns,
};

use super::usage::ResourceUsage;
use crate::access::AuthStats;
use crate::process::ProcessMetrics;

/// The description of this node. Only the listeners change at run time.
#[derive(Clone, Debug)]
pub struct Node {
    /// Name, as configured.
    pub name: String,
    /// Version of the broker.
    pub version: &'static str,
    /// Kernel release.
    pub kernel: String,
    /// Whether the kernel supports TLS offload (`CONFIG_TLS`). The broker does not use it.
    pub kernel_tls: bool,
    /// Wall time of the start.
    pub started: SystemTime,
    /// The open listeners.
    pub listeners: Vec<BoundListener>,
    /// The process's limit on open files, which bounds connections.
    pub open_files_max: u64,
    /// The connections that fit below that limit.
    pub connections_max: u64,
    /// The I/O backend of the shards.
    pub io: IoBackend,
}

/// What one shard reports.
#[derive(Clone, Debug, Default)]
pub struct ShardMetrics {
    /// Counters of its engine.
    pub counters: Counters,
    /// Gauges of its engine.
    pub gauges: Gauges,
    /// Latency histograms of its engine.
    pub latencies: Latencies,
}

/// The event loop metrics of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoopMetrics {
    /// Turns since the start.
    pub turns: u64,
    /// Turns after which the shard slept.
    pub sleeps: u64,
    /// TLS handshakes that were answered.
    pub handshakes: u64,
    /// TLS handshakes refused because too many were pending.
    pub handshakes_refused: u64,
    /// The counters of QUIC listeners.
    pub quic: QuicMetrics,
    /// The counters of gateways.
    pub gateways: GatewayMetrics,
    /// The histogram of turn durations.
    pub times: TurnTimes,
    /// Whether the shard is overloaded and refuses new clients.
    pub is_overloaded: bool,
}

impl From<&Turns> for LoopMetrics {
    fn from(turns: &Turns) -> Self {
        Self {
            turns: turns.turns(),
            sleeps: turns.sleeps(),
            handshakes: turns.handshakes(),
            handshakes_refused: turns.handshakes_refused(),
            quic: turns.quic(),
            gateways: turns.gateways(),
            times: turns.times(),
            is_overloaded: turns.is_overloaded(),
        }
    }
}

/// The broker's state and metrics at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// What is on hold and why, if this node is an unconfirmed copy.
    pub unconfirmed: Option<&'static str>,
    /// This node's description.
    pub node: Node,
    /// Wall time of the snapshot.
    pub now: SystemTime,
    /// Indexed by shard; `None` for one that did not reply in time.
    pub shards: Vec<Option<ShardMetrics>>,
    /// The previous reports of the shards that did not reply, by index. They keep the summed counters monotonic.
    pub late: BTreeMap<usize, ShardMetrics>,
    /// The event loop metrics of each shard, available even if it is unresponsive.
    pub loops: Vec<LoopMetrics>,
    /// What the control plane has discarded. [`Self::counters`] includes it.
    pub discards: Discards,
    /// The authentication results.
    pub auth_stats: AuthStats,
    /// The name and metrics of each backend.
    pub backends: Vec<(Box<str>, BackendMetrics)>,
    /// The resource usage of the process.
    pub process: ProcessMetrics,
    /// The store's metrics; `None` if there is no store or it is closing.
    pub store: Option<StoreMetrics>,
    /// The usage of each limited resource that this node has.
    pub usage: Vec<ResourceUsage>,
    /// Messages that wait for the actions of bridges.
    pub queued_for_bridges: u64,
    /// The highest value seen of each gauge.
    pub peaks: Gauges,
    /// Whether the broker accepts clients. False until all listeners are open, and during shutdown.
    pub ready: bool,
    /// Why it does not.
    pub not_ready: Option<NotReady>,
    /// The names of the active critical alarms.
    pub critical_alarms: Vec<Box<str>>,
}

/// Why load balancers should send no clients to this node.
#[derive(Clone, Debug)]
pub struct NotReady {
    /// The machine-readable cause.
    pub code: &'static str,
    /// The cause and its remedy.
    pub message: String,
}

impl Snapshot {
    /// Time since the start.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.now
            .duration_since(self.node.started)
            .unwrap_or_default()
    }

    /// Whether every shard replied, so that the sums are current.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.shards.iter().all(Option::is_some)
    }

    /// The most recent report of each shard, with its index. These counters never decrease.
    pub fn latest_reports(&self) -> impl Iterator<Item = (usize, &ShardMetrics)> {
        let shards = self.shards.iter().enumerate();
        shards.filter_map(|(number, shard)| {
            let shard = shard.as_ref().or_else(|| self.late.get(&number));
            Some((number, shard?))
        })
    }

    /// Counters of all shards, added up.
    #[must_use]
    pub fn counters(&self) -> Counters {
        let mut sum = Counters::default();
        sum.discards.add(&self.discards);
        for (_, shard) in self.latest_reports() {
            sum.add(&shard.counters);
        }
        sum
    }

    /// The discards since `before`, or since the start. Shards are compared one by one, so that the holders are recent.
    pub(crate) fn discards_since(&self, before: Option<&Self>) -> Discards {
        let (none, mut new) = (Discards::default(), Discards::default());
        new.add_since(&self.discards, before.map_or(&none, |it| &it.discards));
        for shard in self.shard_discards_since(before) {
            new.add(&shard);
        }
        new
    }

    /// The discards of each shard since an earlier snapshot.
    pub(crate) fn shard_discards_since(
        &self,
        before: Option<&Self>,
    ) -> impl Iterator<Item = Discards> {
        self.latest_reports().map(move |(number, shard)| {
            let (none, mut new) = (Discards::default(), Discards::default());
            let earlier = before.and_then(|it| it.latest_reports().find(|it| it.0 == number));
            let earlier = earlier.map_or(&none, |(_, it)| &it.counters.discards);
            new.add_since(&shard.counters.discards, earlier);
            new
        })
    }

    /// Latency histograms of all shards, added up.
    #[must_use]
    pub fn latencies(&self) -> Latencies {
        let mut sum = Latencies::default();
        for (_, shard) in self.latest_reports() {
            sum.add(&shard.latencies);
        }
        sum
    }

    /// Messages that wait for sessions or bridges.
    #[must_use]
    pub fn queued_messages(&self) -> u64 {
        self.gauges().queued_messages + self.queued_for_bridges
    }

    /// Gauges of all shards that answered, added up.
    #[must_use]
    pub fn gauges(&self) -> Gauges {
        let mut sum = Gauges::default();
        for shard in self.shards.iter().flatten() {
            sum.add(&shard.gauges);
        }
        sum
    }
}
