//! Connections to Redis.

use core::time::Duration;
use std::sync::{Arc, OnceLock};

use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{
    AsyncConnectionConfig, ClientTlsConfig, Cmd, ConnectionAddr, FromRedisValue,
    RedisConnectionInfo, RedisError, RedisResult, TlsCertificates, Value, cmd,
};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::sentinel::Sentinels;
use super::{Deployment, Topology};
use crate::Error;
use crate::servers::servers;
use crate::setting::{Pem, Secret, Tls, Verify};

/// How long one sentinel or cluster node may take before the next is asked.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Redirects and retries of one command in a cluster.
const CLUSTER_RETRIES_MAX: u32 = 3;

pub(super) type Address = (String, u16);

/// Opens connections.
pub(super) struct Dialer {
    target: Target,
    login: Login,
    database: u16,
}

enum Target {
    Single(Address),
    Sentinel(Sentinels),
    Cluster(Box<ClusterClient>),
}

/// TLS settings and credentials.
#[derive(Clone)]
pub(super) struct Login {
    tls: Option<TlsConnector>,
    name: Option<String>,
    password: Option<Secret>,
}

/// A connection, which concurrent users share.
pub(crate) enum Link {
    Server {
        connection: MultiplexedConnection,
        /// Why the server is no longer the master.
        demoted: Arc<OnceLock<String>>,
        /// They own the socket and watch Sentinel, and end when they are dropped.
        tasks: JoinSet<()>,
    },
    Cluster(ClusterConnection),
}

impl Link {
    pub(super) async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        match self {
            Self::Server { connection, .. } => command.query_async(&mut connection.clone()).await,
            Self::Cluster(connection) => command.query_async(&mut connection.clone()).await,
        }
    }

    /// Records the `reply` that shows the server to be a replica.
    pub(super) fn demote(&self, reply: &str) {
        if let Self::Server { demoted, .. } = self {
            demoted.get_or_init(|| reply.to_owned());
        }
    }

    /// Fails once a failover is known. A new connection may then reach the new master.
    pub(super) fn check_master(&self) -> Result<(), String> {
        match self {
            Self::Server { demoted, .. } => demoted.get().cloned().map_or(Ok(()), Err),
            Self::Cluster(_) => Ok(()),
        }
    }

    pub(super) async fn check(&self) -> Result<(), String> {
        self.check_master()?;
        match self.query::<()>(&cmd("PING")).await {
            Err(error) if error.code() != Some("NOPERM") => Err(message(&error)),
            _ => Ok(()),
        }
    }
}

impl Dialer {
    pub(super) fn new(deployment: &Deployment, ssl: &Tls) -> Result<Self, Error> {
        let missing = |key| Error::new(key, "required for this `redis_type`");
        let (key, list, port) = match deployment.redis_type {
            Topology::Single => ("parameters.server", &deployment.server, 6379),
            Topology::Sentinel if deployment.sentinel.is_none() => {
                return Err(missing("parameters.sentinel"));
            }
            Topology::Sentinel => ("parameters.servers", &deployment.servers, 26_379),
            Topology::Cluster => ("parameters.servers", &deployment.servers, 6379),
        };
        let addresses = servers(key, list.as_ref().ok_or_else(|| missing(key))?, port)?;
        if deployment.redis_type == Topology::Single && addresses.len() > 1 {
            return Err(Error::new(key, "expected one address"));
        }
        let tls: Option<TlsConnector> = ssl.client_if_enabled()?.map(|it| Arc::new(it).into());
        let login = |name: &Option<String>, password: &Option<Secret>| Login {
            tls: tls.clone(),
            name: name.clone().filter(|name| !name.is_empty()),
            password: password.clone(),
        };
        let target = match deployment.redis_type {
            Topology::Single => Target::Single(addresses[0].clone()),
            Topology::Sentinel => Target::Sentinel(Sentinels {
                addresses,
                login: login(&deployment.sentinel_username, &deployment.sentinel_password),
                master_name: deployment.sentinel.clone().unwrap_or_default(),
            }),
            Topology::Cluster => Target::Cluster(Box::new(cluster(deployment, &addresses, ssl)?)),
        };
        Ok(Self {
            target,
            login: login(&deployment.username, &deployment.password),
            database: deployment.database,
        })
    }

