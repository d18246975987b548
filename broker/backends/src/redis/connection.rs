//! A blocking connection to a Redis server, to the master that Sentinel names, or to a cluster.

use core::time::Duration;
use std::time::Instant;

use redis::cluster::{ClusterClient, ClusterConnection};
use redis::{
    Client, ClientTlsConfig, Cmd, ConnectionAddr, ConnectionInfo, IntoConnectionInfo as _,
    RedisConnectionInfo, RedisResult, TlsCertificates, Value, cmd,
};

use crate::failure::Failure;
use crate::service::{Login, RedisServers, RedisTopology};
use crate::stream::transport_failure;
use crate::trust::Trust;

/// How long a master is used before Sentinel is asked again. A master that is cut off from Sentinel is replaced without
/// noticing, and keeps serving old data.
const MASTER_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Redirects and retries for one command in a cluster. After that the connection is replaced.
const CLUSTER_RETRIES_MAX: u32 = 3;

/// Longest pause before such a retry, in milliseconds.
const CLUSTER_RETRY_WAIT_MS: u64 = 10;

/// Host and port.
type Address = (String, u16);

pub(crate) enum Connection {
    Single(redis::Connection),
    Master {
        connection: redis::Connection,
        address: Address,
        /// When Sentinel was last asked.
        checked_at: Instant,
    },
    Cluster(Box<ClusterConnection>),
}

impl Connection {
    /// Connects and logs in.
    pub(super) fn open(servers: &RedisServers, timeout: Duration) -> Result<Self, Failure> {
        let connect_to = |address| {
            let trust = servers.trust.as_ref();
            connect(address, &servers.login, servers.database, trust, timeout)
                .map_err(transport_failure)
        };
        match &servers.topology {
            RedisTopology::Single => {
                let address = servers
                    .addresses
                    .first()
                    .ok_or_else(|| transport_failure("no server"))?;
                connect_to(address).map(Self::Single)
            }
            RedisTopology::Sentinel { master, login } => {
                let address = find_master(servers, master, login, timeout)?;
                let mut connection = connect_to(&address)?;
                check_role(&mut connection)?;
                Ok(Self::Master {
                    connection,
                    address,
                    checked_at: Instant::now(),
                })
            }
            RedisTopology::Cluster => {
                let cluster = cluster(servers, timeout).map_err(transport_failure)?;
                Ok(Self::Cluster(Box::new(cluster)))
            }
        }
    }

    /// Runs a command. The connection must not be used again after a failure.
    pub(super) fn query(
        &mut self,
        servers: &RedisServers,
        command: &Cmd,
        timeout: Duration,
    ) -> Result<Value, Failure> {
        let connection = match self {
            Self::Cluster(cluster) => {
                cluster.set_read_timeout(Some(timeout))?;
                cluster.set_write_timeout(Some(timeout))?;
                return Ok(command.query(&mut **cluster)?);
            }
            Self::Master {
                connection,
                address,
                checked_at,
            } => {
                if let RedisTopology::Sentinel { master, login } = &servers.topology
                    && checked_at.elapsed() >= MASTER_CHECK_INTERVAL
                {
                    // While no sentinel answers, the known master stays in use.
                    let named = find_master(servers, master, login, timeout);
                    if named.is_ok_and(|named| named != *address) {
                        return Err(transport_failure("Sentinel names another master"));
                    }
                    *checked_at = Instant::now();
                }
                connection
            }
            Self::Single(connection) => connection,
        };
        set_timeouts(connection, timeout)?;
        Ok(command.query(connection)?)
    }
}

