//! Connections to Redis.

use core::time::Duration;
use std::sync::Arc;

use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{
    AsyncConnectionConfig, ClientTlsConfig, Cmd, ConnectionAddr, FromRedisValue,
    RedisConnectionInfo, RedisError, RedisResult, TlsCertificates, cmd,
};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{Deployment, Topology};
use crate::Error;
use crate::servers::{address, servers};
use crate::setting::{Pem, Secret, Tls, Verify};

/// How long one sentinel or cluster node may take before the next is asked.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Redirects and retries of one command in a cluster.
const CLUSTER_RETRIES_MAX: u32 = 3;

type Address = (String, u16);

/// Opens connections.
pub(super) struct Dialer {
    deployment: Deployment,
    addresses: Vec<Address>,
    tls: Option<TlsConnector>,
    cluster: Option<ClusterClient>,
}

/// A connection, which concurrent users share.
pub(crate) enum Link {
    Server {
        connection: MultiplexedConnection,
        address: Address,
        /// Owns the socket, and ends when it is dropped.
        _driver: JoinSet<()>,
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
}

impl Dialer {
    pub(super) fn new(deployment: Deployment, ssl: &Tls) -> Result<Self, Error> {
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
        let tls = ssl.client_if_enabled()?.map(|it| Arc::new(it).into());
        let is_cluster = deployment.redis_type == Topology::Cluster;
        let cluster = is_cluster.then(|| cluster(&deployment, &addresses, ssl));
        Ok(Self {
            cluster: cluster.transpose()?,
            deployment,
            addresses,
            tls,
        })
    }

    pub(super) async fn open(&self) -> Result<Link, String> {
        if let Some(cluster) = &self.cluster {
            let connection = cluster.get_async_connection().await;
            return connection.map(Link::Cluster).map_err(|it| message(&it));
        }
        let it = &self.deployment;
        let address = match it.redis_type {
            Topology::Sentinel => self.master().await?,
            Topology::Single | Topology::Cluster => self.addresses[0].clone(),
        };
        let opened = async {
            let link = self
                .dial(address, it.username.as_deref(), it.password.as_ref())
                .await?;
            if it.database != 0 {
                link.query::<()>(cmd("SELECT").arg(it.database)).await?;
            }
            Ok(link)
        };
        opened.await.map_err(|error| message(&error))
    }

    pub(super) async fn check(&self, link: &Link) -> Result<(), String> {
        match link.query::<()>(&cmd("PING")).await {
            Err(error) if error.code() != Some("NOPERM") => return Err(message(&error)),
            _ => {}
        }
        // While no sentinel answers, the known master stays in use.
        if let Link::Server { address, .. } = link
            && self.deployment.redis_type == Topology::Sentinel
            && self.master().await.is_ok_and(|master| master != *address)
        {
            return Err("Sentinel names another master".to_owned());
        }
        Ok(())
    }

    async fn master(&self) -> Result<Address, String> {
        let it = &self.deployment;
        let mut question = cmd("SENTINEL");
        question.arg("get-master-addr-by-name").arg(&it.sentinel);
        let (name, password) = (
            it.sentinel_username.as_deref(),
            it.sentinel_password.as_ref(),
        );
        let mut problems = Vec::new();
        for sentinel in &self.addresses {
            let answer = timeout(NODE_TIMEOUT, async {
                let link = self.dial(sentinel.clone(), name, password).await?;
                link.query::<Option<Address>>(&question).await
            });
            let problem = match answer.await {
                Ok(Ok(Some(master))) => return Ok(master),
                Ok(Ok(None)) => "no master has this name".to_owned(),
                Ok(Err(error)) => message(&error),
                Err(_) => "timed out".to_owned(),
            };
            problems.push(format!(
                "sentinel {}: {problem}",
                address(&sentinel.0, sentinel.1)
            ));
        }
        Err(problems.join("; "))
    }

    /// The library's own login would hide the server's message, and its TLS has fewer settings.
    async fn dial(
        &self,
        address: Address,
        name: Option<&str>,
        password: Option<&Secret>,
    ) -> RedisResult<Link> {
        let stream = TcpStream::connect((address.0.as_str(), address.1)).await?;
        stream.set_nodelay(true)?;
        let link = if let Some(tls) = &self.tls {
            let host = ServerName::try_from(address.0.clone()).map_err(std::io::Error::other)?;
            multiplexed(Box::pin(tls.connect(host, stream)).await?, address).await?
        } else {
            multiplexed(stream, address).await?
        };
        let password = password.map_or("", Secret::expose);
        let name = name.filter(|name| !name.is_empty());
        if name.is_some() || !password.is_empty() {
            link.query::<()>(cmd("AUTH").arg(name).arg(password))
                .await?;
        }
        Ok(link)
    }
}

async fn multiplexed(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    address: Address,
) -> RedisResult<Link> {
    let info = RedisConnectionInfo::default().set_skip_set_lib_name();
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let opened = Box::pin(MultiplexedConnection::new_with_config(
        &info, stream, config,
    ));
    let (connection, socket) = opened.await?;
    let mut driver = JoinSet::new();
    driver.spawn(socket);
    Ok(Link::Server {
        connection,
        address,
        _driver: driver,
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
