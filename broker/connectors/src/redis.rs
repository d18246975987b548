//! Redis: a single server, a master behind Sentinel, or a cluster.

mod command;
mod link;
mod sentinel;
mod stream;

use core::num::NonZeroU8;

use async_trait::async_trait;
pub(crate) use command::RedisAction;
use link::{Dialer, Link};
use serde::{Deserialize, Serialize};
pub(crate) use stream::RedisSource;
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::setting::{Secret, Tls};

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

impl Settings for RedisSettings {
    const EXAMPLE: &'static str = r#"{"parameters": {"server": "127.0.0.1:6379"}}"#;
}

/// The connector.
pub(crate) struct Redis {
    dialer: Dialer,
    inflight: usize,
    is_cluster: bool,
}

#[async_trait]
impl Connector for Redis {
    type Settings = RedisSettings;
    type Connection = Link;

    fn new(settings: RedisSettings) -> Result<Self, Error> {
        Ok(Self {
            inflight: settings.parameters.pool_size.get().into(),
            is_cluster: settings.parameters.redis_type == Topology::Cluster,
            dialer: Dialer::new(&settings.parameters, &settings.ssl)?,
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Link, String> {
        self.dialer.open().await
    }

    async fn check(&self, link: &Link) -> Result<(), String> {
        link.check().await
    }
}
