//! The grammar of `skein config`.

use std::path::PathBuf;

use clap::Subcommand;

use super::{BrokerArguments, MigrateArguments};

/// Looks at a configuration, or changes that of a running broker.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Check FILE and every file that it names, as `skein run` would; exit code 1 if there is a mistake
    Check {
        /// Configuration file
        file: PathBuf,
    },
    /// Show which values a running broker has other ones of than its configuration now says: those that a reload or its next
    /// start would change; exit code 1 if there are any
    Diff {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write a file to begin with, in which every line is a commented example
    Example,
    /// List the last changes of a running broker's configuration, with their versions and authors
    History {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have a running broker take back a change, so that the configuration file holds again
    Reset {
        /// The key, such as log.level
        #[arg(value_name = "KEY")]
        name: String,
        /// Change nothing, and say what would follow
        #[arg(long)]
        dry_run: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Restore the values of an earlier version, as a new version
    Rollback {
        /// A version that `skein config history` lists, or the one before its oldest
        #[arg(value_name = "VERSION")]
        to: u64,
        /// Change nothing, and say what would follow
        #[arg(long)]
        dry_run: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have a running broker change a value, now and after each start
    Set {
        /// The key, such as log.level
        #[arg(value_name = "KEY")]
        name: String,
        /// The value, as in a configuration file
        value: String,
        /// Change nothing, and say what would follow
        #[arg(long)]
        dry_run: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List every value in force and where it came from, of a running broker; if none answers, those with which it would start
    Show {
        /// Configuration file of the broker, which says where it is asked; without one /etc/skein/skein.conf if it is there
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// File with an API key, `name:secret`; without one `api.key` in the broker's data folder
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
        /// Changes nothing: origins are always shown
        #[arg(long)]
        origin: bool,
        /// One JSON array instead of lines
        #[arg(long)]
        json: bool,
    },
    /// Print the configuration of EMQX or Mosquitto as one of Skein, and on standard error what was dropped or differs;
    /// exit code 1 if a restriction can't be translated, or if `config check` would refuse the result
    Migrate(MigrateArguments),
}
