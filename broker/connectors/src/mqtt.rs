//! The MQTT connector: a client of a remote broker, over TCP, TLS, WebSocket or QUIC.

mod duty;
mod identity;
mod inbox;
mod link;
mod pool;
mod publisher;
mod quic_timers;
mod requests;
mod session;
mod stall;
mod subscriber;
mod transport;

use core::hash::{BuildHasher as _, Hasher as _};
use core::num::{NonZeroU16, NonZeroU32};
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::hash::RandomState;
use std::sync::Arc;

use async_trait::async_trait;
use identity::{NodeIds, WillSettings, check_id, check_ids};
use link::{Link, OpenError};
use pool::Pool;
pub(crate) use publisher::Publisher;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use session::{Session, Sharing};
pub(crate) use subscriber::Subscriber;
use tokio::sync::watch;
use transport::Transport;
use utoipa::ToSchema;
use wire_mqtt::{Connect, Version};

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::limits::{INFLIGHT_MAX, MQTT_PACKET_BYTES_MAX};
use crate::placement::stable_hash;
use crate::setting::{Interval, Secret, Tls};

/// The longest client ID of MQTT 3.1.
const V31_CLIENT_ID_BYTES: usize = 23;

/// A remote MQTT broker.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MqttSettings {
    /// `host:port`, or a URL with the scheme `mqtt`, `mqtts`, `ws`, `wss` or `quic`.
    server: String,
    /// Protocol version: `v3` is MQTT 3.1, `v4` is 3.1.1, and `v5` is 5.0. Default: 5.0, or 3.1.1 if the broker lacks it.
    #[serde(skip_serializing_if = "Option::is_none")]
    proto_ver: Option<Protocol>,
    /// User name.
    username: Option<String>,
    /// Password.
    password: Option<Secret>,
    /// The exact client ID. Actions and sources then share one connection. Not for a cluster.
    clientid: Option<String>,
    /// Exact client IDs for each node of a cluster. Sources use the first connection.
    #[serde(default)]
    static_clientids: Vec<NodeIds>,
    /// The start of generated client IDs. Default: `skein`.
    clientid_prefix: Option<String>,
    will: Option<WillSettings>,
    /// Start sources with a clean session. By default, the remote broker queues during an outage.
    #[serde(skip_serializing_if = "Option::is_none")]
    clean_start: Option<bool>,
    /// How long an MQTT 5.0 broker keeps a source's session, unless `clean_start` is set.
    #[serde(default = "seconds::<604_800>")]
    session_expiry_interval: Interval,
    /// Keep alive interval.
    #[serde(default = "seconds::<60>")]
    keepalive: Interval,
    /// Time limit for opening a connection.
    #[serde(default = "seconds::<10>")]
    connect_timeout: Interval,
    /// Maximum number of connections that actions publish on, unless the client IDs are exact.
    #[serde(default = "count::<8>")]
    pool_size: u16,
    /// Maximum number of unacknowledged messages that each connection sends.
    #[serde(default = "count::<32>")]
    max_inflight: u16,
    /// Connect as a bridge (MQTT 3.1 and 3.1.1), so that the broker keeps the RETAIN flag.
    #[serde(default)]
    bridge_mode: bool,
    /// TLS settings. The schemes `mqtts`, `wss` and `quic` imply `enable`.
    #[serde(default)]
    ssl: Tls,
    /// ALPN protocols to offer, such as `x-amzn-mqtt-ca`. Default: `mqtt` with QUIC, otherwise none.
    #[serde(default)]
    alpn_protocols: Vec<String>,
    #[serde(default, rename = "retry_interval", skip_serializing)]
    _retry_interval: Value,
}

const fn yes() -> bool {
    true
}

const fn seconds<const N: u64>() -> Interval {
    Interval::seconds(N)
}

const fn count<const N: u16>() -> u16 {
    N
}

impl Settings for MqttSettings {
    const EXAMPLE: &'static str = r#"{"server": "127.0.0.1:1883"}"#;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Protocol {
    V3,
    V4,
    V5,
}

