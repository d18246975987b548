//! Who may use the control endpoint: keys from a file, and one for whoever may read the data folder.

use core::net::{Ipv4Addr, SocketAddr};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use broker_api::{Accounts, KeyLine, KeyRing, Keys, LiveConfig, Role, Scopes};
use broker_config::Config;
use broker_config::value::LogFormat;
use broker_control::write_private;

/// Name of the key that is made at each start.
const OWN: &str = "local";

/// All keys that are good now.
pub(crate) struct ApiKeys {
    own: KeyLine,
    secret: String,
    place: PathBuf,
    pub(crate) ring: KeyRing,
    /// The users and keys that the configuration itself holds.
    pub(crate) live: LiveConfig,
}

impl ApiKeys {
    /// Makes a key for this run and reads the others; `chance` is what nobody else knows.
    ///
    /// # Errors
    ///
    /// In one sentence what is wrong with the file.
    pub(crate) fn new(config: &Config, random: [u8; 32]) -> anyhow::Result<Self> {
        let (own, secret) =
            KeyLine::new(OWN, (Role::Administrator, Scopes::default()), None, random)?;
        let keys = Self {
            own,
            secret,
            place: Path::new(&config.node.data_dir).join(broker_config::API_KEY_FILE),
            ring: KeyRing::default(),
            live: LiveConfig::default(),
        };
        keys.ring.replace(keys.read(config)?);
        keys.live.set_accounts(Accounts::read(config)?);
        Ok(keys)
    }

    /// The keys that are good from now on if this configuration holds.
    ///
    /// # Errors
    ///
    /// As [`Self::new`].
    pub(crate) fn read(&self, config: &Config) -> anyhow::Result<Keys> {
        let file = &config.api.key_file;
        let text = if file.is_empty() {
            String::new()
        } else {
            let text = broker_config::read_regular_text(file);
            text.with_context(|| format!("`api.key_file`: can't read {file}"))?
        };
        let keys = Keys::parse(&format!("{}\n{text}", self.own));
        // The first line is our own.
        keys.map_err(|(line, problem)| {
            anyhow!("`api.key_file`: {file}: line {}: {problem}", line - 1)
        })
    }

    /// Writes the key of this run, and the address where it is good, where the owner of the data folder finds them, and
    /// nobody else.
    ///
    /// # Errors
    ///
    /// If the folder can't be written to.
    pub(crate) fn write(&self, address: &str) -> anyhow::Result<()> {
        let key = format!("{OWN}:{}\n", self.secret);
        let address = format!("{address}\n");
        let beside = self.place.with_file_name(broker_config::API_ADDRESS_FILE);
        for (file, line) in [(&self.place, key), (&beside, address)] {
            write_private(file, line.as_bytes())
                .with_context(|| format!("write {}", file.display()))?;
        }
        Ok(())
    }

    /// Prints a link that creates the first administrator, if there is none.
    ///
    /// It goes to standard output, so that it reaches neither log files nor a collector.
    pub(crate) fn print_setup_link(&self, config: &Config, scheme: &str, mut address: SocketAddr) {
        if !config.dashboard.enable || !config.log.console.enable {
            return;
        }
        let Some(path) = self.live.first_setup_link() else {
            return;
        };
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let url = format!("{scheme}://{address}{path}");
        let message = "Open this one-time link to create the dashboard's administrator";
        let line = match config.log.format {
            LogFormat::Json => format!(
                r#"{{"level":"INFO","code":"setup_link","message":"{message}","url":"{url}"}}"#
            ),
            LogFormat::Text => format!("{message}: {url}"),
        };
        // `skein dashboard login` prints another if nobody reads this one.
        _ = io::stdout().write_all(format!("{line}\n").as_bytes());
    }

    /// Removes the address of an earlier run, as this one has none.
    pub(crate) fn withdraw(&self) {
        // Left behind, it leads to where nobody answers, which is said then.
        _ = fs::remove_file(self.place.with_file_name(broker_config::API_ADDRESS_FILE));
    }
}