    pub(super) async fn open(&self) -> Result<Link, String> {
        match &self.target {
            Target::Single(address) => self.open_server(address).await.map_err(|it| message(&it)),
            Target::Sentinel(sentinels) => self.open_master(sentinels.clone()).await,
            Target::Cluster(cluster) => {
                let connection = cluster.get_async_connection().await;
                connection.map(Link::Cluster).map_err(|it| message(&it))
            }
        }
    }

    async fn open_server(&self, address: &Address) -> RedisResult<Link> {
        let link = self.login.dial(address).await?;
        if self.database != 0 {
            link.query::<()>(cmd("SELECT").arg(self.database)).await?;
        }
        Ok(link)
    }

    async fn open_master(&self, sentinels: Sentinels) -> Result<Link, String> {
        let (master, sentinel) = sentinels.master().await?;
        let mut link = self.open_server(&master).await.map_err(|it| message(&it))?;
        // A sentinel can be out of date. A user who may not ask for the role has to trust it.
        let role = link.query::<Vec<Value>>(&cmd("ROLE")).await;
        if matches!(role.as_deref(), Ok([Value::BulkString(role), ..]) if role != b"master") {
            return Err("Sentinel names a READONLY replica as the master".to_owned());
        }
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

impl Login {
    /// The library's own login would hide the server's message, and its TLS has fewer settings.
    pub(super) async fn dial(&self, address: &Address) -> RedisResult<Link> {
        let stream = TcpStream::connect((address.0.as_str(), address.1)).await?;
        stream.set_nodelay(true)?;
        let link = if let Some(tls) = &self.tls {
            let host = ServerName::try_from(address.0.clone()).map_err(std::io::Error::other)?;
            multiplexed(Box::pin(tls.connect(host, stream)).await?).await?
        } else {
            multiplexed(stream).await?
        };
        let password = self.password.as_ref().map_or("", Secret::expose);
        let name = self.name.as_deref();
        if name.is_some() || !password.is_empty() {
            link.query::<()>(cmd("AUTH").arg(name).arg(password))
                .await?;
        }
        Ok(link)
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

fn cluster(it: &Deployment, addresses: &[Address], ssl: &Tls) -> Result<ClusterClient, Error> {
    if it.database != 0 {
        return Err(Error::new("parameters.database", "must be 0 in a cluster"));
    }
    if ssl.enable && (ssl.verify == Verify::None || ssl.server_name().is_some()) {
        let why = "a cluster supports neither `verify_none` nor `server_name_indication`";
        return Err(Error::new("ssl", why));
    }
    let seeds = addresses.iter().cloned().map(|(host, port)| {
        if !ssl.enable {
            return ConnectionAddr::Tcp(host, port);
        }
        ConnectionAddr::TcpTls {
            host,
            port,
            insecure: false,
            tls_params: None,
        }
    });
    let mut builder = ClusterClient::builder(seeds)
        .retries(CLUSTER_RETRIES_MAX)
        .min_retry_wait(10)
        .max_retry_wait(100)
        .connection_timeout(NODE_TIMEOUT);
    if let Some(name) = it.username.as_ref().filter(|name| !name.is_empty()) {
        builder = builder.username(name);
    }
    if let Some(password) = it.password.as_ref().filter(|it| !it.expose().is_empty()) {
        builder = builder.password(password.expose());
    }
    if ssl.enable {
        let bytes = |pem: &Pem| pem.text().as_bytes().to_vec();
        let identity = ssl.certfile.as_ref().zip(ssl.keyfile.as_ref());
        builder = builder.certs(TlsCertificates {
            client_tls: identity.map(|(chain, key)| ClientTlsConfig {
                client_cert: bytes(chain),
                client_key: bytes(key),
            }),
            root_cert: ssl.cacertfile.as_ref().map(bytes),
        });
    }
    builder.build().map_err(|it| Error::new("parameters", it))
}

/// The server's reply, if the error is one.
pub(super) fn message(error: &RedisError) -> String {
    match error.code().zip(error.detail()) {
        Some((code, detail)) => format!("{code} {detail}"),
        None => error.to_string(),
    }
}
