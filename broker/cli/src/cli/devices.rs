//! The grammar of `skein devices`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use wire_text::Encoding;

use super::BrokerArguments;

/// Manages the enrolled devices of a running broker.
#[derive(Debug, Subcommand)]
pub enum DevicesCommand {
    /// Give each device a secret that works only with its own client ID, and print the secrets once as CSV
    #[command(alias = "enroll")]
    Enrol(EnrolArguments),
    /// List devices, with when they were last seen and why they left
    List {
        /// Only devices that have been offline for at least this long, such as 1h
        #[arg(long, value_name = "DURATION", conflicts_with = "state")]
        missing: Option<String>,
        /// Only devices in this state
        #[arg(long, value_parser = ["online", "offline", "never_connected", "revoked", "unknown"])]
        state: Option<String>,
        /// Only devices whose ID starts with this text
        #[arg(long)]
        prefix: Option<String>,
        /// Maximum number of devices; default: all
        #[arg(long)]
        limit: Option<usize>,
        /// Act within this isolated tenant, with its own device IDs
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete the credentials, sessions, wills, ACL rules and last-seen records of devices, and ban their IDs
    Remove(RemoveArguments),
    /// Disconnect a device, end its session, and refuse its secret and its certificate from now on
    Revoke {
        /// Device ID
        id: String,
        /// Act within this isolated tenant, with its own device IDs
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show a device
    Show {
        /// Device ID
        id: String,
        /// Act within this isolated tenant, with its own device IDs
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// The arguments of `skein devices enrol`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("devices").required(true).args(["ids", "names", "count"])))]
pub struct EnrolArguments {
    /// Device IDs
    #[arg(value_name = "ID")]
    pub ids: Vec<String>,
    /// File with one device ID per line
    #[arg(long, value_name = "FILE")]
    pub names: Option<PathBuf>,
    /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
    #[arg(long, value_name = "LABEL", conflicts_with_all = ["ids", "count"])]
    pub encoding: Option<Encoding>,
    /// Number of devices, which are named by the prefix and a number
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub count: Option<u32>,
    /// Number of the first device
    #[arg(long, default_value_t = 1, conflicts_with_all = ["ids", "names"])]
    pub first: u32,
    /// Prefix of the numbered IDs
    #[arg(long, default_value = "device-", conflicts_with_all = ["ids", "names"])]
    pub prefix: String,
    /// Write the secrets to this new file, which only you can read
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Give existing devices and users a new secret, and lift their revocation
    #[arg(long)]
    pub replace: bool,
    /// Act within this isolated tenant, with its own device IDs
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// The arguments of `skein devices remove`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("devices").required(true).multiple(true).args(["ids", "names", "prefix", "tenant"])))]
#[command(group(ArgGroup::new("selection").args(["ids", "names", "prefix"])))]
pub struct RemoveArguments {
    /// Device IDs
    #[arg(value_name = "ID")]
    pub ids: Vec<String>,
    /// File with one device ID per line
    #[arg(long, value_name = "FILE")]
    pub names: Option<PathBuf>,
    /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
    #[arg(long, value_name = "LABEL", conflicts_with_all = ["ids", "prefix"])]
    pub encoding: Option<Encoding>,
    /// All enrolled devices whose ID starts with this text
    #[arg(long)]
    pub prefix: Option<String>,
    /// All enrolled devices of this tenant; if tenants are isolated, all its sessions, users and retained messages. With IDs or a prefix: those devices of an isolated tenant
    #[arg(long)]
    pub tenant: Option<String>,
    /// Also delete the retained messages that match this filter, which must contain `${clientid}` for each device's ID
    #[arg(long, value_name = "FILTER")]
    pub retained: Option<String>,
    /// Also ban the IDs that the broker does not know. Without this, they are skipped, and the command exits with 1
    #[arg(long, conflicts_with_all = ["prefix", "tenant"])]
    pub ban_unknown: bool,
    /// Remove them. Without this, the command only shows what it would remove, and exits with 1
    #[arg(long)]
    pub yes: bool,
    /// Remove nothing unless the devices are those of the preview that printed this tag
    #[arg(long, value_name = "TAG", requires = "yes", conflicts_with_all = ["ids", "names"])]
    pub if_match: Option<String>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
