//! The grammar of `skein data backup`.

use std::path::PathBuf;

use clap::Subcommand;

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
    /// Restore an archive at the broker's next start; it replaces sessions, retained messages and settings of the same name,
    /// and keeps access control
    Restore {
        /// Name of the archive
        #[arg(required_unless_present = "cancel")]
        name: Option<String>,
        /// Cancel a scheduled restore
        #[arg(long, conflicts_with = "name")]
        cancel: bool,
        /// Replace the run-time settings with those of the archive instead of merging them. Newer ones are removed, and with an
        /// action its unsent buffer
        #[arg(long, conflicts_with = "cancel")]
        replace: bool,
        /// Also restore API keys, dashboard users, MQTT users, ACL rules, bans and access settings, so that deleted accounts and old
        /// passwords work again
        #[arg(long, conflicts_with = "cancel")]
        include_access: bool,
        /// Confirm a restore that ends authentication or the ACL
        #[arg(long, conflicts_with = "cancel")]
        yes: bool,
        /// Only list what the restore would keep and replace
        #[arg(long, conflicts_with = "cancel")]
        dry_run: bool,
        /// Restore even over data that the broker acknowledges from now on. Otherwise such data puts the restore on hold
        #[arg(long, conflicts_with = "cancel")]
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