#[derive(Clone)]
pub(crate) struct Mqtt {
    settings: Arc<MqttSettings>,
    credentials: watch::Sender<Arc<Credentials>>,
    /// Whether the broker has accepted MQTT 5.0. A later failure is then an outage, and no reason to fall back.
    speaks_v5: Arc<AtomicBool>,
}

/// The settings that may come from files. Each new connection takes the latest.
struct Credentials {
    password: Option<Secret>,
    transport: Transport,
}

impl Credentials {
    fn add_to<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        let password = self.password.as_ref().map(|it| it.expose().as_bytes());
        Connect {
            password: password.filter(|it| !it.is_empty()),
            ..*connect
        }
    }
}

#[async_trait]
impl Connector for Mqtt {
    type Settings = MqttSettings;
    type Connection = Pool;

    fn new(mut settings: MqttSettings) -> Result<Self, Error> {
        let require =
            |holds: bool, key, message| holds.then_some(()).ok_or(Error::new(key, message));
        let pool_size = usize::from(settings.pool_size);
        require(
            (1..=INFLIGHT_MAX).contains(&pool_size),
            "pool_size",
            "must be from 1 to 1024",
        )?;
        require(
            settings.max_inflight > 0,
            "max_inflight",
            "must be at least 1",
        )?;
        let keepalive = settings.keepalive.0.as_secs();
        require(
            (1..=65_535).contains(&keepalive),
            "keepalive",
            "must be from 1s to 65535s",
        )?;
        settings.clientid.take_if(|id| id.is_empty());
        if let Some(id) = &settings.clientid {
            let is_alone = settings.static_clientids.is_empty();
            require(
                is_alone,
                "clientid",
                "cannot be combined with `static_clientids`",
            )?;
            check_id(id).map_err(|why| Error::new("clientid", why))?;
        }
        check_ids(&settings.static_clientids).map_err(|why| Error::new("static_clientids", why))?;
        settings.will.as_ref().map(WillSettings::will).transpose()?;
        let transport = Transport::new(
            &settings.server,
            &settings.ssl,
            &settings.alpn_protocols,
            settings.keepalive.0,
        )?;
        let password = settings.password.take();
        let credentials = Arc::new(Credentials {
            password,
            transport,
        });
        let connector = Self {
            credentials: watch::Sender::new(Arc::clone(&credentials)),
            settings: Arc::new(settings),
            speaks_v5: Arc::default(),
        };
        let client_id = connector.client_id("", None);
        let version = connector.version().unwrap_or(Version::V311);
        let connect = connector.connect_packet(version, &client_id, true);
        let packet = wire_mqtt::Packet::Connect(credentials.add_to(&connect));
        let encoded = packet.encode(version, &mut Vec::new());
        encoded
            .map_err(|error| Error::new("", format!("invalid credentials or prefix: {error}")))?;
        Ok(connector)
    }

    async fn connect(&self, identity: &Identity) -> Result<Pool, String> {
        Pool::open(self, identity).await
    }

    /// Open connections stay: closing one would publish its will, and a clean session would miss messages.
    fn renew(&self, fresh: &Self) -> bool {
        let credentials = Arc::clone(&fresh.credentials.borrow());
        self.credentials.send_replace(credentials);
        true
    }

    /// Each connection watches itself with the keep alive.
    async fn check(&self, pool: &Pool) -> Result<(), String> {
        pool.check()
    }
}

impl Mqtt {
    fn has_exact_ids(&self) -> bool {
        self.settings.clientid.is_some() || !self.settings.static_clientids.is_empty()
    }

    /// Whether the remote broker keeps the sessions of sources.
    fn is_persistent(&self) -> bool {
        self.settings.clean_start != Some(true)
    }

    /// The client IDs of the connections that are always open: at least one.
    fn permanent_ids(&self, identity: &Identity) -> Result<Vec<String>, String> {
        let (settings, node) = (&self.settings, &identity.node);
        if !self.has_exact_ids() {
            return Ok(vec![self.slot_id(&identity.connector, identity, 0)]);
        }
        let own = settings
            .static_clientids
            .iter()
            .filter(|it| it.node == *node);
        let ids: Vec<_> = own
            .flat_map(|it| &it.ids)
            .chain(&settings.clientid)
            .cloned()
            .collect();
        if ids.is_empty() {
            return Err(format!(
                "`static_clientids` has no ID for the node `{node}`"
            ));
        }
        Ok(ids)
    }

