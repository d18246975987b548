//! The mixes: which parts of the production workload each one keeps.

/// A selection of the workload's features. The ACL is always in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mix {
    pub(crate) traffic: Traffic,
    /// Whether sessions are persistent where the workload's are. In a cluster, they are then replicated.
    pub(crate) is_persistent: bool,
    pub(crate) configuration: Configuration,
    pub(crate) layout: Layout,
}

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// All that the workload has.
    Everything,
    /// Its messages, while all clients stay connected.
    Messages,
    /// The same at QoS 0.
    Qos0,
    /// Its messages, and each member of a shared subscription subscribes by itself.
    FanOut,
    /// Only the messages of the clients that publish in bursts.
    Bursts,
    /// Only its lost connections and reconnects, with their wills and statuses.
    Reconnects,
}

/// How much of the workload's configuration applies. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Configuration {
    Acl,
    Tenants,
    Rules,
}

/// The engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    OneShard,
    TwoShards,
    /// Each with one shard.
    ThreeNodes,
}

const CLEAN: Mix = Mix {
    traffic: Traffic::Messages,
    is_persistent: false,
    configuration: Configuration::Acl,
    layout: Layout::OneShard,
};

const PERSISTENT: Mix = Mix {
    is_persistent: true,
    ..CLEAN
};

const PRODUCTION: Mix = Mix {
    traffic: Traffic::Everything,
    configuration: Configuration::Rules,
    ..PERSISTENT
};

/// All mixes by name. `perf/src/gate/catalogue.rs` lists those that the gate counts.
pub(crate) const MIXES: [(&str, Mix); 12] = [
    ("clean", CLEAN),
    ("qos0", CLEAN.with(Traffic::Qos0)),
    ("fan-out", CLEAN.with(Traffic::FanOut)),
    ("bursts", CLEAN.with(Traffic::Bursts)),
    ("tenants", CLEAN.under(Configuration::Tenants)),
    ("rule", CLEAN.under(Configuration::Rules)),
    ("two-shards", CLEAN.on(Layout::TwoShards)),
    ("persistent", PERSISTENT),
    ("replicated", PERSISTENT.on(Layout::ThreeNodes)),
    ("reconnects", PRODUCTION.with(Traffic::Reconnects)),
    ("production", PRODUCTION.on(Layout::TwoShards)),
    ("production-cluster", PRODUCTION.on(Layout::ThreeNodes)),
];

impl Mix {
    pub(crate) fn named(name: &str) -> Option<Self> {
        let found = MIXES.iter().find(|(own, _)| *own == name);
        found.map(|(_, mix)| *mix)
    }

    pub(crate) fn has(self, configuration: Configuration) -> bool {
        self.configuration >= configuration
    }

    const fn with(self, traffic: Traffic) -> Self {
        Self { traffic, ..self }
    }

    const fn under(self, configuration: Configuration) -> Self {
        Self {
            configuration,
            ..self
        }
    }

    const fn on(self, layout: Layout) -> Self {
        Self { layout, ..self }
    }
}

impl Layout {
    /// The number of nodes, and the shards of each.
    pub(crate) const fn size(self) -> (usize, u16) {
        match self {
            Self::OneShard => (1, 1),
            Self::TwoShards => (1, 2),
            Self::ThreeNodes => (3, 1),
        }
    }
}
