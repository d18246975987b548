//! An open connection to Redis.

use std::sync::{Arc, OnceLock};

use broker_values::Address;
use redis::aio::MultiplexedConnection;
use redis::cluster_async::ClusterConnection;
use redis::cluster_routing::{RoutingInfo, SingleNodeRoutingInfo};
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, RedisConnectionInfo, RedisError, RedisResult, cmd,
};
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use crate::{Login, dial};

/// A connection, which concurrent users share.
pub enum Link {
    /// A connection to one server.
    Server {
        /// The driver's connection.
        connection: MultiplexedConnection,
        /// Why the server is no longer the master.
        demoted: Arc<OnceLock<String>>,
        /// The tasks that own the socket and watch Sentinel. They end when they are dropped.
        tasks: JoinSet<()>,
    },
    /// Connections to the nodes of a cluster.
    Cluster(ClusterConnection),
}

impl Link {
    /// Runs a command.
    ///
    /// # Errors
    ///
    /// The connection fails, or the reply is an error.
    pub async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        match self {
            Self::Server { connection, .. } => command.query_async(&mut connection.clone()).await,
            Self::Cluster(connection) => command.query_async(&mut connection.clone()).await,
        }
    }

    /// Records the `reply` that shows the server to be a replica.
    pub fn demote(&self, reply: &str) {
        if let Self::Server { demoted, .. } = self {
            demoted.get_or_init(|| reply.to_owned());
        }
    }

    /// Checks that no failover is known, without a request.
    ///
    /// # Errors
    ///
    /// The server is no longer the master. A new connection may reach the new one.
    pub fn check_master(&self) -> Result<(), String> {
        match self {
            Self::Server { demoted, .. } => demoted.get().cloned().map_or(Ok(()), Err),
            Self::Cluster(_) => Ok(()),
        }
    }

    /// Health check.
    ///
    /// # Errors
    ///
    /// The server is unavailable, or no longer the master.
    pub async fn check(&self) -> Result<(), String> {
        self.check_master()?;
        let pong = match self {
            Self::Server { .. } => self.query::<()>(&cmd("PING")).await,
            // The driver would ask all masters, but the others serve their slots while one is down.
            Self::Cluster(connection) => {
                let any = RoutingInfo::SingleNode(SingleNodeRoutingInfo::Random);
                let mut connection = connection.clone();
                connection.route_command(cmd("PING"), any).await.map(drop)
            }
        };
        match pong {
            Err(error) if error.code() != Some("NOPERM") => Err(message(&error)),
            _ => Ok(()),
        }
    }
}

/// Connects, authenticates and selects the database. The library's own handshake would hide the server's
/// message, and has fewer TLS settings.
#[derive(Clone)]
pub(super) struct Handshake {
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) login: Login,
    pub(super) database: i64,
}

impl Handshake {
    pub(super) async fn connect(&self, (host, port): &Address) -> Result<Link, String> {
        let stream = dial::tcp(host, *port).await?;
        let link = match self.tls.clone() {
            Some(tls) => multiplexed(Box::pin(dial::tls(stream, tls, host)).await?).await,
            None => multiplexed(stream).await,
        };
        let link = link.map_err(|error| message(&error))?;
        self.log_in(&link).await.map_err(|error| message(&error))?;
        Ok(link)
    }

    async fn log_in(&self, link: &Link) -> RedisResult<()> {
        let (name, password) = self.login.parts();
        if name.is_some() || password.is_some() {
            let password = password.unwrap_or_default();
            match link.query::<()>(cmd("AUTH").arg(name).arg(password)).await {
                // Redis has no user names before version 6.
                Err(error) if message(&error).contains("wrong number of arguments") => {
                    link.query::<()>(cmd("AUTH").arg(password)).await?;
                }
                result => result?,
            }
        }
        if self.database != 0 {
            link.query::<()>(cmd("SELECT").arg(self.database)).await?;
        }
        Ok(())
    }
}

async fn multiplexed(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> RedisResult<Link> {
    let info = RedisConnectionInfo::default().set_skip_set_lib_name();
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let opened = Box::pin(MultiplexedConnection::new_with_config(
        &info, stream, config,
    ));
    let (connection, socket) = opened.await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(socket);
    Ok(Link::Server {
        connection,
        demoted: Arc::default(),
        tasks,
    })
}

/// The text of an error: the server's error reply, or else the driver's description.
#[must_use]
pub fn message(error: &RedisError) -> String {
    match error.code().zip(error.detail()) {
        Some((code, detail)) => format!("{code} {detail}"),
        None => error.to_string(),
    }
}
