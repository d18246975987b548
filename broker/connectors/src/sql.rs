//! What the SQL databases share: the connector's settings, statements and the connection pool.

mod pool;
mod statement;

use broker_net::{Login, SqlServer, Trust};
use core::num::NonZeroU8;

pub(crate) use pool::{Lease, Pool};
use serde::{Deserialize, Serialize};
pub(crate) use statement::{Dialect, Statement};
use utoipa::ToSchema;

use crate::Error;
use crate::contract::Settings;
use crate::setting::{Secret, Templated, Tls, host_and_port};

/// A database server.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlSettings {
    /// Server address: `host` or `host:port`.
    pub(crate) server: String,
    /// Database name.
    pub(crate) database: String,
    /// User name.
    pub(crate) username: String,
    /// Password.
    pub(crate) password: Option<Secret>,
    /// Connection pool size: the maximum number of concurrent batches of all actions.
    #[serde(default = "default_pool_size")]
    #[schema(value_type = u8, minimum = 1)]
    pub(crate) pool_size: NonZeroU8,
    #[serde(default)]
    pub(crate) ssl: Tls,
    /// Whether the server's certificate must name its host. Default: `true`. Only `MySQL` supports `false`, which checks just
    /// that `ssl.cacertfile` signed the certificate.
    pub(crate) verify_hostname: Option<bool>,
}

/// The statement that runs for each message.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlParameters {
    /// SQL statement. Each placeholder is a bound parameter, and a missing value is NULL.
    pub(crate) sql: Templated,
}

impl SqlSettings {
    /// Validates the address and the TLS settings.
    pub(crate) fn to_server(&self, default_port: u16) -> Result<SqlServer, Error> {
        let address = host_and_port(&self.server, default_port);
        let (host, port) = address.map_err(|error| Error::new("server", error))?;
        Ok(SqlServer {
            host,
            port,
            login: Login::new(Some(&self.username), self.password.as_ref()),
            database: self.database.clone(),
            trust: Trust::if_enabled(&self.ssl)?,
        })
    }
}

impl Settings for SqlSettings {
    const IGNORED: &'static [&'static str] = &["auto_reconnect", "disable_prepared_statements"];
    const EXAMPLE: &'static str =
        r#"{"server": "127.0.0.1", "database": "mqtt", "username": "skein"}"#;
}

impl Settings for SqlParameters {
    const IGNORED: &'static [&'static str] = &["undefined_vars_as_null"];
    const EXAMPLE: &'static str =
        r#"{"sql": "INSERT INTO messages (topic, payload) VALUES (${topic}, ${payload})"}"#;
}

/// The default of `pool_size`.
pub(crate) const fn default_pool_size() -> NonZeroU8 {
    NonZeroU8::MIN.saturating_add(7)
}
