//! The address of a webhook, and one request to it. No error of this module contains the URL.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::OnceLock;

use broker_config::value::{Secret, WebhookPreset};
use broker_config::{AlarmsConfig, REDACTED, WebhookConfig, check_document_name};
use broker_net::Trust;
use broker_net::http::{client_builder, exchange_with_retry_after};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url};

use super::preset::{self, Verdict};
use crate::clock::wall_time;
use crate::monitoring::alarms::Alarm;

/// Configured webhooks. Full: the configuration is refused.
const WEBHOOKS_MAX: usize = 16;

/// The time limit of one request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// An error with the reply that it quotes. Full: it is cut.
const ERROR_BYTES_MAX: usize = 300;

/// A word of a URL with this length may be its token. Shorter ones, such as `send`, also occur in useful errors.
const TOKEN_BYTES_MIN: usize = 8;

/// Validated webhooks, with the secrets of their files.
#[derive(Debug)]
pub struct WebhookTargets(pub(super) BTreeMap<String, Target>);

pub(super) struct Target {
    pub(super) config: WebhookConfig,
    /// The URL and the signing secret. Only a disabled webhook may have an error here, such as a missing file.
    secrets: Result<(Url, Secret), String>,
    client: Client,
}

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) message: String,
    /// The least pause before a retry; `None` if a retry would fail too.
    pub(super) retry_after: Option<Duration>,
}

impl WebhookTargets {
    /// Validates `alarms.webhooks`. It reads all files that delivery needs.
    ///
    /// # Errors
    ///
    /// The first invalid setting, with its key.
    pub fn read(config: &AlarmsConfig) -> Result<Self, String> {
        if config.webhooks.len() > WEBHOOKS_MAX {
            return Err(format!(
                "`alarms.webhooks` has more than {WEBHOOKS_MAX} entries"
            ));
        }
        let read = |(name, config): (&String, &WebhookConfig)| {
            check_document_name(name).map_err(|why| format!("`alarms.webhooks`: {why}"))?;
            let target = Target::read(config)
                .map_err(|(key, why)| format!("`alarms.webhooks.{name}.{key}`: {why}"))?;
            Ok((name.clone(), target))
        };
        config
            .webhooks
            .iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl Target {
    fn read(config: &WebhookConfig) -> Result<Self, (&'static str, String)> {
        let secrets = match Self::read_secrets(config) {
            Err(error) if config.enable => return Err(error),
            secrets => secrets.map_err(|(key, why)| format!("`{key}`: {why}")),
        };
        Ok(Self {
            config: config.clone(),
            secrets,
            client: client().map_err(|why| ("url", why))?,
        })
    }

    fn read_secrets(config: &WebhookConfig) -> Result<(Url, Secret), (&'static str, String)> {
        let url = config.url.resolve().map_err(|why| ("url", why))?;
        let url = Url::parse(url.expose())
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| ("url", "must be a complete HTTP or HTTPS URL".to_owned()))?;
        let signing_secret = config
            .signing_secret
            .resolve()
            .map_err(|why| ("signing_secret", why))?;
        let is_signed = matches!(
            config.preset,
            WebhookPreset::Dingtalk | WebhookPreset::Feishu
        );
        if !is_signed && !signing_secret.expose().is_empty() {
            let why = "only the presets `dingtalk` and `feishu` sign their requests";
            return Err(("signing_secret", why.to_owned()));
        }
        Ok((url, signing_secret))
    }

    /// Sends one message about `alarms`. Without any, it is the test message.
    pub(super) async fn send(&self, node: &str, alarms: &[Alarm]) -> Result<(), Failure> {
        let allowed = broker_net::check_outbound().map_err(str::to_owned);
        let secrets = allowed.and_then(|()| self.secrets.clone());
        let (mut url, secret) = secrets.map_err(|message| Failure {
            message,
            retry_after: None,
        })?;
        let (preset, secret) = (self.config.preset, secret.expose());
        let mut body = preset::body(preset, node, alarms);
        if !secret.is_empty() {
            preset::sign(preset, secret, wall_time(), &mut url, &mut body);
        }
        let request = self
            .client
            .post(url.clone())
            .header(CONTENT_TYPE, "application/json; charset=utf-8");
        let (verdict, message, wait) =
            match exchange_with_retry_after(request.body(body.to_string())).await {
                Ok((status, reply, wait)) => {
                    let verdict = preset::verdict(preset, status.as_u16(), &reply);
                    let reply = if reply.is_empty() {
                        "empty reply"
                    } else {
                        &reply
                    };
                    (verdict, format!("HTTP {}: {reply}", status.as_u16()), wait)
                }
                Err(error) => (Verdict::Retry, error, None),
            };
        if verdict == Verdict::Accepted {
            return Ok(());
        }
        Err(Failure {
            message: preset::plain(&without_url(message, &url), ERROR_BYTES_MAX),
            retry_after: (verdict == Verdict::Retry).then(|| wait.unwrap_or_default()),
        })
    }
}

impl PartialEq for Target {
    fn eq(&self, other: &Self) -> bool {
        self.config == other.config && self.secrets == other.secrets
    }
}

/// Without the secrets.
impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config.fmt(f)
    }
}

/// The client of all webhooks. It is built once, because every change of the configuration validates them.
fn client() -> Result<Client, String> {
    static CLIENT: OnceLock<Result<Client, String>> = OnceLock::new();
    let build = || {
        client_builder(Trust::system_roots().client_config())
            .timeout(TIMEOUT)
            .user_agent("Skein")
            // Alarms are rare, and an idle connection may be dead by the next one.
            .pool_max_idle_per_host(0)
            .build()
            .map_err(|error| error.to_string())
    };
    CLIENT.get_or_init(build).clone()
}

/// Masks what an error page quotes of the URL: whole parts, and long words in case it has escaped the rest.
fn without_url(message: String, url: &Url) -> String {
    let whole = [url.query().unwrap_or_default(), url.path()];
    let segments = url
        .as_str()
        .split(['/', '?', '&', '='])
        .filter(|it| it.contains(char::is_numeric));
    let words = url.as_str().split(|it: char| !it.is_ascii_alphanumeric());
    let tokens = segments
        .chain(words)
        .filter(|it| it.len() >= TOKEN_BYTES_MIN);
    let parts = whole.into_iter().filter(|it| it.len() > 1).chain(tokens);
    parts.fold(message, |message, part| message.replace(part, REDACTED))
}
