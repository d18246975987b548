//! Where backends are, and what they speak.

use core::fmt;

use zeroize::Zeroizing;

use crate::trust::Trust;

/// Where a backend is, and what it speaks.
#[derive(Clone, Debug)]
pub enum Service {
    /// HTTP. The question says where.
    Http(Site),
    /// LDAP.
    Ldap(LdapServer),
    /// `MongoDB`.
    MongoDb(MongoServers),
    /// `MySQL` or `MariaDB`.
    MySql {
        /// Where it is.
        server: Server,
        /// Whether its certificate must name its host. The certificate chain is verified either way.
        verify_hostname: bool,
    },
    /// `PostgreSQL`.
    PostgreSql(Server),
    /// Redis, or who speaks like it.
    Redis(RedisServers),
}

/// A server that is asked over HTTP.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// Where one sees whether it is there: `https://auth.example.org/`. Empty: nobody looks.
    pub root: String,
    /// Who may certify it.
    pub trust: Trust,
}

/// A database.
#[derive(Clone, Debug)]
pub struct Server {
    /// Name or address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// As whom to log in.
    pub login: Login,
    /// Its name there. Empty: that which the server gives us.
    pub database: String,
    /// Who may certify it; `None`: without TLS.
    pub trust: Option<Trust>,
}

/// A Redis deployment.
#[derive(Clone, Debug)]
pub struct RedisServers {
    /// Hosts and ports: of the only server, of the sentinels, or of some nodes of the cluster.
    pub places: Vec<(String, u16)>,
    /// Which of these they are.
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

/// Servers of `MongoDB` that hold the same.
#[derive(Clone, Debug)]
pub struct MongoServers {
    /// Hosts and ports. A single one is used directly; several are seeds from which the driver discovers the others.
    pub places: Vec<(String, u16)>,
    /// As whom to log in. No name: as nobody.
    pub login: Login,
    /// The database that knows this user.
    pub login_database: String,
    /// The one to ask.
    pub database: String,
    /// Who may certify them; `None`: without TLS.
    pub trust: Option<Trust>,
}

/// A directory.
#[derive(Clone, Debug)]
pub struct LdapServer {
    /// Name or address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// As whom to search. No name: as nobody.
    pub login: Login,
    /// How it is spoken with.
    pub secrecy: Secrecy,
}

/// Whether a directory is spoken with over TLS, and who may certify it.
#[derive(Clone, Debug)]
pub enum Secrecy {
    /// No.
    Plain,
    /// Yes, but the connection begins without.
    StartTls(Trust),
    /// Yes.
    Tls(Trust),
}

/// A name and its password.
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
    /// Both, as far as they are there.
    pub(crate) fn parts(&self) -> (Option<&str>, Option<&str>) {
        let there = |text| Some(text).filter(|text: &&str| !text.is_empty());
        (there(&self.name), there(&self.password))
    }
}
