//! Connections to Redis: a single server, a master behind Sentinel, or a cluster.

mod cluster;
mod link;
mod sentinel;

use core::time::Duration;
use std::sync::Arc;

use broker_values::{Address, SettingError};
use redis::cluster::ClusterClient;
use redis::{Value, cmd};

use self::link::Handshake;
pub use self::link::{Link, message};
use self::sentinel::Sentinels;
use crate::{Login, Trust};

/// A Redis deployment.
#[derive(Clone, Debug)]
pub struct RedisServers {
    /// Hosts and ports: of the only server, of the sentinels, or of some nodes of the cluster.
    pub addresses: Vec<Address>,
    /// The kind of deployment.
    pub topology: RedisTopology,
    /// Credentials for the servers that hold the data.
    pub login: Login,
    /// Database number.
    pub database: i64,
    /// TLS settings for all servers, sentinels included; `None`: no TLS.
    pub trust: Option<Trust>,
}

/// How a Redis deployment is organised.
#[derive(Clone, Debug)]
pub enum RedisTopology {
    /// One server.
    Single,
    /// A master whose address sentinels know.
    Sentinel {
        /// The name under which they monitor it.
        master: String,
        /// Credentials for the sentinels.
        login: Login,
    },
    /// Redis Cluster.
    Cluster,
}

/// The timing of server discovery.
#[derive(Clone, Copy, Debug)]
pub struct Discovery {
    /// Time limit for one sentinel or cluster node, after which the next is tried.
    pub node_timeout: Duration,
    /// Interval at which each connection polls Sentinel for a failover.
    pub poll_interval: Duration,
}

/// Opens connections to one deployment.
pub struct Dialer {
    target: Target,
    handshake: Handshake,
}

enum Target {
    Single(Address),
    Sentinel(Sentinels),
    Cluster(Box<ClusterClient>),
}

impl Dialer {
    /// Prepares the settings, without connecting.
    ///
    /// # Errors
    ///
    /// The topology does not support the addresses or the TLS settings.
    pub fn new(servers: &RedisServers, discovery: Discovery) -> Result<Self, SettingError> {
        let tls = servers
            .trust
            .as_ref()
            .map(|it| Arc::new(it.client_config()));
        let handshake = |login: &Login, database| Handshake {
            tls: tls.clone(),
            login: login.clone(),
            database,
        };
        let target = match (&servers.topology, servers.addresses.as_slice()) {
            (RedisTopology::Single, [address]) => Target::Single(address.clone()),
            (RedisTopology::Single, _) => {
                return Err(SettingError::new(
                    "parameters.server",
                    "expected one address",
                ));
            }
            (RedisTopology::Sentinel { master, login }, addresses) => Target::Sentinel(Sentinels {
                addresses: addresses.to_vec(),
                handshake: handshake(login, 0),
                master_name: master.clone(),
                discovery,
            }),
            (RedisTopology::Cluster, _) => {
                Target::Cluster(Box::new(cluster::client(servers, discovery.node_timeout)?))
            }
        };
        Ok(Self {
            target,
            handshake: handshake(&servers.login, servers.database),
        })
    }

    /// Connects and logs in.
    ///
    /// # Errors
    ///
    /// No suitable server is reachable, or it refuses the login.
    pub async fn open(&self) -> Result<Link, String> {
        match &self.target {
            Target::Single(address) => self.handshake.connect(address).await,
            Target::Sentinel(sentinels) => self.open_master(sentinels.clone()).await,
            Target::Cluster(cluster) => {
                let connection = cluster.get_async_connection().await;
                connection.map(Link::Cluster).map_err(|it| message(&it))
            }
        }
    }

    async fn open_master(&self, sentinels: Sentinels) -> Result<Link, String> {
        let (master, sentinel) = sentinels.master().await?;
        let mut link = self.handshake.connect(&master).await?;
        check_role(&link).await?;
        if let Link::Server { demoted, tasks, .. } = &mut link {
            let demoted = Arc::clone(demoted);
            tasks.spawn(async move {
                sentinels.failover(&master, sentinel).await;
                _ = demoted.set("Sentinel names another master".to_owned());
            });
        }
        Ok(link)
    }
}

/// Fails if the server is a replica: Sentinel's answer may be out of date.
async fn check_role(link: &Link) -> Result<(), String> {
    match link.query::<Vec<Value>>(&cmd("ROLE")).await.as_deref() {
        Ok([Value::BulkString(role), ..]) if role == b"master" => Ok(()),
        Ok(_) => Err("Sentinel names a READONLY replica as the master".to_owned()),
        // The command may be forbidden or disabled.
        Err(error) if matches!(error.code(), Some("NOPERM" | "ERR")) => Ok(()),
        Err(error) => Err(message(error)),
    }
}
