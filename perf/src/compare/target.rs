//! What is measured: a broker, or the relay.

use anyhow::Result;

use super::comparison::TargetDescription;
use super::scenario::Scenario;
use crate::adapter::{Adapter, Found};
use crate::interrupt::Interrupt;
use crate::process::Running;

/// The name of the relay among the brokers.
pub(crate) const RELAY: &str = "relay";

/// A system under test.
pub(crate) enum Target {
    /// The bare relay.
    Relay,
    /// A broker, and its installation if there is one.
    Broker(Box<Adapter>, Option<Found>),
}

impl Target {
    /// Its name on the command line.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Relay => RELAY,
            Self::Broker(adapter, _) => &adapter.name,
        }
    }

    /// Whether clients skip the MQTT handshake.
    pub(crate) fn is_raw(&self) -> bool {
        matches!(self, Self::Relay)
    }

    /// The reason why the target is unavailable, if it is.
    pub(crate) fn absence(&self) -> Option<String> {
        match self {
            Self::Broker(adapter, None) => Some(format!("not installed; {}", adapter.find.install)),
            Self::Relay | Self::Broker(..) => None,
        }
    }

    /// Why the target cannot run the scenario, if it cannot.
    pub(crate) fn unsupported_reason(&self, scenario: &Scenario) -> Option<String> {
        let Self::Broker(adapter, found) = self else {
            return scenario.relay.unsupported.clone();
        };
        match adapter.unsupported_reason(&found.as_ref()?.version, &scenario.needs) {
            Some(reason) => Some(reason.to_owned()),
            None => adapter.missing_listener(scenario.transport),
        }
    }

    /// The connect rate limit for scenarios that hold connections, if any.
    pub(crate) fn connects_per_s(&self) -> Option<u32> {
        match self {
            Self::Relay => None,
            Self::Broker(adapter, _) => adapter.start.connects_per_s,
        }
    }

    /// Starts a fresh instance for the scenario.
    pub(crate) fn start(&self, scenario: &Scenario, interrupt: &Interrupt) -> Result<Running> {
        match self {
            Self::Relay => Running::relay(&[], interrupt),
            Self::Broker(adapter, Some(found)) if scenario.counts.is_some() => Running::broker(
                &adapter.clone().without_purge_delay(),
                &found.program,
                interrupt,
            ),
            Self::Broker(adapter, Some(found)) => {
                Running::broker(adapter, &found.program, interrupt)
            }
            Self::Broker(adapter, None) => anyhow::bail!("{} is not installed", adapter.title),
        }
    }

    /// Describes the target for the report.
    pub(crate) fn describe(&self) -> TargetDescription {
        match self {
            Self::Relay => TargetDescription {
                name: RELAY.to_owned(),
                title: "bare relay".to_owned(),
                version: Some(env!("CARGO_PKG_VERSION").to_owned()),
                notes: vec![
                    "forwards the same bytes between the same sockets, without MQTT".to_owned(),
                ],
                command: vec!["perf".to_owned(), "relay".to_owned()],
                ..TargetDescription::default()
            },
            Self::Broker(adapter, found) => TargetDescription {
                name: adapter.name.clone(),
                title: adapter.title.clone(),
                home: adapter.home.clone(),
                version: found.as_ref().map(|found| found.version.clone()),
                program: found
                    .as_ref()
                    .map(|found| found.program.display().to_string()),
                absent: self.absence(),
                untried: untried(adapter),
                notes: adapter.notes.clone(),
                command: adapter.start.command.clone(),
                environment: adapter.start.environment.clone(),
                files: adapter.files.clone(),
            },
        }
    }
}

/// A warning if the adapter is untested.
fn untried(adapter: &Adapter) -> Option<String> {
    let sentence = "this adapter is untested; verify its configuration";
    adapter.tried_with.is_none().then(|| sentence.to_owned())
}
