//! Everything that is known of the broker at one moment.

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::SystemTime;

use broker_backends::BackendFigures;
use shard_engine::{Counters, Gauges, Latencies};
use shard_runtime::{
    BoundListener, GatewayFigures, IoBackend, QuicFigures, StoreFigures, TurnTimes, Turns,
};

use crate::access::AuthStats;
use crate::process::ProcessMetrics;

/// What does not change while the process runs, but for the listeners.
#[derive(Clone, Debug)]
pub struct Node {
    /// Name, as configured.
    pub name: String,
    /// Version of the broker.
    pub version: &'static str,
    /// Kernel release.
    pub kernel: String,
    /// Whether it could make the records of TLS (`CONFIG_TLS`), which the broker makes all the same.
    pub kernel_tls: bool,
    /// Wall time of the start.
    pub started: SystemTime,
    /// The open listeners.
    pub listeners: Vec<BoundListener>,
    /// Open files that the process may have, which bounds connections.
    pub open_files_max: u64,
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
    /// How long its clients and messages waited.
    pub delays: Latencies,
}

/// What the loop of one shard counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoopMetrics {
    /// Turns since the start.
    pub turns: u64,
    /// How many of them ended asleep.
    pub sleeps: u64,
    /// TLS handshakes that were answered.
    pub handshakes: u64,
    /// TLS handshakes that were refused because too many waited.
    pub handshakes_refused: u64,
    /// What QUIC listeners count.
    pub quic: QuicFigures,
    /// What gateways count.
    pub gateways: GatewayFigures,
    /// How long turns took.
    pub times: TurnTimes,
    /// Whether the shard takes no new clients because it can't keep up.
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

/// Everything that is known of the broker at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Who we are.
    pub node: Node,
    /// Wall time of the snapshot.
    pub now: SystemTime,
    /// The shards in order; a shard that did not answer in time is none.
    pub shards: Vec<Option<ShardMetrics>>,
    /// What shards that did not answer had said the last time, by their numbers: their counters go on from there.
    pub late: BTreeMap<usize, ShardMetrics>,
    /// The loops of the shards, in order; known of a silent shard too.
    pub loops: Vec<LoopMetrics>,
    /// What came of those who had to prove who they are.
    pub auth_stats: AuthStats,
    /// The backends by name, and what came of questions to them.
    pub backends: Vec<(Box<str>, BackendFigures)>,
    /// What the kernel says.
    pub process: ProcessMetrics,
    /// What the store says; none if there is none, or it is being closed.
    pub store: Option<StoreFigures>,
    /// The most that there was of what there is now.
    pub most: Gauges,
    /// Whether the broker takes clients: not before all listeners are open nor once it stops.
    pub ready: bool,
}

impl Snapshot {
    /// Time since the start.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.now
            .duration_since(self.node.started)
            .unwrap_or_default()
    }

    /// Whether every shard has answered, so that sums are those of this moment.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.shards.iter().all(Option::is_some)
    }

    /// The last that is known of each shard, with its number. Counters of this never fall.
    pub fn known(&self) -> impl Iterator<Item = (usize, &ShardMetrics)> {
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
        for (_, shard) in self.known() {
            sum.add(&shard.counters);
        }
        sum
    }

    /// How long clients and messages of all shards waited.
    #[must_use]
    pub fn delays(&self) -> Latencies {
        let mut sum = Latencies::default();
        for (_, shard) in self.known() {
            sum.add(&shard.delays);
        }
        sum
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
