//! The grammar of `skein config migrate` and `skein data import`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::BrokerArguments;

/// Brokers whose configuration can be translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OtherBroker {
    /// EMQX 5
    Emqx,
    /// Mosquitto 2
    Mosquitto,
}

/// Which configuration is translated.
#[derive(Args, Clone, Debug)]
pub struct MigrateArguments {
    /// The broker that the configuration is for
    #[arg(long, value_name = "BROKER")]
    pub from: OtherBroker,
    /// A mosquitto.conf; or emqx.conf, cluster.hocon or both, which EMQX's environment variables override or replace
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Key file from `skein cluster keygen`; without one, EMQX's node discovery is written as a comment
    #[arg(long, value_name = "FILE")]
    pub cluster_key: Option<PathBuf>,
}

/// What is imported, and where to.
#[derive(Args, Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct ImportArguments {
    /// The broker's `node.data_dir`, or a checkpoint
    #[arg(long, value_name = "FOLDER", required_unless_present = "url")]
    pub data_dir: Option<PathBuf>,
    /// Archive to read, or `emqx-api`
    #[arg(long, value_name = "FILE")]
    pub from: PathBuf,
    /// With `--from emqx-api`: the address of EMQX's dashboard, with `http://` or `https://`
    #[arg(conflicts_with = "replace")]
    pub url: Option<String>,
    /// Replace sessions, retained messages, run-time settings and files with those of the archive, but keep access control.
    /// Without this, a session or retained message that exists is an error, and the others are kept
    #[arg(long)]
    pub replace: bool,
    /// Also replace API keys, dashboard users, MQTT users, ACL rules, bans and access settings, so that deleted accounts and old
    /// passwords work again
    #[arg(long, requires = "replace")]
    pub include_access: bool,
    /// Confirm an import that ends authentication or the ACL
    #[arg(long, conflicts_with = "url")]
    pub yes: bool,
    /// This copy replaces the original broker. Without this, it connects to no outside system and does not join the original's
    /// cluster until `skein data confirm`
    #[arg(long, conflicts_with = "url")]
    pub confirm: bool,
    /// Only list what the import would keep, replace and connect to
    #[arg(long, conflicts_with = "url")]
    pub dry_run: bool,
    /// File with an API key of EMQX, `key:secret`; without one, the URL must have `key:secret@` before the host
    #[arg(long, value_name = "FILE", requires = "url")]
    pub emqx_key: Option<PathBuf>,
    /// CA bundle (PEM) used to verify EMQX; without one, the system's CAs
    #[arg(long, value_name = "FILE", requires = "url")]
    pub emqx_cacert: Option<PathBuf>,
    /// The running broker that EMQX's data is copied to.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
