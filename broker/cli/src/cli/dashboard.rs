//! The commands for the web dashboard.

use clap::Subcommand;

use crate::BrokerArguments;

/// Manages access to the web dashboard.
#[derive(Debug, Subcommand)]
pub enum DashboardCommand {
    /// Print a one-time link that creates an administrator or resets a password
    Login {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}
