//! The grammar of `skein tenants`.

use clap::Subcommand;

use crate::BrokerArguments;

/// Subcommands of `skein tenants`.
#[derive(Debug, Subcommand)]
pub enum TenantsCommand {
    /// List the tenants, with their usage on all nodes
    List(BrokerArguments),
    /// Remove a tenant with its keys, sessions, messages, devices and users
    Remove {
        /// The tenant's name
        name: String,
        /// Remove it. Without this, the command only shows what it would remove, and exits with 1
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Create a tenant, or change its limits
    Set {
        /// The tenant's name
        name: String,
        /// Keys of the section `tenants`, such as `max_connections=100`. An empty value resets one to the default
        #[arg(value_name = "KEY=VALUE", value_parser = limit)]
        limits: Vec<(String, String)>,
        /// A note for operators, such as the plan
        #[arg(long)]
        description: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show a tenant's limits and usage
    Show {
        /// The tenant's name
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

fn limit(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
