//! Key metadata, from which the reference page is generated.

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applies {
    /// When the broker starts.
    AtStart,
    /// When the broker starts, and again at a SIGHUP.
    AtReload,
    /// Immediately, when it is changed through the API.
    AtRunTime,
}

/// A declared key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// Dotted path; `<name>` stands for a name that the operator chooses, `[]` for an item of a list.
    pub path: String,
    /// A description of the type, with its unit.
    pub kind: String,
    /// The default value.
    pub default: String,
    /// The allowed range, if any.
    pub range: Option<String>,
    /// When a change takes effect.
    pub applies: Applies,
    /// The description.
    pub about: String,
}

/// A field of a section as declared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Declaration {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) default: &'static str,
    pub(crate) range: Option<&'static str>,
    pub(crate) applies: Applies,
}

/// Whether a change of this key takes effect without a restart.
#[must_use]
pub fn is_reloadable(path: &str) -> bool {
    let sections = [
        "listeners.",
        "gateway.",
        "api.keys.",
        "dashboard.token_",
        "dashboard.unsuccessful_login_",
        "dashboard.users.",
        "opentelemetry.metrics.",
        "prometheus.",
        "statsd.",
        "authentication[",
        "authorization.",
        "banned.",
        "slow_subs.",
        "mqtt.client_attrs_init[",
        "cluster.seeds",
        "cluster.tls.",
        "rule_engine.rules.",
        "rule_engine.ignore_sys_message",
        "schema_registry.",
        "connectors.",
        "actions.",
        "sources.",
        "plugins.",
        "exhook.",
        "streams.",
        "mq.",
    ];
    let keys = [
        "api.key_file",
        "log.level",
        "authentication",
        "authentication_settings.allow_anonymous",
        "mqtt.client_attrs_init",
        "node.weight",
        "opentelemetry.cacertfile",
        "opentelemetry.endpoint",
        "opentelemetry.headers",
        "opentelemetry.trace_topics",
    ];
    sections.iter().any(|section| path.starts_with(section)) || keys.contains(&path)
}