    /// Opens a connection of the pool.
    async fn open_session(
        &self,
        client_id: &str,
        sharing: Sharing,
        has_will: bool,
    ) -> Result<Session, String> {
        let will = self.settings.will.as_ref().filter(|_| has_will);
        let mut link = self.open(client_id, !sharing.is_persistent, will).await?;
        if let Some(online) = will.and_then(WillSettings::online) {
            let sent = link.write(|client, now, out| client.publish(&online, now, out));
            sent.map_err(|error| format!("cannot publish `will.online_payload`: {error}"))?;
        }
        Ok(Session::spawn(link, sharing))
    }

    /// Connects. Without `proto_ver`, it prefers MQTT 5.0, in which a broker can refuse a message.
    async fn open(
        &self,
        client_id: &str,
        clean_start: bool,
        will: Option<&WillSettings>,
    ) -> Result<Link, OpenError> {
        let packet = |version| Connect {
            will: will.and_then(|it| it.will().ok()),
            ..self.connect_packet(version, client_id, clean_start)
        };
        if let Some(version) = self.version() {
            return self.open_link(&packet(version)).await;
        }
        let opened = self.open_link(&packet(Version::V5)).await;
        let speaks_v5 = self.speaks_v5.fetch_or(opened.is_ok(), Relaxed);
        if speaks_v5 || !matches!(opened, Err(OpenError::NotUnderstood(_))) {
            return opened;
        }
        self.open_link(&packet(Version::V311)).await
    }

    async fn open_link(&self, connect: &Connect<'_>) -> Result<Link, OpenError> {
        let credentials = Arc::clone(&self.credentials.borrow());
        let connect = credentials.add_to(connect);
        let link = Box::pin(Link::open(
            &credentials.transport,
            &connect,
            self.settings.max_inflight,
        ));
        let limit = self.settings.connect_timeout;
        let opened = tokio::time::timeout(limit.0, link).await;
        let silent = |_| Err(OpenError::Unreachable(format!("no CONNACK within {limit}")));
        opened.unwrap_or_else(silent)
    }

    /// The version that `proto_ver` demands.
    fn version(&self) -> Option<Version> {
        self.settings.proto_ver.map(|protocol| match protocol {
            Protocol::V3 => Version::V31,
            Protocol::V4 => Version::V311,
            Protocol::V5 => Version::V5,
        })
    }

    /// The client ID of a slot of the pool `name`. It is stable, so the broker closes the slot's previous connection, whose
    /// delayed data would otherwise follow newer messages. It is random in a connectivity test, and while the data directory has no ID.
    fn slot_id(&self, name: &str, identity: &Identity, slot: usize) -> String {
        let placement = identity.placement.as_ref();
        let installation = placement.map(|it| it.borrow().history.id.clone());
        let suffix = installation.filter(|it| !it.is_empty()).map(|it| {
            let hash = stable_hash(format!("{it}:{}:{slot}", identity.node).as_bytes());
            format!("{:012x}", hash & (u64::MAX >> 16))
        });
        self.client_id(name, suffix.as_deref())
    }

    /// `prefix:name:suffix`. Without a `suffix` it gets a random one, so that it takes over no other connection.
    fn client_id(&self, name: &str, suffix: Option<&str>) -> String {
        let prefix = self.settings.clientid_prefix.as_deref().unwrap_or("skein");
        let end = suffix.map_or_else(|| format!("{:012x}", random() >> 16), str::to_owned);
        let id = format!("{prefix}:{name}:{end}");
        if self.version() != Some(Version::V31) || id.len() <= V31_CLIENT_ID_BYTES {
            return id;
        }
        let start = &id[..id.floor_char_boundary(V31_CLIENT_ID_BYTES - 16)];
        format!("{start}{:016x}", stable_hash(id.as_bytes()))
    }

