//! The validated settings of all connectors, actions and sources.

mod document;
mod fallback;
mod files;
mod options;
#[cfg(test)]
mod tests;

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use document::schemas;
pub(crate) use document::{ActionPlan, ConnectorPlan, Header, SourcePlan};
pub(crate) use fallback::{Fallback, republish};
pub use options::BufferFull;
pub(crate) use options::{Dispatch, HealthOptions};
use serde_json::Value;

use crate::Error;
use crate::kind::AnyAction;
use crate::limits::BRIDGES_MAX;

/// Connector, action or source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A connection with its health.
    Connector,
    /// Writes through a connector.
    Action,
    /// Reads through a connector.
    Source,
}

impl Role {
    /// All three.
    pub const ALL: [Self; 3] = [Self::Connector, Self::Action, Self::Source];

    /// Its name in messages and alarms.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Connector => "connector",
            Self::Action => "action",
            Self::Source => "source",
        }
    }

    /// Its section in the configuration, and its path in the API.
    #[must_use]
    pub const fn section(self) -> &'static str {
        match self {
            Self::Connector => "connectors",
            Self::Action => "actions",
            Self::Source => "sources",
        }
    }

    /// The configuration key of `id`, which is `type:name`.
    #[must_use]
    pub fn key(self, id: &str) -> String {
        format!("{}.{}", self.section(), id.replacen(':', ".", 1))
    }
}

/// What the broker enforces when it appends to the buffer of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BufferPolicy {
    /// Whether the action takes new entries.
    pub enable: bool,
    /// `max_buffer_bytes`.
    pub max_bytes: u64,
    /// `buffer_full`.
    pub when_full: BufferFull,
    /// `request_ttl`.
    pub request_ttl: Option<Duration>,
    /// `max_dead_letter_bytes`.
    pub max_dead_letter_bytes: u64,
    /// `dead_letter_ttl`.
    pub dead_letter_ttl: Option<Duration>,
}

/// All connectors, actions and sources, validated, by `type:name`.
#[derive(Clone, Default)]
pub struct Plan {
    pub(crate) connectors: BTreeMap<String, Arc<ConnectorPlan>>,
    pub(crate) actions: BTreeMap<String, Arc<ActionPlan>>,
    pub(crate) sources: BTreeMap<String, Arc<SourcePlan>>,
}

/// Validated settings that [`Bridges::probe`](crate::Bridges::probe) can test.
pub struct Probe {
    pub(crate) connector: Arc<ConnectorPlan>,
    pub(crate) action: Option<Arc<dyn AnyAction>>,
}

impl Plan {
    /// Validates the settings, which are keyed by `type:name`. It reads files, but no network.
    ///
    /// # Errors
    ///
    /// The first invalid setting, with its whole key.
    pub fn compile(
        connectors: &BTreeMap<String, Value>,
        actions: &BTreeMap<String, Value>,
        sources: &BTreeMap<String, Value>,
    ) -> Result<Self, Error> {
        let connectors = compile_all(Role::Connector, connectors, ConnectorPlan::compile)?;
        let plan = Self {
            actions: compile_all(Role::Action, actions, |id, settings| {
                ActionPlan::compile(id, settings, &connectors)
            })?,
            sources: compile_all(Role::Source, sources, |id, settings| {
                SourcePlan::compile(id, settings, &connectors)
            })?,
            connectors,
        };
        for id in plan.actions.keys() {
            plan.check_fallbacks(id).map_err(|message| {
                Error::new("fallback_actions", message).below(&Role::Action.key(id))
            })?;
        }
        Ok(plan)
    }

    /// Each action with the policy of its buffer.
    pub fn actions(&self) -> impl Iterator<Item = (&str, BufferPolicy)> {
        self.actions.iter().map(|(id, action)| {
            let policy = BufferPolicy {
                enable: action.header.enable,
                max_bytes: action.options.max_buffer_bytes.0,
                when_full: action.options.buffer_full,
                request_ttl: action.options.request_ttl.0,
                max_dead_letter_bytes: action.options.max_dead_letter_bytes.0,
                dead_letter_ttl: action.options.dead_letter_ttl.0,
            };
            (id.as_str(), policy)
        })
    }

