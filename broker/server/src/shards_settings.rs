//! Builds the shards' settings from the configuration.

use core::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use broker_config::Config;
use broker_config::value::{Auto, NodeIo};
use broker_control::{DynamicAccess, MemoryBudget};
use shard_engine::{Access, RuleSet};
use shard_runtime::{ShardsSettings, StoreSettings, TransportSettings};
use shard_uring::{DriverSettings, IoBackend};

use crate::cores::Assignment;
use crate::listeners::socket;

/// The startup settings of the shards. `transports` has one entry per enabled listener.
///
/// # Errors
///
/// If a listener's socket settings are invalid.
pub(crate) fn shards_settings(
    config: &Config,
    cores: Assignment,
    transports: Vec<TransportSettings>,
    (access, rules): (Arc<dyn Access>, Arc<RuleSet>),
    dynamic: &DynamicAccess,
) -> anyhow::Result<ShardsSettings> {
    let shards = u16::try_from(cores.shards.len()).unwrap_or(u16::MAX);
    let mut engine = config.settings(shards);
    engine.access = access;
    engine.rules = rules;
    engine.tenants = dynamic.tenants.as_ref().map(|it| Arc::clone(it.table()));
    Ok(ShardsSettings {
        engine: Arc::new(engine),
        listeners: config
            .listening()
            .map(|listener| socket(listener, &config.node.data_dir))
            .collect::<anyhow::Result<_>>()?,
        transports,
        driver: DriverSettings::default(),
        grace: config.shutdown.grace_period.0,
        store: (config.store.enabled || !config.cluster.key_file.is_empty())
            .then(|| store(config, shards)),
        cluster: None,
        cores: cores.shards,
        free_cores: cores.free,
        is_pinned: cores.is_pinned,
        io: match config.node.io {
            NodeIo::Auto => None,
            NodeIo::IoUring => Some(IoBackend::IoUring),
            NodeIo::Epoll => Some(IoBackend::Epoll),
        },
    })
}

/// The memory budget; `None` if unlimited.
pub(crate) fn memory_budget(config: &Config) -> Option<MemoryBudget> {
    match config.node.max_memory {
        Auto::Auto => Some(MemoryBudget::Auto),
        Auto::Of(limit) => limit.finite().map(|bytes| MemoryBudget::Bytes(bytes.0)),
    }
}

/// The settings of the store, which lives in the data directory.
fn store(config: &Config, shards: u16) -> StoreSettings {
    let threads = |setting: Auto<u16>, auto: u16| {
        NonZeroUsize::new(setting.chosen().unwrap_or(auto).into()).unwrap_or(NonZeroUsize::MIN)
    };
    StoreSettings {
        folder: Path::new(&config.node.data_dir).join("store"),
        is_volatile: !config.store.enabled,
        // A shard may have held the write for the other tenth.
        sync_interval: config.store.sync_interval.0 * 9 / 10,
        bytes_max: config.store.max_bytes.finite().map_or(u64::MAX, |it| it.0),
        reserve_bytes: config.store.reserve_bytes.0,
        memory_bytes: usize::try_from(config.store.memory_bytes.0).unwrap_or(usize::MAX),
        readers: threads(config.store.reader_threads, shards.div_ceil(4).min(16)),
        writers: threads(config.store.writer_threads, (shards / 2).min(8)),
    }
}
