//! `plugin.json`: the name, version and hooks of a plugin.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard_plugins::{ABI_VERSION, PluginSettings};
use shard_rules::{EventKind, EventSet, HookInterest};
use wire_message::TopicFilter;

use crate::PackageError;
use crate::limits::NAMES_MAX;

/// The description of a plugin.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Lower-case letters, digits and `_`.
    pub name: String,
    /// Such as `1.2.0`.
    pub version: String,
    /// The version of the ABI that the module is built for.
    pub abi: u32,
    /// One sentence.
    #[serde(default)]
    pub description: String,
    /// The hooks that it exports.
    #[serde(default)]
    pub hooks: Hooks,
    /// The names of its SQL functions.
    #[serde(default)]
    pub functions: Vec<String>,
    /// The names of its counters.
    #[serde(default)]
    pub counters: Vec<String>,
}

/// The hooks of a plugin.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Hooks {
    /// `on_authenticate`
    pub authenticate: bool,
    /// `on_authorize`
    pub authorize: bool,
    /// The topic filters for `on_publish`.
    pub publish: Vec<String>,
    /// `on_subscribe`
    pub subscribe: bool,
    /// The events for `on_event`, such as `client.connected`.
    pub events: Vec<String>,
}

impl Manifest {
    pub(crate) fn parse(text: &[u8]) -> Result<Self, PackageError> {
        let invalid = |reason: String| PackageError::File("plugin.json", reason);
        let json: Value = serde_json::from_slice(text).map_err(|it| invalid(it.to_string()))?;
        // First, because another ABI may have other fields.
        if let Some(abi) = json["abi"]
            .as_u64()
            .filter(|abi| *abi != u64::from(ABI_VERSION))
        {
            return Err(PackageError::Abi(abi));
        }
        let manifest = Self::deserialize(json).map_err(|it| invalid(it.to_string()))?;
        manifest.check().map_err(invalid)?;
        Ok(manifest)
    }

    /// `name-version`: the package's folder, and its file name without `.tar.gz`.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}-{}", self.name, self.version)
    }

    fn check(&self) -> Result<(), String> {
        check_name(&self.name).map_err(|reason| format!("name: {reason}"))?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-+".contains(&byte);
        let version = self.version.as_bytes();
        if version.len() > 32
            || !version.first().is_some_and(u8::is_ascii_digit)
            || !version.iter().copied().all(is_allowed)
        {
            return Err("version: expected a version such as `1.2.0`".to_owned());
        }
        for (key, names) in [("functions", &self.functions), ("counters", &self.counters)] {
            if names.len() > NAMES_MAX {
                return Err(format!("{key}: at most {NAMES_MAX}"));
            }
            for (index, name) in names.iter().enumerate() {
                check_name(name).map_err(|reason| format!("{key}: {reason}"))?;
                if names[..index].contains(name) {
                    return Err(format!("{key}: `{name}` is there twice"));
                }
            }
        }
        self.settings().map(drop)
    }

    /// The sandbox settings that the manifest determines.
    pub(crate) fn settings(&self) -> Result<PluginSettings, String> {
        let Hooks {
            authenticate,
            authorize,
            publish,
            subscribe,
            events,
        } = &self.hooks;
        let add = |set: EventSet, name: &String| event(name).map(|kind| set.with(kind));
        Ok(PluginSettings {
            name: self.name.clone(),
            interest: HookInterest {
                publish: filters(publish).map_err(|reason| format!("hooks.publish: {reason}"))?,
                events: events.iter().try_fold(EventSet::default(), add)?,
                subscribe: *subscribe,
                ..HookInterest::default()
            },
            authenticates: *authenticate,
            authorizes: *authorize,
            functions: self.functions.clone(),
            counters: self.counters.clone(),
            ..PluginSettings::default()
        })
    }
}

/// Checks the name of a plugin, a function or a counter.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let starts_with_letter = name.starts_with(|first: char| first.is_ascii_lowercase());
    if starts_with_letter && name.len() <= 48 && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err("expected up to 48 lower-case letters, digits and `_`, beginning with a letter".to_owned())
}

pub(crate) fn filters(texts: &[String]) -> Result<Vec<TopicFilter>, String> {
    if texts.len() > NAMES_MAX {
        return Err(format!("at most {NAMES_MAX} topic filters"));
    }
    let parse = |text: &String| {
        TopicFilter::try_from(text.as_str()).map_err(|error| format!("`{text}`: {error}"))
    };
    texts.iter().map(parse).collect()
}

fn event(name: &str) -> Result<EventKind, String> {
    let has_hook = |kind: &&EventKind| !kind.topics().is_empty() && **kind != EventKind::Audit;
    let kinds = || EventKind::ALL.iter().filter(has_hook);
    let found = kinds().find(|kind| kind.name() == name);
    found.copied().ok_or_else(|| {
        let names: Vec<_> = kinds().map(|kind| kind.name()).collect();
        format!("hooks.events: `{name}` is none of {}", names.join(", "))
    })
}
