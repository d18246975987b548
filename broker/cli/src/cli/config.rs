//! The grammar of `skein config`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{ApiArguments, BrokerArguments, MigrateArguments};

/// Subcommands of `skein config`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Apply FILE to a running broker or cluster as one version: on all live nodes, or on none
    Apply {
        /// Configuration file; its includes and environment variables are resolved here
        file: PathBuf,
        /// Also undo the run-time changes that FILE lacks, such as a rule that was deleted from it
        #[arg(long)]
        prune: bool,
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Confirm a change that ends protection, cuts off stored users or deletes messages
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Check FILE and every file that it names, as `skein run` would; exit code 1 if there is an error
    Check {
        /// Configuration file
        file: PathBuf,
    },
    /// Compare a running broker's values with FILE, or else with its own configuration file; exit code 1 if they differ, if a value
    /// waits for a restart, or if a run-time change overrides the file
    Diff {
        /// Show what `config apply FILE` would change; without it, what a reload or restart would
        file: Option<PathBuf>,
        /// Show what `config apply FILE --prune` would change, to detect drift
        #[arg(long, requires = "file")]
        prune: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Print an example configuration file, with every setting commented out
    Example,
    /// Print a running broker's configuration, with its run-time changes, as one file; environment variables stand for the
    /// secrets, and a node's name and addresses are included only with --node
    Export(ConfigExportArguments),
    /// Print a running broker's value of KEY, or all values of a section with their origins
    Get {
        /// A key or a section, such as log.level or mqtt
        #[arg(value_name = "KEY")]
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the last changes of a running broker's configuration, with their versions and authors
    History {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Make a running broker read its configuration file again; an invalid file changes nothing
    Reload {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Undo a run-time change, so that the configuration file applies again
    Reset {
        /// The key, such as log.level
        #[arg(value_name = "KEY")]
        name: String,
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Confirm a change that ends protection, cuts off stored users or deletes messages
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Restore the values of an earlier version, as a new version
    Rollback {
        /// A version that `skein config history` lists, or the one before its oldest
        #[arg(value_name = "VERSION")]
        to: u64,
        /// Also restore dashboard users and API keys, so that revoked keys and passwords work again
        #[arg(long)]
        include_accounts: bool,
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Confirm a change that ends protection, cuts off stored users or deletes messages
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Change a value at run time; the change persists across restarts
    Set {
        /// The key, such as log.level
        #[arg(value_name = "KEY")]
        name: String,
        /// The value, as in a configuration file
        value: String,
        /// Show the result without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Confirm a change that ends protection, cuts off stored users or deletes messages
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List a running broker's effective values and their origins; if none responds, the values that it would start with
    Show {
        /// The target broker.
        #[command(flatten)]
        api: ApiArguments,
        /// No effect: origins are always shown
        #[arg(long)]
        origin: bool,
        /// Print one JSON array
        #[arg(long)]
        json: bool,
    },
    /// Print the configuration of EMQX or Mosquitto as one of Skein, and on standard error what was dropped or differs;
    /// exit code 1 if a restriction can't be translated, or if `config check` would refuse the result
    Migrate(MigrateArguments),
}

/// Arguments of `skein config export`.
#[derive(Args, Debug)]
pub struct ConfigExportArguments {
    /// Write to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Keep the secrets in the configuration file
    #[arg(long, requires = "output", conflicts_with = "secrets_file")]
    pub with_secrets: bool,
    /// Write the variables with the secrets to this new file, for a shell or systemd
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    pub secrets_file: Option<PathBuf>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
