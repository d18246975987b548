//! An item of `exhook.servers`.

use core::time::Duration;

use broker_values::{Interval, Tls, parse, redacted_json};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::FailedAction;

/// The settings of an ExHook server.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServerSettings {
    /// Its name.
    pub name: String,
    /// Whether it is called.
    pub enable: bool,
    /// `http://host:port` or `https://host:port`.
    pub url: String,
    /// The time limit of one call.
    pub request_timeout: Interval,
    /// How the failure of a hook with a result is handled. `deny` also holds until the server has registered its hooks.
    pub failed_action: FailedAction,
    /// TLS settings, for an `https` URL.
    pub ssl: Tls,
    /// Accepted and ignored.
    pub socket_options: Map<String, Value>,
    /// The longest pause between attempts to load a server that has not been loaded yet.
    pub auto_reconnect: Reconnect,
    /// How many events are sent at once. Those of one client are sent in order.
    pub pool_size: u8,
}

/// An interval, or `false`.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct Reconnect(pub Option<Duration>);

impl TryFrom<Value> for Reconnect {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        if value == false || value == "false" {
            return Ok(Self(None));
        }
        Interval::try_from(value).map(|interval| Self(Some(interval.0)))
    }
}

impl From<Reconnect> for Value {
    fn from(Reconnect(pause): Reconnect) -> Self {
        pause.map_or(Self::Bool(false), |it| String::from(Interval(it)).into())
    }
}

impl Default for ServerSettings {
    fn default() -> Self {
        Self {
            name: String::new(),
            enable: true,
            url: String::new(),
            request_timeout: Interval::seconds(5),
            failed_action: FailedAction::Deny,
            ssl: Tls::default(),
            socket_options: Map::new(),
            auto_reconnect: Reconnect(Some(Duration::from_mins(1))),
            pool_size: 8,
        }
    }
}

impl ServerSettings {
    pub(super) fn parse(document: &Value) -> Result<Self, String> {
        let settings: Self = parse(document).map_err(|error| error.to_string())?;
        broker_config::check_document_name(&settings.name)
            .map_err(|reason| format!("name: {reason}"))?;
        let times = Duration::from_millis(1)..=Duration::from_mins(5);
        if !times.contains(&settings.request_timeout.0) {
            return Err("request_timeout: expected 1ms to 5m".to_owned());
        }
        if settings.pool_size == 0 {
            return Err("pool_size: expected 1 to 255".to_owned());
        }
        Ok(settings)
    }

    /// The settings for the API: with defaults, and without secrets.
    #[must_use]
    pub fn shown(&self) -> Value {
        redacted_json(self)
    }
}
