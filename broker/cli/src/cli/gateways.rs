//! The arguments of `skein gateways`.

use clap::{Args, Subcommand};

use super::BrokerArguments;

/// Lists or manages gateways.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct GatewaysArguments {
    /// The subcommand; without one, the gateways are listed.
    #[command(subcommand)]
    pub command: Option<GatewayCommand>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// What to do with one gateway.
#[derive(Clone, Debug, Subcommand)]
pub enum GatewayCommand {
    /// List a gateway's clients
    Clients(OneGateway),
    /// Show a gateway's counters
    Metrics(OneGateway),
    /// Show a gateway's state and settings as JSON
    Show(OneGateway),
    /// Start a configured gateway; this persists across restarts
    Start(OneGateway),
    /// Stop a gateway and disconnect its clients; this persists across restarts
    Stop(OneGateway),
}

/// A gateway of a broker.
#[derive(Args, Clone, Debug)]
pub struct OneGateway {
    /// The gateway: stomp, mqttsn, coap or lwm2m
    pub name: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
