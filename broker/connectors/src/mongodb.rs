//! `MongoDB`, through the official driver.

mod insert;

use broker_net::mongodb::{Dialer, MongoServers, Session};
use broker_net::{Login, Trust};
use core::num::NonZeroU8;
use core::time::Duration;
use mongodb::options::WriteConcern;

use async_trait::async_trait;
pub(crate) use insert::MongoDbAction;
use mongodb::bson::doc;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::setting::{Secret, Tls, hosts_and_ports};

/// How long a request waits for a primary. Then the driver reports the state of each server.
const SELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// A `MongoDB` deployment.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MongoDbSettings {
    parameters: Deployment,
    /// Database name.
    database: String,
    /// User name.
    username: Option<String>,
    /// Password.
    password: Option<Secret>,
    /// The database in which the user is defined.
    #[serde(default = "default_auth_source")]
    auth_source: String,
    /// SRV records are not supported: this must be `false`.
    #[serde(default)]
    srv_record: bool,
    /// Connection pool size, per server.
    #[serde(default = "crate::sql::default_pool_size")]
    #[schema(value_type = u8, minimum = 1)]
    pool_size: NonZeroU8,
    #[serde(default)]
    ssl: Tls,
}

/// Addresses and write concern.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Deployment {
    #[serde(default)]
    mongo_type: Topology,
    /// Server address, `host` or `host:port`. Required for `single`.
    server: Option<String>,
    /// Comma-separated addresses of members or routers. Required for `rs` and `sharded`.
    servers: Option<String>,
    /// Replica set name. If it is set, servers of other sets are ignored.
    replica_set_name: Option<String>,
    #[serde(default)]
    w_mode: WriteMode,
    /// Accepted for compatibility; it has no effect.
    r_mode: Option<String>,
}

/// Deployment type: one server, a replica set, or a sharded cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Topology {
    #[default]
    Single,
    Rs,
    Sharded,
}

/// Wait for the journal of a majority (`safe`), or only for the primary's memory (`unsafe`).
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum WriteMode {
    #[default]
    Safe,
    Unsafe,
}

fn default_auth_source() -> String {
    "admin".to_owned()
}

impl Settings for MongoDbSettings {
    const IGNORED: &'static [&'static str] = &["topology", "use_legacy_protocol"];
    const EXAMPLE: &'static str =
        r#"{"parameters": {"server": "127.0.0.1:27017"}, "database": "mqtt"}"#;
}

/// The connector.
pub(crate) struct MongoDb(Dialer);

#[async_trait]
impl Connector for MongoDb {
    type Settings = MongoDbSettings;
    type Connection = Session;

    fn new(settings: MongoDbSettings) -> Result<Self, Error> {
        if settings.srv_record {
            return Err(Error::new("srv_record", "not supported: list the servers"));
        }
        let deployment = settings.parameters;
        let (key, list) = match deployment.mongo_type {
            Topology::Single => ("parameters.server", deployment.server),
            Topology::Rs | Topology::Sharded => ("parameters.servers", deployment.servers),
        };
        let list = list.ok_or_else(|| Error::new(key, "required for this `mongo_type`"))?;
        let servers = MongoServers {
            addresses: hosts_and_ports(&list, 27_017).map_err(|error| Error::new(key, error))?,
            login: Login::new(settings.username.as_deref(), settings.password.as_ref()),
            login_database: settings.auth_source,
            database: settings.database,
            trust: Trust::if_enabled(&settings.ssl)?,
        };
        let mut dialer = Dialer::new(&servers).map_err(|error| Error::new("ssl", error))?;
        let options = &mut dialer.options;
        options.direct_connection = Some(deployment.mongo_type == Topology::Single);
        options.repl_set_name = deployment.replica_set_name.filter(|it| !it.is_empty());
        options.max_pool_size = Some(settings.pool_size.get().into());
        options.server_selection_timeout = Some(SELECTION_TIMEOUT);
        options.write_concern = Some(match deployment.w_mode {
            WriteMode::Safe => WriteConcern::majority(),
            WriteMode::Unsafe => WriteConcern::nodes(1),
        });
        Ok(Self(dialer))
    }

    async fn connect(&self, _: &Identity) -> Result<Session, String> {
        self.0.open()
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        let pong = session.database.run_command(doc! {"ping": 1}).await;
        pong.map(drop).map_err(|error| error.kind.to_string())
    }
}
