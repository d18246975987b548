//! What is measured: a broker, or the relay.

use anyhow::Result;

use super::comparison::TargetDescription;
use super::scenario::Scenario;
use crate::adapter::{Adapter, Found};
use crate::interrupt::Interrupt;
use crate::process::Running;

/// The name of the relay among the brokers.
pub(crate) const RELAY: &str = "relay";

/// Something that can be started and put under load.
pub(crate) enum Target {
    /// This program's own relay of bytes.
    Relay,
    /// A broker, and where it is if it is installed.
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

    /// Whether it speaks no MQTT.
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

    /// Why it cannot do what the scenario needs; `None` if it can.
    pub(crate) fn refusal(&self, scenario: &Scenario) -> Option<String> {
        match self {
            Self::Broker(adapter, Some(found)) => {
                let refusal = adapter.refusal(&found.version, &scenario.needs);
                let refusal = refusal.map(str::to_owned);
                refusal.or_else(|| adapter.missing_listener(scenario.transport))
            }
            Self::Relay | Self::Broker(..) => None,
        }
    }

    /// The connect rate limit for scenarios that hold connections, if any.
    pub(crate) fn connects_per_s(&self) -> Option<u32> {
        match self {
            Self::Relay => None,
            Self::Broker(adapter, _) => adapter.start.connects_per_s,
        }
    }

    /// Starts it.
    ///
    /// # Errors
    ///
    /// If it is not installed, fails to start or is interrupted.
    pub(crate) fn start(&self, interrupt: &Interrupt) -> Result<Running> {
        match self {
            Self::Relay => Running::relay(interrupt),
            Self::Broker(adapter, Some(found)) => Running::broker(adapter, found, interrupt),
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
                    "moves the same bytes between the same sockets, without MQTT".to_owned(),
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
    let sentence = "nobody has tried this adapter; check its configuration before you believe it";
    adapter.tried_with.is_none().then(|| sentence.to_owned())
}
