//! Groups of settings at routes of their own. A `PUT` changes what it names, and answers with what is in force.

use std::collections::BTreeMap;

use axum::Json;
use broker_config::{Effective, json_of};
use serde_json::{Map, Value, json};

use super::section::tree;
use super::{ConfigValue, set, visible};
use crate::request::{Body, Problem};
use crate::routes::context::Context;

/// The keys that a route shows and changes.
pub(crate) struct Group {
    /// The prefix of the keys, including its final dot.
    prefix: &'static str,
    /// Empty: all keys below the prefix.
    only: &'static [&'static str],
}

/// A list that a route shows and replaces as a whole.
struct List {
    prefix: &'static str,
    name: &'static [&'static str; 1],
}

const AUTHORIZATION: Group = Group {
    prefix: "authorization.",
    only: &[
        "cache",
        "deny_action",
        "filter_subscriptions",
        "include_mountpoint",
        "no_match",
    ],
};
const AUTO_SUBSCRIBE: List = List {
    prefix: "auto_subscribe.",
    name: &["topics"],
};
const REWRITE: List = List {
    prefix: "",
    name: &["rewrite"],
};
const DELAYED: Group = Group::all("delayed.");
const GLOBAL_ZONE: Group = Group {
    prefix: "",
    only: &["flapping_detect", "mqtt"],
};
const OPENTELEMETRY: Group = Group::all("opentelemetry.");
const PROMETHEUS: Group = Group::all("prometheus.");
const RETAINER: Group = Group::all("retainer.");
const STATSD: Group = Group::all("statsd.");
pub(crate) const STREAMS: Group = Group {
    prefix: "streams.",
    only: &["max_stream_count"],
};
pub(crate) const QUEUES: Group = Group {
    prefix: "mq.",
    only: &["max_queue_count"],
};

impl Group {
    const fn all(prefix: &'static str) -> Self {
        Self { prefix, only: &[] }
    }

    fn contains(&self, key: &str) -> bool {
        let first = key.split(['.', '[']).next().unwrap_or_default();
        self.only.is_empty() || self.only.contains(&first)
    }

    pub(crate) fn read(&self, context: &Context) -> Json<Value> {
        let typed = |effective: &Effective| {
            let key = effective
                .path
                .strip_prefix(self.prefix)
                .filter(|key| self.contains(key))?;
            let shown = visible(context, effective);
            Some(ConfigValue {
                key: format!(".{key}"),
                value: json_of(&shown.text).unwrap_or_else(|_| shown.text.as_str().into()),
                ..ConfigValue::from(&shown)
            })
        };
        let all = tree("", context.broker.config().iter().filter_map(typed));
        Json(all.unwrap_or_else(|| Map::new().into()))
    }

    pub(crate) async fn write(
        &self,
        context: &Context,
        body: BTreeMap<String, Value>,
    ) -> Result<Json<Value>, Problem> {
        if let Some(key) = body.keys().find(|key| !self.contains(key)) {
            return Err(Problem::bad_request(format!(
                "`{key}` must be one of {}",
                self.only.join(", ")
            )));
        }
        let config = context.broker.config();
        let mut leaves = BTreeMap::new();
        let mut stack: Vec<_> = body
            .into_iter()
            .map(|(key, value)| (format!("{}{key}", self.prefix), value))
            .collect();
        while let Some((key, value)) = stack.pop() {
            match value {
                // Key by key, so that earlier changes in the same section stay.
                Value::Object(fields) if !config.iter().any(|it| it.path == key) => {
                    stack.extend(
                        fields
                            .into_iter()
                            .map(|(name, value)| (format!("{key}.{name}"), value)),
                    );
                }
                Value::Null => _ = leaves.insert(key, None),
                Value::Array(_)
                | Value::Bool(_)
                | Value::Number(_)
                | Value::Object(_)
                | Value::String(_) => _ = leaves.insert(key, Some(value.to_string())),
            }
        }
        if !leaves.is_empty() {
            set(context, leaves).await?;
        }
        Ok(self.read(context))
    }
}

impl List {
    fn read(&self, context: &Context) -> Json<Vec<Value>> {
        let group = Group {
            prefix: self.prefix,
            only: self.name,
        };
        let Json(all) = group.read(context);
        Json(all[self.name[0]].as_array().cloned().unwrap_or_default())
    }

    async fn write(
        &self,
        context: &Context,
        items: &[BTreeMap<String, Value>],
    ) -> Result<Json<Vec<Value>>, Problem> {
        let key = format!("{}{}", self.prefix, self.name[0]);
        set(
            context,
            BTreeMap::from([(key, Some(json!(items).to_string()))]),
        )
        .await?;
        Ok(self.read(context))
    }
}

declare!(show_authorization_settings: access = Viewer, scope = AccessControl, cluster = Local);
/// Show `no_match`, `deny_action` and `cache` of the ACL
#[utoipa::path(get, path = "/authorization/settings", tag = "Access", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_authorization_settings(context: Context) -> Json<Value> {
    AUTHORIZATION.read(&context)
}

declare!(change_authorization_settings: access = Administrator, scope = AccessControl, cluster = Local);
/// Change `no_match`, `deny_action` and `cache` of the ACL
#[utoipa::path(put, path = "/authorization/settings", tag = "Access", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_authorization_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    AUTHORIZATION.write(&context, values).await
}

declare!(show_retainer_settings: access = Viewer, scope = Connections, cluster = Local);
/// Show the settings of retained messages
#[utoipa::path(get, path = "/mqtt/retainer", tag = "Configuration", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_retainer_settings(context: Context) -> Json<Value> {
    RETAINER.read(&context)
}

