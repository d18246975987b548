//! Redis: a single server, a master behind Sentinel, or a cluster.

mod command;
mod stream;

use core::num::NonZeroU8;
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use broker_net::redis::{Dialer, Discovery, Link, RedisServers, RedisTopology};
use broker_net::{Login, Trust};
pub(crate) use command::RedisAction;
use serde::{Deserialize, Serialize};
pub(crate) use stream::RedisSource;
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::setting::{Secret, Tls, hosts_and_ports};

/// The previous master takes writes for seconds after a planned failover, and then discards them.
/// Frequent polling bounds that loss, and unlike a subscription cannot miss the event.
const DISCOVERY: Discovery = Discovery {
    node_timeout: Duration::from_secs(2),
    poll_interval: Duration::from_millis(250),
};

/// A Redis deployment.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RedisSettings {
    parameters: Deployment,
    #[serde(default)]
    ssl: Tls,
}

/// Addresses and credentials.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Deployment {
    #[serde(default)]
    redis_type: Topology,
    /// Server address, `host` or `host:port`. Required for `single`.
    server: Option<String>,
    /// Comma-separated addresses of sentinels or cluster nodes. Required unless `single`.
    servers: Option<String>,
    /// Name of the master. Required for `sentinel`.
    sentinel: Option<String>,
    /// User name for the sentinels.
    sentinel_username: Option<String>,
    /// Password for the sentinels.
    sentinel_password: Option<Secret>,
    /// Database number.
    #[serde(default)]
    database: u16,
    /// User name.
    username: Option<String>,
    /// Password.
    password: Option<Secret>,
    /// Concurrent batches of each action, unless it sets `inflight_window`.
    #[serde(default = "crate::sql::default_pool_size")]
    #[schema(value_type = u8, minimum = 1)]
    pool_size: NonZeroU8,
}

/// Deployment type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Topology {
    #[default]
    Single,
    Sentinel,
    Cluster,
}

impl Deployment {
    fn to_servers(&self, ssl: &Tls) -> Result<RedisServers, Error> {
        let missing = |key| Error::new(key, "required for this `redis_type`");
        let topology = match self.redis_type {
            Topology::Single => RedisTopology::Single,
            Topology::Sentinel => RedisTopology::Sentinel {
                master: self
                    .sentinel
                    .clone()
                    .ok_or_else(|| missing("parameters.sentinel"))?,
                login: Login::new(
                    self.sentinel_username.as_deref(),
                    self.sentinel_password.as_ref(),
                ),
            },
            Topology::Cluster if self.database != 0 => {
                return Err(Error::new("parameters.database", "must be 0 in a cluster"));
            }
            Topology::Cluster => RedisTopology::Cluster,
        };
        let (key, list, port) = match self.redis_type {
            Topology::Single => ("parameters.server", &self.server, 6379),
            Topology::Sentinel => ("parameters.servers", &self.servers, 26_379),
            Topology::Cluster => ("parameters.servers", &self.servers, 6379),
        };
        let list = list.as_ref().ok_or_else(|| missing(key))?;
        Ok(RedisServers {
            addresses: hosts_and_ports(list, port).map_err(|error| Error::new(key, error))?,
            topology,
            login: Login::new(self.username.as_deref(), self.password.as_ref()),
            database: self.database.into(),
            trust: Trust::if_enabled(ssl)?,
        })
    }
}

impl Settings for RedisSettings {
    const EXAMPLE: &'static str = r#"{"parameters": {"server": "127.0.0.1:6379"}}"#;
}

/// The connector.
pub(crate) struct Redis {
    dialer: Arc<Dialer>,
    inflight: usize,
    is_cluster: bool,
}

/// The connections of a connector: at most one for each concurrent request, and one for health checks.
///
/// A request owns its connection, because Redis discards the commands that wait only when that closes.
pub(crate) struct Links {
    dialer: Arc<Dialer>,
    health: Link,
    idle: Mutex<Vec<Link>>,
}

impl Links {
    /// An idle connection to the master, or else a new one.
    async fn take(&self) -> Result<Link, String> {
        self.idle().retain(|link| link.check_master().is_ok());
        let idle = self.idle().pop();
        match idle {
            Some(link) => Ok(link),
            None => self.dialer.open().await,
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Link>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Connector for Redis {
    type Settings = RedisSettings;
    type Connection = Links;

    fn new(settings: RedisSettings) -> Result<Self, Error> {
        let servers = settings.parameters.to_servers(&settings.ssl)?;
        Ok(Self {
            inflight: settings.parameters.pool_size.get().into(),
            is_cluster: settings.parameters.redis_type == Topology::Cluster,
            dialer: Arc::new(Dialer::new(&servers, DISCOVERY)?),
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Links, String> {
        Ok(Links {
            dialer: Arc::clone(&self.dialer),
            health: self.dialer.open().await?,
            idle: Mutex::default(),
        })
    }

    async fn check(&self, links: &Links) -> Result<(), String> {
        links.health.check().await
    }
}