    /// The name and the topic filter of each MQTT source.
    #[must_use]
    pub fn mqtt_filters(&self) -> Vec<(String, String)> {
        let filters = self.sources.iter().filter_map(|(id, source)| {
            let filter = source.header.shown["parameters"]["topic"].as_str()?;
            Some((id.strip_prefix("mqtt:")?.to_owned(), filter.to_owned()))
        });
        filters.collect()
    }

    /// The settings of `id` as they were given, with their secrets.
    #[must_use]
    pub fn written(&self, role: Role, id: &str) -> Option<&Value> {
        let header = match role {
            Role::Connector => &self.connectors.get(id)?.header,
            Role::Action => &self.actions.get(id)?.header,
            Role::Source => &self.sources.get(id)?.header,
        };
        Some(&header.written)
    }

    /// The actions and sources that use the connector `id`, or the actions that fall back to the
    /// action `id`.
    #[must_use]
    pub fn dependants(&self, role: Role, id: &str) -> Vec<(Role, &str)> {
        let actions = self.actions.iter().filter(|(_, action)| match role {
            Role::Connector => action.connector.header.id == id,
            Role::Action => references(action).any(|other| other == id),
            Role::Source => false,
        });
        let sources = self.sources.iter();
        let sources =
            sources.filter(|it| role == Role::Connector && it.1.connector.header.id == id);
        let actions = actions.map(|(id, _)| (Role::Action, id.as_str()));
        let sources = sources.map(|(id, _)| (Role::Source, id.as_str()));
        actions.chain(sources).collect()
    }

    /// Validates settings for a probe. An action or a source uses a connector of this plan.
    ///
    /// # Errors
    ///
    /// The first invalid setting.
    pub fn probe(&self, role: Role, id: &str, settings: &Value) -> Result<Probe, Error> {
        let all = &self.connectors;
        let parts = match role {
            Role::Connector => ConnectorPlan::compile(id, settings).map(|it| (Arc::new(it), None)),
            Role::Action => {
                ActionPlan::compile(id, settings, all).map(|it| (it.connector, Some(it.action)))
            }
            Role::Source => SourcePlan::compile(id, settings, all).map(|it| (it.connector, None)),
        };
        let (connector, action) = parts.map_err(|error| error.below(&role.key(id)))?;
        Ok(Probe { connector, action })
    }

    /// Checks that the fallback actions of `id` exist and do not lead back to it.
    fn check_fallbacks(&self, id: &str) -> Result<(), String> {
        let (mut seen, mut next) = (BTreeSet::new(), vec![id]);
        while let Some(current) = next.pop() {
            let Some(action) = self.actions.get(current) else {
                return Err(format!("there is no action `{current}`"));
            };
            for other in references(action) {
                if other == id {
                    return Err(format!(
                        "`{current}` falls back to `{id}`, which is a cycle"
                    ));
                }
                next.extend(seen.insert(other).then_some(other));
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan")
            .field("connectors", &self.connectors.keys())
            .field("actions", &self.actions.keys())
            .field("sources", &self.sources.keys())
            .finish()
    }
}

fn references(action: &ActionPlan) -> impl Iterator<Item = &str> {
    action.fallbacks.iter().filter_map(|it| match it {
        Fallback::Reference(id) => Some(id.as_str()),
        Fallback::Republish(_) => None,
    })
}

fn compile_all<T>(
    role: Role,
    all: &BTreeMap<String, Value>,
    compile: impl Fn(&str, &Value) -> Result<T, Error>,
) -> Result<BTreeMap<String, Arc<T>>, Error> {
    if all.len() > BRIDGES_MAX {
        let message = format!("at most {BRIDGES_MAX} are allowed");
        return Err(Error::new(role.section(), message));
    }
    let one = |(id, settings): (&String, &Value)| {
        let compiled = compile(id, settings).map_err(|error| error.below(&role.key(id)))?;
        Ok((id.clone(), Arc::new(compiled)))
    };
    all.iter().map(one).collect()
}