/// Asks the sentinels in turn. The crate's own Sentinel client has no timeouts, so one sentinel that hangs would block it.
fn find_master(
    servers: &RedisServers,
    master: &str,
    login: &Login,
    timeout: Duration,
) -> Result<Address, Failure> {
    let mut command = cmd("SENTINEL");
    command.arg("get-master-addr-by-name").arg(master);
    let mut problems = Vec::new();
    for address in &servers.addresses {
        let trust = servers.trust.as_ref();
        let named = connect(
            address,
            login,
            0,
            trust,
            timeout_per_server(servers, timeout),
        )
        .and_then(|mut sentinel| command.query::<Option<Address>>(&mut sentinel));
        let (host, port) = address;
        problems.push(match named {
            Ok(Some(address)) => return Ok(address),
            Ok(None) => format!("sentinel {host}:{port} knows no master `{master}`"),
            Err(error) => format!("sentinel {host}:{port}: {error}"),
        });
    }
    Err(transport_failure(problems.join("; ")))
}

/// Fails if the server is a replica: Sentinel's answer may be out of date.
fn check_role(connection: &mut redis::Connection) -> Result<(), Failure> {
    match cmd("ROLE").query::<Vec<Value>>(connection) {
        Ok(role) if role.first() == Some(&Value::BulkString(b"master".to_vec())) => Ok(()),
        Ok(_) => Err(transport_failure(
            "the server that Sentinel names is not a master",
        )),
        // A user that may only read is not allowed to ask.
        Err(error) if error.code() == Some("NOPERM") => Ok(()),
        Err(error) => Err(transport_failure(error)),
    }
}

fn cluster(servers: &RedisServers, timeout: Duration) -> RedisResult<ClusterConnection> {
    let trust = servers.trust.as_ref();
    let seeds = servers.addresses.iter();
    let seeds = seeds.map(|address| info(address, &servers.login, servers.database, trust));
    let mut builder = ClusterClient::builder(seeds.collect::<RedisResult<Vec<_>>>()?)
        .retries(CLUSTER_RETRIES_MAX)
        .min_retry_wait(1)
        .max_retry_wait(CLUSTER_RETRY_WAIT_MS)
        .connection_timeout(timeout_per_server(servers, timeout))
        .response_timeout(timeout);
    if let Some(trust) = trust {
        builder = builder.certs(certificates(trust));
    }
    builder.build()?.get_connection()
}

/// The time for one of several servers, so that half of the timeout remains after all were tried.
fn timeout_per_server(servers: &RedisServers, timeout: Duration) -> Duration {
    let count = u32::try_from(servers.addresses.len()).unwrap_or(u32::MAX);
    (timeout / 2 / count.max(1)).max(Duration::from_millis(1))
}

fn connect(
    address: &Address,
    login: &Login,
    database: i64,
    trust: Option<&Trust>,
    timeout: Duration,
) -> RedisResult<redis::Connection> {
    let info = info(address, login, database, trust)?;
    let client = match trust {
        None => Client::open(info),
        Some(trust) => Client::build_with_tls(info, certificates(trust)),
    };
    let connection = client?.get_connection_with_timeout(timeout)?;
    set_timeouts(&connection, timeout)?;
    Ok(connection)
}

fn set_timeouts(connection: &redis::Connection, timeout: Duration) -> RedisResult<()> {
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))
}

fn info(
    address: &Address,
    login: &Login,
    database: i64,
    trust: Option<&Trust>,
) -> RedisResult<ConnectionInfo> {
    let mut settings = RedisConnectionInfo::default()
        .set_skip_set_lib_name()
        .set_db(database);
    let (name, password) = login.parts();
    if let Some(name) = name {
        settings = settings.set_username(name);
    }
    if let Some(password) = password {
        settings = settings.set_password(password);
    }
    let (host, port) = address.clone();
    let address = match trust {
        None => ConnectionAddr::Tcp(host, port),
        Some(_) => ConnectionAddr::TcpTls {
            host,
            port,
            insecure: false,
            tls_params: None,
        },
    };
    Ok(address.into_connection_info()?.set_redis_settings(settings))
}

fn certificates(trust: &Trust) -> TlsCertificates {
    TlsCertificates {
        client_tls: trust.identity.as_ref().map(|it| ClientTlsConfig {
            client_cert: it.chain.clone().into_bytes(),
            client_key: it.key.as_bytes().to_vec(),
        }),
        root_cert: Some(trust.pem().into_bytes()),
    }
}
