//! Compiles the settings of one connector, action or source.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::fallback::Fallback;
use super::files::{FileHashes, hash_files};
use super::options::{DeliveryOptions, Fallbacks, General, HealthOptions, IGNORED};
use crate::Error;
use crate::contract::Batching;
use crate::kind::{AnyAction, AnyConnector, AnySource, Build, Kind, Part};
use crate::kinds::{KINDS, feature_of};
use crate::limits::{FALLBACKS_MAX, NAME_BYTES_MAX};
use crate::setting::{json_schema, parse, redacted_json};

const OPTIONS: &str = "resource_opts";

pub(super) type Connectors = BTreeMap<String, Arc<ConnectorPlan>>;

/// What every connector, action and source has.
#[derive(Debug)]
pub(crate) struct Header {
    /// `type:name`.
    pub(crate) id: String,
    pub(crate) enable: bool,
    pub(crate) health: HealthOptions,
    /// The settings as given, to detect a change.
    pub(crate) written: Value,
    pub(crate) files: FileHashes,
    /// The settings with defaults and without secrets.
    pub(crate) shown: Value,
}

impl Header {
    pub(crate) fn name(&self) -> &str {
        self.id.split_once(':').map_or("", |(_, name)| name)
    }
}

pub(crate) struct ConnectorPlan {
    pub(crate) header: Header,
    pub(crate) connector: Arc<dyn AnyConnector>,
}

pub(crate) struct ActionPlan {
    pub(crate) header: Header,
    pub(crate) connector: Arc<ConnectorPlan>,
    pub(crate) action: Arc<dyn AnyAction>,
    pub(crate) options: DeliveryOptions,
    pub(crate) batching: Batching,
    pub(crate) fallbacks: Vec<Fallback>,
}

pub(crate) struct SourcePlan {
    pub(crate) header: Header,
    pub(crate) connector: Arc<ConnectorPlan>,
    pub(crate) source: Arc<dyn AnySource>,
}

impl ConnectorPlan {
    pub(super) fn compile(id: &str, written: &Value) -> Result<Self, Error> {
        let mut document = Document::open(id, written)?;
        let own = Value::Object(core::mem::take(&mut document.rest));
        let (connector, own) = (document.kind.connector.build)(&own)?;
        merge(&mut document.header.shown, own);
        Ok(Self {
            header: document.close()?,
            connector,
        })
    }
}

impl ActionPlan {
    pub(super) fn compile(id: &str, written: &Value, all: &Connectors) -> Result<Self, Error> {
        let mut document = Document::open(id, written)?;
        let kind = document.kind;
        let (connector, action) = document.build(kind.action.as_ref(), "action", all)?;
        let options = core::mem::take(&mut document.options).into();
        let options: DeliveryOptions = parse(&options).map_err(|error| error.below(OPTIONS))?;
        merge(&mut document.header.shown[OPTIONS], redacted_json(&options));
        let batching = options.batching(action.defaults());
        let listed: Fallbacks = document.take(&["fallback_actions"])?;
        if listed.fallback_actions.len() > FALLBACKS_MAX {
            let message = format!("at most {FALLBACKS_MAX} are allowed");
            return Err(Error::new("fallback_actions", message));
        }
        let fallbacks = listed.fallback_actions.iter().enumerate().map(|(at, it)| {
            let key = format!("fallback_actions[{at}]");
            it.compile().map_err(|error| error.below(&key))
        });
        Ok(Self {
            fallbacks: fallbacks.collect::<Result<_, _>>()?,
            batching: batching.map_err(|error| error.below(OPTIONS))?,
            header: document.close()?,
            connector,
            action,
            options,
        })
    }
}

impl SourcePlan {
    pub(super) fn compile(id: &str, written: &Value, all: &Connectors) -> Result<Self, Error> {
        let mut document = Document::open(id, written)?;
        let kind = document.kind;
        let (connector, source) = document.build(kind.source.as_ref(), "source", all)?;
        Ok(Self {
            header: document.close()?,
            connector,
            source,
        })
    }
}

/// Settings from which keys are taken until none is left.
struct Document {
    kind: &'static Kind,
    header: Header,
    rest: Map<String, Value>,
    /// What is left of `resource_opts`.
    options: Map<String, Value>,
}

impl Document {
    fn open(id: &str, written: &Value) -> Result<Self, Error> {
        let kind = kind_of(id)?;
        let mut rest: Map<String, Value> = parse(written)?;
        let options = rest.remove(OPTIONS).unwrap_or_else(|| json!({}));
        let mut options: Map<String, Value> = parse(&options).map_err(|it| it.below(OPTIONS))?;
        options.retain(|key, _| !IGNORED.contains(&key.as_str()));
        let health = parse(&extract(&mut options, &HealthOptions::KEYS));
        let health = health.and_then(HealthOptions::check);
        let health = health.map_err(|error| error.below(OPTIONS))?;
        let general: General = parse(&extract(&mut rest, &General::KEYS))?;
        let mut header = Header {
            id: id.to_owned(),
            enable: general.enable,
            health,
            written: written.clone(),
            files: hash_files(&rest),
            shown: redacted_json(&general),
        };
        header.shown[OPTIONS] = redacted_json(&health);
        Ok(Self {
            kind,
            header,
            rest,
            options,
        })
    }

