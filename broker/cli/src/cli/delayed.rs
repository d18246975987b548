//! The grammar of `skein delayed`.

use clap::Subcommand;

use super::BrokerArguments;

/// Subcommands of `skein delayed`.
#[derive(Debug, Subcommand)]
pub enum DelayedCommand {
    /// Withdraw the delayed messages with a topic, of a publisher, or both
    Cancel {
        /// The topic without `$delayed/SECONDS/`, or a filter such as `orders/7/#`
        #[arg(required_unless_present = "client")]
        filter: Option<String>,
        /// Only messages that the client with this ID has published
        #[arg(long, value_name = "ID")]
        client: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List delayed messages
    List {
        /// Only topics that match this filter, without `$delayed/SECONDS/`
        filter: Option<String>,
        /// Only messages that the client with this ID has published
        #[arg(long, value_name = "ID")]
        client: Option<String>,
        /// Maximum number of rows
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}
