//! An item of `plugins.installed`: the configuration of a plugin.

use broker_values::{ByteCount, parse};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shard_plugins::PluginSettings;

use crate::Package;
use crate::folder::check_checksum;
use crate::limits::{FUEL_MAX, MEMORY_BYTES_MAX};
use crate::manifest::filters;

/// An installed plugin.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct PluginEntry {
    /// Its name.
    pub name: String,
    /// The checksum of its package.
    pub sha256: String,
    /// Whether it runs.
    pub enable: bool,
    /// Its own settings.
    pub config: Map<String, Value>,
    /// The topic filters of its publish hook, in place of the manifest's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// How a message is handled when the publish hook fails.
    pub failed_action: FailedAction,
    /// The fuel of one call.
    pub fuel: u64,
    /// The memory limit of one instance.
    pub max_memory: ByteCount,
}

/// How a failed call is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FailedAction {
    /// The request is denied.
    #[default]
    Deny,
    /// The next hook is called.
    Ignore,
}

impl Default for PluginEntry {
    fn default() -> Self {
        Self {
            name: String::new(),
            sha256: String::new(),
            enable: false,
            config: Map::new(),
            topics: Vec::new(),
            failed_action: FailedAction::Deny,
            fuel: 1_000_000,
            max_memory: ByteCount(16 << 20),
        }
    }
}

impl PluginEntry {
    /// Reads an item of the configuration.
    ///
    /// # Errors
    ///
    /// The first key that is unknown or invalid.
    pub fn parse(document: &Value) -> Result<Self, String> {
        let entry: Self = parse(document).map_err(|error| error.to_string())?;
        check_checksum(&entry.sha256).map_err(|reason| format!("sha256: {reason}"))?;
        if !(1000..=FUEL_MAX).contains(&entry.fuel) {
            return Err(format!("fuel: expected 1000 to {FUEL_MAX}"));
        }
        if !(64 << 10..=MEMORY_BYTES_MAX).contains(&entry.max_memory.0) {
            let max = ByteCount(MEMORY_BYTES_MAX);
            return Err(format!("max_memory: expected 64KB to {max}"));
        }
        filters(&entry.topics).map_err(|reason| format!("topics: {reason}"))?;
        Ok(entry)
    }

    /// The sandbox settings, from the manifest and this entry.
    pub(crate) fn settings(&self, package: &Package) -> Result<PluginSettings, String> {
        let mut settings = package.manifest.settings()?;
        if !self.topics.is_empty() && !settings.interest.publish.is_empty() {
            settings.interest.publish = filters(&self.topics)?;
        }
        let config = package.complete(&Value::Object(self.config.clone()))?;
        for (name, value) in config.as_object().into_iter().flatten() {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            settings.config.insert(name.clone(), text);
        }
        settings.config.insert(String::new(), config.to_string());
        Ok(PluginSettings {
            fuel: self.fuel,
            memory_bytes: self.max_memory.as_usize(),
            passes_on_failure: self.failed_action == FailedAction::Ignore,
            ..settings
        })
    }
}
