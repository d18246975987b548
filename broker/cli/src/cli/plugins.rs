//! The grammar of `skein plugins`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::BrokerArguments;

/// Creates, packs and manages plugins.
#[derive(Debug, Subcommand)]
pub enum PluginsCommand {
    /// Allow one upload of a package to the broker on this machine, for 5 minutes
    Allow {
        /// The package's SHA-256 checksum
        sha256: String,
        /// Configuration file of the broker
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Show the configuration of a plugin, or change it
    Configure {
        /// Which plugin.
        #[command(flatten)]
        plugin: OnePlugin,
        /// Settings to change. A value is JSON unless the schema says that it is a string; KEY= resets it
        #[arg(value_name = "KEY=VALUE")]
        settings: Vec<String>,
    },
    /// Install or upgrade a plugin on all nodes
    Install {
        /// The package, name-version.tar.gz
        package: PathBuf,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the installed plugins in the order in which they are called
    List(BrokerArguments),
    /// Create a folder with the Rust source of a new plugin
    New {
        /// Lower-case letters, digits and _
        name: String,
    },
    /// Write name-version.tar.gz into the current folder
    Pack {
        /// The folder with plugin.json, README.md and config.schema.json
        #[arg(default_value = ".")]
        folder: PathBuf,
        /// The compiled module; by default plugin.wasm in the folder, or else Cargo's release build
        #[arg(long, value_name = "FILE")]
        module: Option<PathBuf>,
    },
    /// Start a plugin
    Start(OnePlugin),
    /// Stop a plugin, and keep its configuration
    Stop(OnePlugin),
    /// Stop a plugin and delete it from all nodes
    Uninstall(OnePlugin),
}

/// An installed plugin.
#[derive(Args, Debug)]
pub struct OnePlugin {
    /// The plugin's name
    pub name: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
