//! Connections to `PostgreSQL`.

use tokio::task::JoinSet;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, Error, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::{SqlServer, Trust};

/// Opens connections to one server.
#[derive(Clone)]
pub struct Dialer {
    config: Config,
    tls: Option<MakeRustlsConnect>,
}

/// A connection, which closes when it is dropped.
pub struct Session {
    /// The driver's client.
    pub client: Client,
    /// The task that owns the socket.
    _driver: JoinSet<Result<(), Error>>,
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
        let tls = tls.map(MakeRustlsConnect::new);
        config.ssl_mode(tls.as_ref().map_or(SslMode::Disable, |_| SslMode::Require));
        Self { config, tls }
    }

    /// Connects and logs in.
    ///
    /// # Errors
    ///
    /// The server is unreachable or refuses the login.
    pub async fn open(&self) -> Result<Session, Error> {
        let mut driver = JoinSet::new();
        let client = if let Some(tls) = &self.tls {
            let (client, socket) = self.config.connect(tls.clone()).await?;
            driver.spawn(socket);
            client
        } else {
            let (client, socket) = self.config.connect(NoTls).await?;
            driver.spawn(socket);
            client
        };
        Ok(Session {
            client,
            _driver: driver,
        })
    }
}