    /// The CONNECT without the password, which [`Self::open_link`] adds.
    fn connect_packet<'a>(
        &'a self,
        version: Version,
        client_id: &'a str,
        clean_start: bool,
    ) -> Connect<'a> {
        let settings = &self.settings;
        let mut connect = Connect {
            is_bridge: settings.bridge_mode && version != Version::V5,
            clean_start,
            keep_alive_s: settings
                .keepalive
                .0
                .as_secs()
                .try_into()
                .unwrap_or(u16::MAX),
            username: settings.username.as_deref().filter(|it| !it.is_empty()),
            ..Connect::new(version, client_id)
        };
        if version == Version::V5 {
            let expiry = settings.session_expiry_interval.0.as_secs();
            let expiry = expiry.try_into().unwrap_or(u32::MAX);
            connect.properties.session_expiry_interval_s = (!clean_start).then_some(expiry);
            connect.properties.maximum_packet_size = NonZeroU32::new(MQTT_PACKET_BYTES_MAX);
            connect.properties.receive_maximum = NonZeroU16::new(1024);
        }
        connect
    }
}

fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Placement;
    use crate::harness::connector;

    #[test]
    fn only_a_client_id_with_a_suffix_is_stable() {
        let mqtt: Mqtt = connector(&json!({"server": "h"})).unwrap();
        assert_eq!(mqtt.client_id("in", Some("0a1b")), "skein:in:0a1b");
        assert_ne!(mqtt.client_id("in", None), mqtt.client_id("in", None));
        let old: Mqtt = connector(&json!({"server": "h", "proto_ver": "v3"})).unwrap();
        let id = |name| old.client_id(name, Some("skein@127.0.0.1"));
        assert_eq!((id("one").len(), id("one")), (23, id("one")));
        assert_ne!(id("one"), id("other"));
    }

    #[test]
    fn each_slot_of_each_node_and_installation_has_its_own_stable_client_id() {
        for protocol in ["v3", "v5"] {
            let mqtt: Mqtt = connector(&json!({"server": "h", "proto_ver": protocol})).unwrap();
            let id = |installation: &str, node: &str, name, slot| {
                let mut placement = Placement::default();
                placement.history.id = installation.to_owned();
                let identity = Identity {
                    node: node.to_owned(),
                    placement: Some(watch::channel(placement).1),
                    ..Identity::default()
                };
                mqtt.slot_id(name, &identity, slot)
            };
            let first = id("site", "n", "cloud", 0);
            assert_eq!(first, id("site", "n", "cloud", 0));
            assert_ne!(first, id("other", "n", "cloud", 0));
            assert_ne!(first, id("site", "other", "cloud", 0));
            assert_ne!(first, id("site", "n", "other", 0));
            assert_ne!(first, id("site", "n", "cloud", 1));
            assert_ne!(id("", "n", "cloud", 0), id("", "n", "cloud", 0));
        }
    }

    #[test]
    fn invalid_settings_are_refused() {
        for (settings, expected) in [
            (json!({"server": "http://h"}), "server: "),
            (json!({"server": "mqtt://h/path"}), "server: "),
            (json!({"server": "ws://h/a b"}), "server: "),
            (json!({"server": "h", "keepalive": "0s"}), "keepalive: "),
            (json!({"server": "h", "clientid": "a\0"}), "clientid: "),
            (
                json!({"server": "h", "will": {"topic": "#"}}),
                "will.topic: ",
            ),
            (
                json!({"server": "h", "static_clientids": [{"node": "n", "ids": ["a", "a"]}]}),
                "static_clientids: ",
            ),
            (
                json!({"server": "h", "password": "p"}),
                "invalid credentials",
            ),
        ] {
            let error = connector::<Mqtt>(&settings).err().unwrap().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn a_node_connects_only_with_its_own_static_client_ids() {
        let ids = json!([{"node": "a", "ids": ["1", "2"]}, {"node": "b", "ids": ["3"]}]);
        let mqtt: Mqtt = connector(&json!({"server": "h", "static_clientids": ids})).unwrap();
        let of = |node: &str| {
            mqtt.permanent_ids(&Identity {
                node: node.to_owned(),
                ..Identity::default()
            })
        };
        assert_eq!(of("a").unwrap(), ["1", "2"]);
        assert!(of("c").unwrap_err().contains("no ID for the node `c`"));
    }
}
