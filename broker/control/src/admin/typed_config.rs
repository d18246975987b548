//! The typed configuration: that of the start, and the latest.

use std::sync::{Arc, LazyLock, OnceLock, RwLock};

use broker_config::Config;

use crate::sync::{read_locked, write_locked};

/// What is read until the configuration of the start is recorded.
static DEFAULTS: LazyLock<Arc<Config>> = LazyLock::new(|| {
    let loaded = broker_config::load(None, []).expect("the defaults are valid");
    Arc::new(loaded.config)
});

/// The configuration of the start, and the latest one.
#[derive(Default)]
pub(crate) struct TypedConfig {
    started: OnceLock<Arc<Config>>,
    latest: RwLock<Option<Arc<Config>>>,
}

impl TypedConfig {
    /// Records the latest configuration. The first one is that of the start.
    pub(crate) fn set(&self, config: Arc<Config>) {
        self.started.get_or_init(|| Arc::clone(&config));
        *write_locked(&self.latest) = Some(config);
    }

    pub(crate) fn started(&self) -> Arc<Config> {
        Arc::clone(self.started.get().unwrap_or_else(|| &DEFAULTS))
    }

    pub(crate) fn latest(&self) -> Arc<Config> {
        self.recorded().unwrap_or_else(|| Arc::clone(&DEFAULTS))
    }

    /// The latest configuration, once there is one.
    pub(crate) fn recorded(&self) -> Option<Arc<Config>> {
        read_locked(&self.latest).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_leaves_the_configuration_of_the_start() {
        let typed = TypedConfig::default();
        assert!(typed.started().store.enabled && typed.latest().store.enabled);
        for is_enabled in [false, true] {
            let mut config = Config::clone(&DEFAULTS);
            config.store.enabled = is_enabled;
            typed.set(Arc::new(config));
            assert!(!typed.started().store.enabled);
            assert_eq!(typed.latest().store.enabled, is_enabled);
        }
    }
}
