//! Connections to `MongoDB`.
//!
//! The driver speaks TLS through OpenSSL, because its rustls feature would bring in aws-lc.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use broker_values::{Address, Verify};
use mongodb::options::{ClientOptions, Credential, ServerAddress, Tls, TlsOptions};
use mongodb::{Client, Database};
use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::{Login, Trust};

/// A `MongoDB` deployment.
#[derive(Clone, Debug)]
pub struct MongoServers {
    /// Hosts and ports. A single one is used directly; several are seeds from which the driver discovers the others.
    pub addresses: Vec<Address>,
    /// Credentials; an empty name disables authentication.
    pub login: Login,
    /// The authentication database (`authSource`).
    pub login_database: String,
    /// The database to query.
    pub database: String,
    /// TLS settings; `None` disables TLS.
    pub trust: Option<Trust>,
}

/// Creates clients for one deployment.
pub struct Dialer {
    /// The driver's options, to which the caller adds its pool size and timeouts.
    pub options: ClientOptions,
    database: String,
    files: Arc<[File]>,
    trust: Option<Trust>,
}

/// A client with its connection pool.
pub struct Session {
    /// The configured database.
    pub database: Database,
    /// The paths in the client's options are valid while these are open.
    _files: Arc<[File]>,
}

impl Dialer {
    /// Prepares the settings, without connecting.
    ///
    /// # Errors
    ///
    /// The TLS settings cannot be passed to the driver.
    pub fn new(servers: &MongoServers) -> io::Result<Self> {
        let mut options = ClientOptions::default();
        let addresses = servers.addresses.iter();
        let hosts = addresses.map(|(host, port)| ServerAddress::Tcp {
            host: host.to_ascii_lowercase(),
            port: Some(*port),
        });
        options.hosts = hosts.collect();
        // A single server may be reachable only at this address, not at the one that its replica set announces.
        options.direct_connection = Some(options.hosts.len() == 1);
        options.app_name = Some("skein".to_owned());
        let (name, password) = servers.login.parts();
        options.credential = name.map(|name| {
            let mut credential = Credential::default();
            credential.username = Some(name.to_owned());
            credential.password = password.map(ToOwned::to_owned);
            credential.source = Some(servers.login_database.clone());
            credential
        });
        let mut files = Vec::new();
        if let Some(trust) = &servers.trust {
            options.tls = Some(Tls::Enabled(tls_options(trust, &mut files)?));
        }
        Ok(Self {
            options,
            database: servers.database.clone(),
            files: files.into(),
            trust: servers.trust.clone(),
        })
    }

    /// Creates a client, which connects in the background on the current runtime.
    ///
    /// # Errors
    ///
    /// The driver refuses the options, or no server is trusted.
    pub fn open(&self) -> Result<Session, String> {
        self.trust.iter().try_for_each(Trust::check_not_emptied)?;
        let client = Client::with_options(self.options.clone());
        let client = client.map_err(|error| error.kind.to_string())?;
        Ok(Session {
            database: client.database(&self.database),
            _files: Arc::clone(&self.files),
        })
    }
}

/// Builds the TLS options. The driver reads certificates only from files, so this adds in-memory ones to `files`,
/// and no key reaches a disk. The driver trusts the system's CAs in addition.
fn tls_options(trust: &Trust, files: &mut Vec<File>) -> io::Result<TlsOptions> {
    if trust.server_name.is_some() {
        return Err(io::Error::other(
            "MongoDB does not support `server_name_indication`",
        ));
    }
    let mut path = |parts: &[&str]| {
        let mut file = File::from(memfd_create("mongodb-tls", MFdFlags::MFD_CLOEXEC)?);
        for part in parts {
            writeln!(file, "{part}")?;
        }
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        files.push(file);
        io::Result::Ok(Some(path.into()))
    };
    let mut options = TlsOptions::default();
    options.allow_invalid_certificates = Some(trust.verify == Verify::None);
    if !trust.authorities.is_empty() {
        options.ca_file_path = path(&[&trust.pem()])?;
    }
    if let Some(identity) = &trust.identity {
        options.cert_key_file_path = path(&[&identity.chain, &identity.key])?;
    }
    Ok(options)
}
