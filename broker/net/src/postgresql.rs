//! Connections to `PostgreSQL`.

mod cancel;

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, Error, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use self::cancel::Handshake;
use crate::{SqlServer, Trust};

/// How long a session may take to close before it gets a cancel request. It doubles with each one.
const CANCEL_PAUSE_FIRST: Duration = Duration::from_millis(10);

/// Opens connections to one server.
#[derive(Clone)]
pub struct Dialer {
    config: Arc<Config>,
    host: String,
    port: u16,
    tls: Option<Arc<ClientConfig>>,
}

/// A connection, which closes when it is dropped.
pub struct Session {
    /// The driver's client.
    pub client: Client,
    /// The task that owns the socket.
    driver: JoinSet<Result<(), Error>>,
    dialer: Dialer,
    /// Which of the host's addresses it is connected to.
    address: Option<SocketAddr>,
}

impl Dialer {
    /// Prepares the settings, without connecting.
    #[must_use]
    pub fn new(server: &SqlServer) -> Self {
        let mut config = Config::new();
        config
            .host(&server.host)
            .port(server.port)
            .application_name("skein");
        let (name, password) = server.login.parts();
        if let Some(name) = name {
            config.user(name);
        }
        if let Some(password) = password {
            config.password(password);
        }
        if !server.database.is_empty() {
            config.dbname(&server.database);
        }
        let tls = server.trust.as_ref().map(Trust::client_config);
        config.ssl_mode(tls.as_ref().map_or(SslMode::Disable, |_| SslMode::Require));
        Self {
            config: Arc::new(config),
            host: server.host.clone(),
            port: server.port,
            tls: tls.map(Arc::new),
        }
    }

    /// Connects and logs in.
    ///
    /// # Errors
    ///
    /// The server is unreachable or refuses the login.
    pub async fn open(&self) -> Result<Session, Error> {
        let found = lookup_host((self.host.as_str(), self.port)).await;
        let mut addresses: Vec<_> = found.into_iter().flatten().collect();
        addresses.reverse();
        loop {
            // Without an address, the driver reports why there is none.
            let opened = Box::pin(self.open_at(addresses.pop())).await;
            if opened.is_ok() || addresses.is_empty() {
                return opened;
            }
        }
    }

    async fn open_at(&self, address: Option<SocketAddr>) -> Result<Session, Error> {
        let mut config = Config::clone(&self.config);
        if let Some(address) = address {
            config.hostaddr(address.ip());
        }
        let mut driver = JoinSet::new();
        let client = if let Some(tls) = &self.tls {
            let tls = MakeRustlsConnect::new(ClientConfig::clone(tls));
            let (client, socket) = config.connect(tls).await?;
            driver.spawn(socket);
            client
        } else {
            let (client, socket) = config.connect(NoTls).await?;
            driver.spawn(socket);
            client
        };
        Ok(Session {
            client,
            driver,
            dialer: self.clone(),
            address,
        })
    }
}

impl Session {
    /// Cancels the statement that is running, if any, and closes the connection. The caller sets the time limit.
    ///
    /// The server does not notice a closed socket while a statement runs. The connection stays open until the statement
    /// has ended, because a connection pooler forwards a cancel request only for a client that it still has.
    pub async fn close(self) {
        let Self {
            client,
            mut driver,
            dialer,
            address,
        } = self;
        let (token, mut pause) = (client.cancel_token(), CANCEL_PAUSE_FIRST);
        // Without a client, the driver ends as soon as all requests are answered.
        drop(client);
        // A cancel request has no effect if it arrives before the statement starts, so it is repeated.
        while timeout(pause, driver.join_next()).await.is_err() {
            let tls = Handshake(dialer.tls.clone(), dialer.host.clone());
            let Some(address) = address else { return };
            if !Box::pin(cancel::send(&token, address, tls)).await {
                return;
            }
            pause *= 2;
        }
    }
}
