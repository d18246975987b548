//! Fallback actions: where the entries go that an action cannot deliver.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shard_rules::{Republish, RepublishSettings};
use utoipa::ToSchema;

use crate::Error;
use crate::setting::Templated;

/// One fallback action.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FallbackSettings {
    /// `reference` to another action, or `republish`.
    kind: FallbackKind,
    /// The type of the other action.
    #[serde(rename = "type")]
    action_type: Option<String>,
    /// The name of the other action.
    name: Option<String>,
    /// The message to republish.
    args: Option<Arguments>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum FallbackKind {
    Reference,
    Republish,
}

/// The arguments of a republish, as in a rule.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Arguments {
    /// Topic.
    topic: Templated,
    /// QoS. Default: `${qos}`, or 1 if the rule does not select it.
    qos: Option<Templated>,
    /// RETAIN flag. Default: `${retain}`.
    retain: Option<Templated>,
    /// Payload. Default: `${payload}`. Empty: the whole output as JSON.
    payload: Option<Templated>,
    /// User properties. Default: `${user_properties}`.
    user_properties: Option<Templated>,
    /// Other MQTT 5.0 properties, such as `Content-Type`.
    #[serde(default)]
    mqtt_properties: BTreeMap<String, Templated>,
    /// Accepted for compatibility; it has no effect.
    direct_dispatch: Option<bool>,
}

/// A compiled fallback action.
#[derive(Debug)]
pub(crate) enum Fallback {
    /// Another action, as `type:name`.
    Reference(String),
    Republish(Box<Republish>),
}

impl FallbackSettings {
    pub(super) fn compile(&self) -> Result<Fallback, Error> {
        match (self.kind, &self.action_type, &self.name, &self.args) {
            (FallbackKind::Reference, Some(kind), Some(name), None) => {
                Ok(Fallback::Reference(format!("{kind}:{name}")))
            }
            (FallbackKind::Republish, None, None, Some(args)) => {
                let defaults = RepublishSettings::default();
                let or = |given: &Option<Templated>, default: &str| {
                    let given = given.as_ref();
                    given.map_or_else(|| default.to_owned(), Templated::source)
                };
                let settings = RepublishSettings {
                    topic: &args.topic.source(),
                    qos: &or(&args.qos, defaults.qos),
                    retain: &or(&args.retain, defaults.retain),
                    payload: &or(&args.payload, defaults.payload),
                    user_properties: &or(&args.user_properties, defaults.user_properties),
                    mqtt_properties: &[],
                };
                let compiled = republish(settings, &args.mqtt_properties);
                let compiled = compiled.map_err(|error| error.below("args"))?;
                Ok(Fallback::Republish(Box::new(compiled)))
            }
            (FallbackKind::Reference, ..) => Err(Error::new("", "expected `type` and `name` only")),
            (FallbackKind::Republish, ..) => Err(Error::new("", "expected `args` only")),
        }
    }
}

/// Compiles `settings` with `properties` as its `mqtt_properties`.
pub(crate) fn republish(
    settings: RepublishSettings<'_>,
    properties: &BTreeMap<String, Templated>,
) -> Result<Republish, Error> {
    let sources: Vec<_> = properties.values().map(Templated::source).collect();
    let pairs = properties.keys().zip(&sources);
    let pairs: Vec<_> = pairs
        .map(|(name, it)| (name.as_str(), it.as_str()))
        .collect();
    let settings = RepublishSettings {
        mqtt_properties: &pairs,
        ..settings
    };
    Republish::compile(&settings).map_err(|error| Error::new(error.setting, error.message))
}
