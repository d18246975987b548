//! Addresses, credentials and TLS settings of backends.

use core::fmt;

use zeroize::Zeroizing;

use crate::trust::Trust;

/// The protocol and address of a backend.
#[derive(Clone, Debug)]
pub enum Service {
    /// HTTP. Each request carries its own URL.
    Http(HttpServer),
    /// LDAP.
    Ldap(LdapServer),
    /// `MongoDB`.
    MongoDb(MongoServers),
    /// `MySQL` or `MariaDB`.
    MySql {
        /// Connection settings.
        server: Server,
        /// Whether its certificate must name its host. The certificate chain is verified either way.
        verify_hostname: bool,
    },
    /// `PostgreSQL`.
    PostgreSql(Server),
    /// Redis or a compatible server.
    Redis(RedisServers),
}

/// An HTTP server.
#[derive(Clone, Debug, Default)]
pub struct HttpServer {
    /// URL for health checks, such as `https://auth.example.org/`. Empty disables them.
    pub root: String,
    /// TLS settings for HTTPS.
    pub trust: Trust,
}

/// An SQL database server.
#[derive(Clone, Debug)]
pub struct Server {
    /// Host name or IP address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Credentials.
    pub login: Login,
    /// Database name; empty for the server's default.
    pub database: String,
    /// TLS settings; `None` disables TLS.
    pub trust: Option<Trust>,
}

/// A Redis deployment.
#[derive(Clone, Debug)]
pub struct RedisServers {
    /// Hosts and ports: of the only server, of the sentinels, or of some nodes of the cluster.
    pub addresses: Vec<(String, u16)>,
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

/// A `MongoDB` deployment.
#[derive(Clone, Debug)]
pub struct MongoServers {
    /// Hosts and ports. A single one is used directly; several are seeds from which the driver discovers the others.
    pub addresses: Vec<(String, u16)>,
    /// Credentials; an empty name disables authentication.
    pub login: Login,
    /// The authentication database (`authSource`).
    pub login_database: String,
    /// The database to query.
    pub database: String,
    /// TLS settings; `None` disables TLS.
    pub trust: Option<Trust>,
}

/// An LDAP server.
#[derive(Clone, Debug)]
pub struct LdapServer {
    /// Host name or IP address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// The service account for searches; an empty name means anonymous.
    pub login: Login,
    /// Whether and how TLS is used.
    pub tls_mode: TlsMode,
}

/// How an LDAP connection is secured.
#[derive(Clone, Debug)]
pub enum TlsMode {
    /// No TLS.
    Plain,
    /// A plain connection, upgraded with STARTTLS.
    StartTls(Trust),
    /// TLS from the first byte (LDAPS).
    Tls(Trust),
}

/// A user name and password.
#[derive(Clone, Default)]
pub struct Login {
    /// The name; empty: none.
    pub name: String,
    /// The password; empty: none.
    pub password: Zeroizing<String>,
}

/// Never shows the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Login {
    /// The name and the password, each `None` if empty.
    pub(crate) fn parts(&self) -> (Option<&str>, Option<&str>) {
        let non_empty = |text| Some(text).filter(|text: &&str| !text.is_empty());
        (non_empty(&self.name), non_empty(&self.password))
    }
}
