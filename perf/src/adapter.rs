//! Broker adapters: the files in `perf/brokers` that describe how to find, configure and start a
//! broker.

mod feature;
mod find;
mod folder;
mod placeholders;
mod transport;

use std::collections::BTreeMap;

use serde::Deserialize;

pub(crate) use feature::{Feature, Unsupported};
pub(crate) use find::{Found, find};
pub(crate) use folder::{brokers_cache, load, names, toml_files};
pub(crate) use placeholders::Values;
pub(crate) use transport::Transport;

/// One broker as `perf/brokers/NAME.toml` describes it.
///
/// Commands, files and variables may contain `{program}` (the program that was found), `{port}` (where
/// MQTT is served), `{port2}` to `{port5}` (further free ports), `{data}` (a folder of its own, with a
/// certificate `server.pem` and its key `server.key` if `start.transports` names TLS),
/// `{brokers}` (where `perf/brokers/install` puts things) and `{release}` (where this repository's
/// optimised programs are built).
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Adapter {
    /// The command line name, taken from the file name.
    #[serde(skip)]
    pub(crate) name: String,
    /// The product name.
    pub(crate) title: String,
    /// The product's home page.
    pub(crate) home: Option<String>,
    /// The version that this adapter was tested with, if any.
    pub(crate) tried_with: Option<String>,
    /// Notes on the configuration, shown in reports.
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    pub(crate) find: FindSettings,
    pub(crate) version: VersionSettings,
    pub(crate) start: StartSettings,
    /// Files made in `{data}` before the start, by name.
    #[serde(default)]
    pub(crate) files: BTreeMap<String, String>,
    /// Missing features. All others are assumed to be supported.
    #[serde(default)]
    pub(crate) unsupported: Vec<Unsupported>,
}

/// How to locate the executable.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FindSettings {
    /// Paths, or names to search in `PATH`; the first match is used.
    pub(crate) programs: Vec<String>,
    /// Other files that must exist.
    #[serde(default)]
    pub(crate) files: Vec<String>,
    /// A one-sentence installation hint.
    pub(crate) install: String,
}

/// How to query the version.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionSettings {
    pub(crate) command: Vec<String>,
    /// A regular expression whose first group is the version, in what the command prints.
    pub(crate) pattern: String,
}

/// How to start and stop the broker.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StartSettings {
    /// The command, which must stay in the foreground.
    pub(crate) command: Vec<String>,
    /// Additional environment variables.
    #[serde(default)]
    pub(crate) environment: BTreeMap<String, String>,
    /// Where MQTT 5.0 is served, if not at `{port}`: `{port2}` to `{port4}`.
    pub(crate) mqtt5_port: Option<String>,
    /// The ports of the `quic`, `ssl`, `ws` and `wss` listeners, if any: `{port2}` to `{port5}`.
    #[serde(default)]
    pub(crate) transports: BTreeMap<Transport, String>,
    /// The signal for a graceful shutdown.
    #[serde(default)]
    pub(crate) stop: StopSignal,
    /// Startup timeout in seconds, until the first CONNACK.
    #[serde(default = "ready_default_s")]
    pub(crate) ready_s: u64,
    /// Text that the broker prints when it has started, if it accepts clients before that.
    pub(crate) ready_log: Option<String>,
    /// The broker's maximum connect rate, which caps scenarios that hold idle connections.
    pub(crate) connects_per_s: Option<u32>,
    /// The user name and password of the readiness probe, if a command has turned authentication on.
    #[serde(skip)]
    pub(crate) login: Option<(String, String)>,
}

/// A signal that asks a program to end.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum StopSignal {
    Int,
    #[default]
    Term,
}

fn ready_default_s() -> u64 {
    20
}

impl Adapter {
    /// Adds or replaces a file in the data directory.
    pub(crate) fn set_file(&mut self, name: &str, contents: impl Into<String>) {
        self.files.insert(name.to_owned(), contents.into());
    }

    /// Sets an environment variable of the broker.
    pub(crate) fn set_variable(&mut self, name: &str, value: impl Into<String>) {
        self.start.environment.insert(name.to_owned(), value.into());
    }

    /// Makes Skein's allocator release freed pages at once, so that they neither count as resident
    /// nor hide new allocations.
    pub(crate) fn without_purge_delay(mut self) -> Self {
        self.set_variable("MIMALLOC_PURGE_DELAY", "0");
        self
    }

    /// The reason why this version lacks one of `needs`, if it does.
    pub(crate) fn unsupported_reason(&self, version: &str, needs: &[Feature]) -> Option<&str> {
        let lacks = |unsupported: &&Unsupported| {
            needs.contains(&unsupported.feature) && unsupported.applies_to(version)
        };
        let unsupported = self.unsupported.iter().find(lacks)?;
        Some(&unsupported.reason)
    }

    /// The reason why the transport is unavailable, if it is.
    pub(crate) fn missing_listener(&self, transport: Option<Transport>) -> Option<String> {
        let transport = transport.filter(|wanted| !self.start.transports.contains_key(wanted))?;
        Some(format!("no {transport:?} listener is set up").to_lowercase())
    }

    /// Every string that may contain placeholders, with its key.
    fn templates(&self) -> Vec<(String, &str)> {
        let mut templates = Vec::new();
        let lists = [
            ("find.programs", &self.find.programs),
            ("find.files", &self.find.files),
            ("version.command", &self.version.command),
            ("start.command", &self.start.command),
        ];
        for (place, list) in lists {
            templates.extend(list.iter().map(|text| (place.to_owned(), text.as_str())));
        }
        let maps = [
            ("start.environment", &self.start.environment),
            ("files", &self.files),
        ];
        for (place, map) in maps {
            for (name, text) in map {
                templates.push((format!("{place}.{name}"), text.as_str()));
            }
        }
        templates
    }
}

#[cfg(test)]
mod tests;
