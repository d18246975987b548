//! Kafka, through librdkafka.

mod client;
mod consumer;
mod layout;
mod outbox;
mod producer;
mod queue;
mod record;

use broker_net::Trust;
use core::time::Duration;

use async_trait::async_trait;
use client::{Producer, Producers};
pub(crate) use consumer::KafkaSource;
pub(crate) use producer::KafkaAction;
use rdkafka::ClientConfig;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::setting::{Interval, Secret, Tls, Verify, authority, hosts_and_ports};

/// The brokers' limit for the name of a topic.
const TOPIC_BYTES_MAX: usize = 249;

/// A Kafka cluster.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KafkaSettings {
    /// Comma-separated addresses of brokers, each `host` or `host:port`.
    bootstrap_hosts: String,
    #[serde(default, deserialize_with = "authentication")]
    authentication: Option<Sasl>,
    /// Time-out for a connection, with TLS and SASL.
    #[serde(default = "default_timeout")]
    connect_timeout: Interval,
    /// Time-out for a metadata request, which is the health check.
    #[serde(default = "default_timeout")]
    metadata_request_timeout: Interval,
    /// The topic whose metadata the health check requests. It need not exist.
    #[serde(default = "default_health_check_topic")]
    health_check_topic: String,
    /// Let actions ask the brokers to create missing topics.
    #[serde(default)]
    allow_auto_topic_creation: bool,
    #[serde(default)]
    ssl: Tls,
}

/// SASL authentication.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Sasl {
    mechanism: Mechanism,
    /// User name.
    username: String,
    /// Password.
    password: Secret,
}

/// SASL mechanism.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
enum Mechanism {
    #[serde(rename = "plain")]
    Plain,
    #[serde(rename = "scram_sha_256")]
    ScramSha256,
    #[serde(rename = "scram_sha_512")]
    ScramSha512,
}

/// EMQX writes `none` for no authentication.
fn authentication<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Sasl>, D::Error> {
    let value = serde_json::Value::deserialize(from)?;
    if value == "none" {
        return Ok(None);
    }
    crate::setting::parse(&value).map_err(serde::de::Error::custom)
}

const fn default_timeout() -> Interval {
    Interval::seconds(5)
}

fn default_health_check_topic() -> String {
    "skein-health-check".to_owned()
}

impl Settings for KafkaSettings {
    const IGNORED: &'static [&'static str] = &["min_metadata_refresh_interval", "socket_opts"];
    const EXAMPLE: &'static str = r#"{"bootstrap_hosts": "127.0.0.1:9092"}"#;
}

/// The connector of producers and consumers.
pub(crate) struct Kafka {
    config: ClientConfig,
    trust: Option<Trust>,
    metadata_timeout: Duration,
    health_check_topic: String,
    creates_topics: bool,
}

/// Its clients.
pub(crate) struct Session {
    /// Only requests metadata.
    probe: Producer,
    producers: Producers,
}

#[async_trait]
impl Connector for Kafka {
    type Settings = KafkaSettings;
    type Connection = Session;

    fn new(settings: KafkaSettings) -> Result<Self, Error> {
        // librdkafka would let OpenSSL free its state at exit, while client threads still use it.
        openssl::init();
        let hosts = hosts_and_ports(&settings.bootstrap_hosts, 9092)
            .map_err(|error| Error::new("bootstrap_hosts", error))?;
        let hosts: Vec<_> = hosts.iter().map(|it| authority(&it.0, it.1)).collect();
        check_topic(&settings.health_check_topic)
            .map_err(|error| Error::new("health_check_topic", error))?;
        let protocol = match (settings.authentication.is_some(), settings.ssl.enable) {
            (false, false) => "plaintext",
            (false, true) => "ssl",
            (true, false) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };
        let connect_ms = settings.connect_timeout.0.as_millis().clamp(1000, 600_000);
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", hosts.join(","))
            .set("client.id", "skein")
            .set("security.protocol", protocol)
            .set("socket.connection.setup.timeout.ms", connect_ms.to_string())
            .set("socket.keepalive.enable", "true")
            .set("reconnect.backoff.max.ms", "2000")
            .set("enable.metrics.push", "false")
            .set("allow.auto.create.topics", "false");
        if let Some(sasl) = &settings.authentication {
            let mechanism = match sasl.mechanism {
                Mechanism::Plain => "PLAIN",
                Mechanism::ScramSha256 => "SCRAM-SHA-256",
                Mechanism::ScramSha512 => "SCRAM-SHA-512",
            };
            config
                .set("sasl.mechanism", mechanism)
                .set("sasl.username", &sasl.username)
                .set("sasl.password", sasl.password.expose());
        }
        let trust = Trust::if_enabled(&settings.ssl)?;
        if let Some(trust) = &trust {
            configure_tls(&settings.ssl, trust, &mut config)?;
        }
        Ok(Self {
            config,
            trust,
            metadata_timeout: settings
                .metadata_request_timeout
                .0
                .min(Duration::from_mins(1)),
            health_check_topic: settings.health_check_topic,
            creates_topics: settings.allow_auto_topic_creation,
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Session, String> {
        self.trust.iter().try_for_each(Trust::check_not_emptied)?;
        Ok(Session {
            probe: Producer::new(self.config.clone()).await?,
            producers: Producers::default(),
        })
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        let topic = &self.health_check_topic;
        let state = session.probe.fetch_layout(topic, self.metadata_timeout);
        state.await.map(drop)
    }
}

fn configure_tls(ssl: &Tls, trust: &Trust, config: &mut ClientConfig) -> Result<(), Error> {
    if ssl.server_name().is_some() {
        let why = "not supported: each Kafka broker is verified by its own name";
        return Err(Error::new("ssl.server_name_indication", why));
    }
    if ssl.verify == Verify::None {
        config
            .set("enable.ssl.certificate.verification", "false")
            .set("ssl.endpoint.identification.algorithm", "none");
    }
    // OpenSSL's own default is a path of the distribution that built it. librdkafka refuses an empty bundle.
    let authorities = trust.pem();
    if !authorities.is_empty() {
        config.set("ssl.ca.pem", authorities);
    }
    for (key, pem) in [
        ("ssl.certificate.pem", &ssl.certfile),
        ("ssl.key.pem", &ssl.keyfile),
    ] {
        if let Some(pem) = pem {
            config.set(key, pem.text());
        }
    }
    Ok(())
}

fn check_topic(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if matches!(name, "" | "." | "..")
        || name.len() > TOPIC_BYTES_MAX
        || !name.bytes().all(is_allowed)
    {
        return Err("a Kafka topic has 1 to 249 letters, digits, `.`, `_` and `-`");
    }
    Ok(())
}

/// A mock cluster of one broker, with the topic `t`.
#[cfg(test)]
fn mock_cluster(
    partitions: i32,
) -> rdkafka::mocking::MockCluster<'static, rdkafka::producer::DefaultProducerContext> {
    // The mock uses OpenSSL before `Kafka::new` does, and only the first use can disable the exit handler.
    openssl::init();
    let cluster = rdkafka::mocking::MockCluster::new(1).unwrap();
    cluster.create_topic("t", partitions, 1).unwrap();
    cluster
}
