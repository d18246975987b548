//! The grammar of `skein schemas`.

use std::path::PathBuf;

use clap::Subcommand;

use super::BrokerArguments;

/// Subcommands of `skein schemas`.
#[derive(Debug, Subcommand)]
pub enum SchemasCommand {
    /// Add a schema from its files
    Add {
        /// The name by which rules call it
        name: String,
        /// The main file. Its extension gives the type: .proto, .avsc, or .json for JSON Schema
        file: PathBuf,
        /// The files that it imports or refers to, directly or not
        imports: Vec<PathBuf>,
        /// Replace the existing schema of this name
        #[arg(long)]
        replace: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete a schema that no rule uses
    Delete {
        /// The schema's name
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List schemas
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}
