//! `MongoDB`, through the official driver.

mod insert;

use core::num::NonZeroU8;
use core::time::Duration;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use async_trait::async_trait;
pub(crate) use insert::MongoDbAction;
use mongodb::bson::doc;
use mongodb::options::{self, ClientOptions, Credential, ServerAddress, TlsOptions, WriteConcern};
use mongodb::{Client, Database};
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Error;
use crate::contract::{Connector, Identity, Settings};
use crate::servers::servers;
use crate::setting::{Pem, Secret, Tls, Verify};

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
pub(crate) struct MongoDb {
    options: ClientOptions,
    database: String,
    files: Arc<[File]>,
}

/// Its client.
pub(crate) struct Session {
    database: Database,
    /// The paths in the client's options are valid while these are open.
    _files: Arc<[File]>,
}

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
        let hosts = servers(key, &list.to_ascii_lowercase(), 27_017)?.into_iter();
        let mut options = ClientOptions::default();
        options.hosts = hosts
            .map(|(host, port)| ServerAddress::Tcp {
                host,
                port: Some(port),
            })
            .collect();
        options.direct_connection = Some(deployment.mongo_type == Topology::Single);
        options.repl_set_name = deployment.replica_set_name.filter(|it| !it.is_empty());
        options.app_name = Some("skein".to_owned());
        options.max_pool_size = Some(settings.pool_size.get().into());
        options.server_selection_timeout = Some(SELECTION_TIMEOUT);
        options.write_concern = Some(match deployment.w_mode {
            WriteMode::Safe => WriteConcern::majority(),
            WriteMode::Unsafe => WriteConcern::nodes(1),
        });
        if let Some(name) = settings.username.filter(|name| !name.is_empty()) {
            let credential = options.credential.insert(Credential::default());
            credential.username = Some(name);
            credential.password = settings.password.map(|it| it.expose().to_owned());
            credential.source = Some(settings.auth_source);
        }
        let mut files = Vec::new();
        if settings.ssl.client_if_enabled()?.is_some() {
            let tls = tls_options(&settings.ssl, &mut files);
            options.tls = Some(options::Tls::Enabled(
                tls.map_err(|it| Error::new("ssl", it))?,
            ));
        }
        Ok(Self {
            options,
            database: settings.database,
            files: files.into(),
        })
    }

    async fn connect(&self, _: &Identity) -> Result<Session, String> {
        let client = Client::with_options(self.options.clone());
        let client = client.map_err(|error| error.kind.to_string())?;
        Ok(Session {
            database: client.database(&self.database),
            _files: Arc::clone(&self.files),
        })
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        let pong = session.database.run_command(doc! {"ping": 1}).await;
        pong.map(drop).map_err(|error| error.kind.to_string())
    }
}

/// The driver reads certificates only from files. These are in memory, so no key reaches a disk.
fn tls_options(ssl: &Tls, files: &mut Vec<File>) -> io::Result<TlsOptions> {
    if ssl.server_name().is_some() {
        return Err(io::Error::other(
            "MongoDB does not support `server_name_indication`",
        ));
    }
    let mut path = |parts: &[&Pem]| {
        let mut file = File::from(memfd_create("mongodb-tls", MFdFlags::MFD_CLOEXEC)?);
        for part in parts {
            writeln!(file, "{}", part.text())?;
        }
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        files.push(file);
        io::Result::Ok(Some(path.into()))
    };
    let mut options = TlsOptions::default();
    options.allow_invalid_certificates = Some(ssl.verify == Verify::None);
    if let Some(bundle) = &ssl.cacertfile {
        options.ca_file_path = path(&[bundle])?;
    }
    if let (Some(chain), Some(key)) = (&ssl.certfile, &ssl.keyfile) {
        options.cert_key_file_path = path(&[chain, key])?;
    }
    Ok(options)
}
