//! A figure: what is compared with the baseline.

/// The counted quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Heap allocations.
    Allocations,
    /// Resident or allocated bytes.
    Bytes,
    /// TCP connections between nodes.
    Connections,
    /// Instructions, as counted by callgrind.
    Instructions,
    /// Frames on the links between nodes.
    LinkFrames,
    /// Bytes written to the store's log.
    LogBytes,
    /// Route misses for which a shard asks another.
    RouteQueries,
    /// System calls of all threads.
    SystemCalls,
    /// Bytes that flushes and compactions write.
    TableBytes,
    /// Shards without a persistent session.
    UnusedShards,
}

/// A named measurement with one value.
#[derive(Clone, Debug)]
pub(crate) struct Figure {
    /// Unique; a key of the baseline.
    pub(crate) name: String,
    /// The displayed unit, such as `instructions per message`.
    pub(crate) unit: String,
    pub(crate) kind: Kind,
}

impl Figure {
    /// The figure of the measurement named `source`, with a unit of `kind` per `item`.
    pub(crate) fn new(source: &str, kind: Kind, item: &str) -> Self {
        let word = kind.word();
        Self {
            name: format!("{source}-{}", word.replace(' ', "-")),
            unit: format!("{word} per {item}"),
            kind,
        }
    }
}

impl Kind {
    /// What a value counts.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Allocations => "allocations",
            Self::Bytes => "bytes",
            Self::Connections => "connections",
            Self::Instructions => "instructions",
            Self::LinkFrames => "link frames",
            Self::LogBytes => "log bytes",
            Self::RouteQueries => "route queries",
            Self::SystemCalls => "system calls",
            Self::TableBytes => "table bytes",
            Self::UnusedShards => "unused shards",
        }
    }

    /// The default allowed increase, as a fraction of the baseline.
    ///
    /// For a running broker, at least twice the spread seen during concurrent builds; `perf/README.md` has the table.
    pub(crate) const fn tolerance(self) -> f64 {
        match self {
            Self::Allocations | Self::RouteQueries | Self::TableBytes | Self::UnusedShards => 0.0,
            Self::Bytes => 0.06,
            Self::Connections => 0.25,
            Self::Instructions | Self::LinkFrames => 0.1,
            Self::LogBytes => 0.03,
            Self::SystemCalls => 0.05,
        }
    }

    /// The default absolute allowance, which absorbs table growth and timers in figures near zero.
    pub(crate) const fn slack(self) -> f64 {
        match self {
            Self::Allocations => 0.01,
            Self::LinkFrames | Self::RouteQueries => 0.1,
            // One compaction more or less multiplies a small value, so a fixed limit decides.
            Self::TableBytes => 1000.0,
            Self::Bytes
            | Self::Connections
            | Self::Instructions
            | Self::LogBytes
            | Self::SystemCalls
            | Self::UnusedShards => 0.0,
        }
    }
}
