//! The grammar of `skein data backup`, and of a restore.

use std::path::PathBuf;

use broker_control::{RestoreReason, RestoreRequest};
use clap::{Args, Subcommand, ValueEnum};

use crate::BrokerArguments;

/// Manages the backup archives of a running broker.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Delete an archive
    Delete {
        /// Name of the archive
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List archives, the newest first
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write a backup archive into the broker's data directory
    Make {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show what an archive would return. With `--reason`, the broker restarts and restores it
    Restore {
        /// Name of the archive
        name: String,
        /// What is restored.
        #[command(flatten)]
        restore: RestoreArguments,
        /// Restore without `--reason`
        #[arg(long, hide = true)]
        discard_newer: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Download an archive to a local file
    Save {
        /// Name of the archive
        name: String,
        /// Output file, which must not exist yet
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// The decision to restore an archive.
#[derive(Args, Clone, Copy, Debug)]
pub struct RestoreArguments {
    /// What has happened; required to restore over existing data
    #[arg(long)]
    pub reason: Option<Reason>,
    /// Also return API keys, dashboard users, MQTT users, ACL rules, bans, tenants, listeners and the other access settings to the
    /// state of the archive, so that deleted accounts and old passwords work again
    #[arg(long)]
    pub include_access: bool,
    /// Only show what would return
    #[arg(long)]
    pub dry_run: bool,
    /// Confirm a restore that ends authentication, an ACL source, isolation or TLS
    #[arg(long)]
    pub yes: bool,
}

/// What has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Reason {
    /// Something was deleted or changed. Access control stays as it is
    Mistake,
    /// This broker has lost its data. Everything returns
    LostDisk,
    /// A backup is tested. Everything returns, in a copy that connects to no outside system
    Drill,
    /// This standby takes over. It is such a copy until `skein data confirm`
    LostSite,
}

impl RestoreArguments {
    pub(crate) fn request(self) -> RestoreRequest {
        RestoreRequest {
            reason: self.reason.map(|reason| match reason {
                Reason::Mistake => RestoreReason::Mistake,
                Reason::LostDisk => RestoreReason::LostDisk,
                Reason::Drill => RestoreReason::Drill,
                Reason::LostSite => RestoreReason::LostSite,
            }),
            include_access: self.include_access,
        }
    }
}
