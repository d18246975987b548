//! API keys: those of `api.key_file`, and a local key for users who can read the data directory.

use core::net::{Ipv4Addr, SocketAddr};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use broker_api::{Accounts, KeyLine, KeyRing, Keys, LiveConfig, Role, Scopes};
use broker_config::Config;
use broker_config::value::LogFormat;
use broker_control::write_private;

use crate::file_watch::FileWatch;

/// The currently valid API keys.
pub(crate) struct ApiKeys {
    local: KeyLine,
    secret: String,
    key_path: PathBuf,
    pub(crate) ring: KeyRing,
    pub(crate) files: FileWatch,
    /// The users and keys that the configuration itself holds.
    pub(crate) live: LiveConfig,
}

impl ApiKeys {
    /// Generates the local key from the secret bytes `random`, and loads the other keys.
    ///
    /// # Errors
    ///
    /// If the key file or the configured accounts are invalid.
    pub(crate) fn new(config: &Config, random: [u8; 32]) -> anyhow::Result<Self> {
        let (local, secret) = KeyLine::new(
            KeyLine::LOCAL_NAME,
            (Role::Administrator, Scopes::default()),
            None,
            random,
        )?;
        let mut keys = Self {
            local,
            secret,
            key_path: Path::new(&config.node.data_dir).join(broker_config::API_KEY_FILE),
            ring: KeyRing::default(),
            files: FileWatch::default(),
            live: LiveConfig::default(),
        };
        keys.replace(keys.read(config)?);
        keys.live.set_accounts(Accounts::read(config)?);
        Ok(keys)
    }

    /// Loads the key file of `config` and adds the local key.
    ///
    /// # Errors
    ///
    /// As [`Self::new`].
    pub(crate) fn read(&self, config: &Config) -> anyhow::Result<(Keys, FileWatch)> {
        let file = &config.api.key_file;
        let files = FileWatch::new([file]).with_hashes();
        let text = if file.is_empty() {
            String::new()
        } else {
            let text = broker_config::read_regular_text(file);
            text.with_context(|| format!("`api.key_file`: can't read {file}"))?
        };
        let keys = Keys::parse(&format!("{}\n{text}", self.local));
        // Line 1 is the local key, which is not in the file.
        keys.map(|keys| (keys, files)).map_err(|(line, problem)| {
            anyhow!("`api.key_file`: {file}: line {}: {problem}", line - 1)
        })
    }

    /// Activates what [`Self::read`] has returned.
    pub(crate) fn replace(&mut self, (keys, files): (Keys, FileWatch)) {
        self.ring.replace(keys);
        self.files = files;
    }

    /// Writes the local key and the API address to owner-only files, for the command line.
    ///
    /// # Errors
    ///
    /// If the folder can't be written to.
    pub(crate) fn write(&self, address: &str) -> anyhow::Result<()> {
        let key = format!("{}:{}\n", KeyLine::LOCAL_NAME, self.secret);
        let address = format!("{address}\n");
        let address_path = self
            .key_path
            .with_file_name(broker_config::API_ADDRESS_FILE);
        for (file, line) in [(&self.key_path, key), (&address_path, address)] {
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
        // `skein dashboard login` can issue another link.
        _ = io::stdout().write_all(format!("{line}\n").as_bytes());
    }

    /// Removes the address file of an earlier run, when the API is disabled.
    pub(crate) fn remove_address_file(&self) {
        // A stale file only causes a connection error in the command line.
        _ = fs::remove_file(
            self.key_path
                .with_file_name(broker_config::API_ADDRESS_FILE),
        );
    }
}
