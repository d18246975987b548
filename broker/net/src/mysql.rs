//! Connections to `MySQL` and `MariaDB`.

use core::time::Duration;
use std::sync::Arc;

use broker_values::Verify;
use mysql_async::prelude::Queryable as _;
use mysql_async::{ClientIdentity, Conn, Error, Opts, OptsBuilder, SslOpts, Value};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::SqlServer;
use crate::trust::{Trust, install_provider};

/// `mysql_async` 0.37 skips the host name check by looking for this word in the text of the error, where rustls no longer
/// writes it. rustls does quote the expected name in that error, and in no other, so the word is passed as that name.
const NAME_MISMATCH: &str = "NotValidForName";

/// How often the server is asked whether a killed session has ended.
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Opens connections to one server.
#[derive(Clone)]
pub struct Dialer {
    options: Opts,
    /// Held during a `KILL`, so that there is at most one additional connection.
    kill_lock: Arc<Mutex<()>>,
}

/// A connection, which closes when it is dropped.
pub struct Session {
    /// The driver's connection.
    pub connection: Conn,
    /// Its address and port in the server's process list. After a restart or a failover, its ID alone may be another's.
    origin: Option<Value>,
    dialer: Dialer,
}

impl Dialer {
    /// Takes the result of [`options`], without connecting.
    #[must_use]
    pub fn new(options: OptsBuilder) -> Self {
        Self {
            options: options.into(),
            kill_lock: Arc::default(),
        }
    }

    /// Connects and logs in.
    ///
    /// # Errors
    ///
    /// The server is unreachable or refuses the login.
    pub async fn open(&self) -> Result<Session, Error> {
        let mut connection = Conn::new(self.options.clone()).await?;
        let id = connection.id();
        // A proxy or a compatible server may have no process list.
        let origin = origin_of(id, &mut connection).await.unwrap_or_default();
        Ok(Session {
            connection,
            origin,
            dialer: self.clone(),
        })
    }

    /// Ends a session through another connection, and waits until it is gone. Any user may kill its own sessions.
    async fn kill(&self, id: u32, origin: Value) -> Result<(), Error> {
        let _lock = self.kill_lock.lock().await;
        let mut other = Conn::new(self.options.clone()).await?;
        if origin_of(id, &mut other).await? == Some(origin) {
            other.query_drop(format!("KILL CONNECTION {id}")).await?;
            while origin_of(id, &mut other).await?.is_some() {
                sleep(KILL_POLL_INTERVAL).await;
            }
        }
        other.disconnect().await
    }
}

impl Session {
    /// Ends the statement that is running, if any, and closes the connection. The caller sets the time limit.
    ///
    /// The server does not notice a closed socket while a statement runs or waits for a row lock.
    pub async fn close(self) {
        // The driver counts a connection as disconnected until it has the response.
        let (id, is_unanswered) = (self.connection.id(), self.connection.is_disconnected());
        _ = self.connection.disconnect().await;
        if is_unanswered && let Some(origin) = self.origin {
            _ = self.dialer.kill(id, origin).await;
        }
    }
}

async fn origin_of(id: u32, connection: &mut Conn) -> Result<Option<Value>, Error> {
    let sql = format!("SELECT HOST FROM information_schema.PROCESSLIST WHERE ID = {id}");
    connection.query_first(sql).await
}

/// The driver's options. Without `verify_hostname`, only the certificate chain is verified.
#[must_use]
pub fn options(server: &SqlServer, verify_hostname: bool) -> OptsBuilder {
    let (name, password) = server.login.parts();
    let database = Some(server.database.as_str()).filter(|name| !name.is_empty());
    let trust = server.trust.as_ref();
    OptsBuilder::default()
        .ip_or_hostname(server.host.as_str())
        .tcp_port(server.port)
        .user(name)
        .pass(password)
        .db_name(database)
        // Use the configured address even for a local server, not its Unix socket.
        .prefer_socket(false)
        .ssl_opts(trust.map(|trust| tls_options(trust, verify_hostname)))
}

fn tls_options(trust: &Trust, verify_hostname: bool) -> SslOpts {
    install_provider();
    let name = if verify_hostname {
        trust
            .server_name
            .as_ref()
            .map(|it| it.to_str().into_owned())
    } else {
        Some(NAME_MISMATCH.to_owned())
    };
    let certificates = trust.authorities.iter();
    let certificates = certificates.map(|it| it.as_ref().to_vec().into());
    let identity = trust.identity.as_ref().map(|it| {
        let [chain, key] = [&it.chain, &*it.key].map(|text| text.clone().into_bytes());
        ClientIdentity::new(chain.into(), key.into())
    });
    SslOpts::default()
        .with_client_identity(identity)
        .with_root_certs(certificates.collect())
        .with_disable_built_in_roots(true)
        .with_danger_skip_domain_validation(!verify_hostname)
        .with_danger_accept_invalid_certs(trust.verify == Verify::None)
        .with_danger_tls_hostname_override(name)
}