    fn take<T: DeserializeOwned + Serialize>(&mut self, keys: &[&str]) -> Result<T, Error> {
        let settings = parse(&extract(&mut self.rest, keys))?;
        merge(&mut self.header.shown, redacted_json(&settings));
        Ok(settings)
    }

    /// Takes `connector` and `parameters`.
    fn build<T: ?Sized>(
        &mut self,
        part: Option<&Part<Build<T>>>,
        role: &str,
        connectors: &Connectors,
    ) -> Result<(Arc<ConnectorPlan>, Arc<T>), Error> {
        let kind = self.kind.name;
        let part = part.ok_or_else(|| Error::new("", format!("type `{kind}` has no {role}")))?;
        let name = self.rest.remove("connector");
        let name = name.ok_or_else(|| Error::new("connector", "is required"))?;
        let name: String = parse(&name).map_err(|error| error.below("connector"))?;
        let id = format!("{kind}:{name}");
        let missing = || Error::new("connector", format!("there is no connector `{id}`"));
        let connector = connectors.get(&id).ok_or_else(missing)?;
        let parameters = self.rest.remove("parameters").unwrap_or_else(|| json!({}));
        let built = (part.build)(self.header.name(), &parameters, &*connector.connector);
        let (built, parameters) = built.map_err(|error| error.below("parameters"))?;
        let own = json!({"connector": name, "parameters": parameters});
        merge(&mut self.header.shown, own);
        Ok((Arc::clone(connector), built))
    }

    fn close(self) -> Result<Header, Error> {
        let option = self.options.keys().map(|key| format!("{OPTIONS}.{key}"));
        match self.rest.keys().cloned().chain(option).next() {
            Some(key) => Err(Error::new(key, "unknown key")),
            None => Ok(self.header),
        }
    }
}

fn kind_of(id: &str) -> Result<&'static Kind, Error> {
    let (kind, name) = id.split_once(':').unwrap_or((id, ""));
    let allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(allowed) {
        let message = format!("a name has 1 to {NAME_BYTES_MAX} letters, digits, `_` and `-`");
        return Err(Error::new("", message));
    }
    KINDS.iter().find(|it| it.name == kind).ok_or_else(|| {
        if let Some(feature) = feature_of(kind) {
            let message = format!("type `{kind}` needs a build with the Cargo feature `{feature}`");
            return Error::new("", message);
        }
        let known: Vec<_> = KINDS.iter().map(|it| it.name).collect();
        let known = known.join(", ");
        Error::new(
            "",
            format!("unknown type `{kind}`; expected one of: {known}"),
        )
    })
}

fn extract(from: &mut Map<String, Value>, keys: &[&str]) -> Value {
    let members = keys.iter().filter_map(|&key| from.remove_entry(key));
    Value::Object(members.collect())
}

/// Adds the members of the object `more` to the object `to`.
fn merge(to: &mut Value, more: Value) {
    if let (Value::Object(to), Value::Object(more)) = (to, more) {
        to.extend(more);
    }
}

/// For each type: its name and title, and the JSON Schemas of its connector, action and source.
#[must_use]
pub fn schemas() -> Vec<Value> {
    let extend = |schema: &mut Value, mut more: Value| {
        merge(&mut schema["properties"], more["properties"].take());
    };
    let general = |mut schema: Value| {
        extend(&mut schema, json_schema::<General>());
        schema["properties"][OPTIONS] = json_schema::<HealthOptions>();
        schema
    };
    let with_connector = |parameters: fn() -> Value| {
        general(json!({
            "type": "object",
            "required": ["connector"],
            "properties": {
                "connector": {"type": "string", "description": "Name of a connector of this type."},
                "parameters": parameters(),
            },
        }))
    };
    let describe = |kind: &Kind| {
        let action = kind.action.as_ref().map(|part| {
            let mut schema = with_connector(part.schema);
            extend(&mut schema, json_schema::<Fallbacks>());
            let options = &mut schema["properties"][OPTIONS];
            extend(options, json_schema::<DeliveryOptions>());
            options["description"] = "Buffering, batching, retry and health check options.".into();
            schema
        });
        json!({
            "type": kind.name,
            "title": kind.title,
            "connector": general((kind.connector.schema)()),
            "action": action,
            "source": kind.source.as_ref().map(|part| with_connector(part.schema)),
        })
    };
    KINDS.iter().map(describe).collect()
}