declare!(change_retainer_settings: access = Administrator, scope = Connections, cluster = Local);
/// Change the settings of retained messages
#[utoipa::path(put, path = "/mqtt/retainer", tag = "Configuration", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_retainer_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    RETAINER.write(&context, values).await
}

declare!(show_global_zone: access = Viewer, scope = System, cluster = Local);
/// Show `mqtt` and `flapping_detect`, the settings for clients outside of zones
#[utoipa::path(get, path = "/configs/global_zone", tag = "Configuration", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_global_zone(context: Context) -> Json<Value> {
    GLOBAL_ZONE.read(&context)
}

declare!(change_global_zone: access = Administrator, scope = System, cluster = Local);
/// Change `mqtt` and `flapping_detect`, the settings for clients outside of zones
#[utoipa::path(put, path = "/configs/global_zone", tag = "Configuration", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_global_zone(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    GLOBAL_ZONE.write(&context, values).await
}

declare!(show_prometheus_settings: access = Viewer, scope = Monitoring, cluster = Local);
/// Show the Prometheus settings
#[utoipa::path(get, path = "/prometheus", tag = "Figures", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_prometheus_settings(context: Context) -> Json<Value> {
    PROMETHEUS.read(&context)
}

declare!(change_prometheus_settings: access = Administrator, scope = Monitoring, cluster = Local);
/// Change the Prometheus settings
#[utoipa::path(put, path = "/prometheus", tag = "Figures", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_prometheus_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    PROMETHEUS.write(&context, values).await
}

declare!(show_statsd_settings: access = Viewer, scope = System, cluster = Local);
/// Show the `StatsD` settings
#[utoipa::path(get, path = "/statsd", tag = "Figures", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_statsd_settings(context: Context) -> Json<Value> {
    STATSD.read(&context)
}

declare!(change_statsd_settings: access = Administrator, scope = System, cluster = Local);
/// Change the `StatsD` settings
#[utoipa::path(put, path = "/statsd", tag = "Figures", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_statsd_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    STATSD.write(&context, values).await
}

declare!(show_opentelemetry_settings: access = Viewer, scope = System, cluster = Local);
/// Show the `OpenTelemetry` settings
#[utoipa::path(get, path = "/opentelemetry", tag = "Figures", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_opentelemetry_settings(context: Context) -> Json<Value> {
    OPENTELEMETRY.read(&context)
}

declare!(change_opentelemetry_settings: access = Administrator, scope = System, cluster = Local);
/// Change the `OpenTelemetry` settings
#[utoipa::path(put, path = "/opentelemetry", tag = "Figures", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_opentelemetry_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    OPENTELEMETRY.write(&context, values).await
}

declare!(show_delayed_settings: access = Viewer, scope = Connections, cluster = Local);
/// Show the settings of delayed messages
#[utoipa::path(get, path = "/mqtt/delayed", tag = "Configuration", responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn show_delayed_settings(context: Context) -> Json<Value> {
    let Json(mut settings) = DELAYED.read(&context);
    // Scripts for EMQX expect a number, and 0 means the same.
    if settings["max_delayed_messages"] == "infinity" {
        settings["max_delayed_messages"] = 0.into();
    }
    Json(settings)
}

declare!(change_delayed_settings: access = Administrator, scope = Connections, cluster = Local);
/// Change the settings of delayed messages
#[utoipa::path(put, path = "/mqtt/delayed", tag = "Configuration", request_body = BTreeMap<String, Value>, responses((status = 200, body = BTreeMap<String, Value>)))]
pub(crate) async fn change_delayed_settings(
    context: Context,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<Value>, Problem> {
    _ = DELAYED.write(&context, values).await?;
    Ok(show_delayed_settings(context).await)
}

declare!(list_rewrite_rules: access = Viewer, scope = System, cluster = Local);
/// List the topic rewrite rules
#[utoipa::path(get, path = "/mqtt/topic_rewrite", tag = "Configuration", responses((status = 200, body = [Object])))]
pub(crate) async fn list_rewrite_rules(context: Context) -> Json<Vec<Value>> {
    REWRITE.read(&context)
}

declare!(replace_rewrite_rules: access = Administrator, scope = System, cluster = Local);
/// Replace the topic rewrite rules
#[utoipa::path(put, path = "/mqtt/topic_rewrite", tag = "Configuration", request_body = [Object], responses((status = 200, body = [Object])))]
pub(crate) async fn replace_rewrite_rules(
    context: Context,
    Body(items): Body<Vec<BTreeMap<String, Value>>>,
) -> Result<Json<Vec<Value>>, Problem> {
    REWRITE.write(&context, &items).await
}

declare!(list_auto_subscriptions: access = Viewer, scope = System, cluster = Local);
/// List the automatic subscriptions
#[utoipa::path(get, path = "/mqtt/auto_subscribe", tag = "Configuration", responses((status = 200, body = [Object])))]
pub(crate) async fn list_auto_subscriptions(context: Context) -> Json<Vec<Value>> {
    AUTO_SUBSCRIBE.read(&context)
}

declare!(replace_auto_subscriptions: access = Administrator, scope = System, cluster = Local);
/// Replace the automatic subscriptions
#[utoipa::path(put, path = "/mqtt/auto_subscribe", tag = "Configuration", request_body = [Object], responses((status = 200, body = [Object])))]
pub(crate) async fn replace_auto_subscriptions(
    context: Context,
    Body(items): Body<Vec<BTreeMap<String, Value>>>,
) -> Result<Json<Vec<Value>>, Problem> {
    AUTO_SUBSCRIBE.write(&context, &items).await
}
