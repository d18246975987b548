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
pub struct ImportArguments {
    /// The broker's `node.data_dir`, or a checkpoint
    #[arg(long, value_name = "FOLDER", required_unless_present = "url")]
    pub data_dir: Option<PathBuf>,
    /// Archive to read, or `emqx-api`
    #[arg(long, value_name = "FILE")]
    pub from: PathBuf,
    /// With `--from emqx-api`: the address of EMQX's dashboard, with `http://` or `https://`
    #[arg(conflicts_with_all = ["reason", "include_access", "dry_run", "yes", "confirm"])]
    pub url: Option<String>,
    /// What is restored of an archive.
    #[command(flatten)]
    pub restore: super::RestoreArguments,
    /// For an empty data directory, the same as `--reason lost-disk`
    #[arg(long, hide = true, conflicts_with = "reason")]
    pub confirm: bool,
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
