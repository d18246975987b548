//! The grammar of `skein alarms webhook`.

use clap::Subcommand;

use crate::BrokerArguments;

/// Subcommands of `skein alarms`.
#[derive(Debug, Subcommand)]
pub enum AlarmsCommand {
    /// Send alarms to a chat service or another webhook
    #[command(subcommand)]
    Webhook(WebhookCommand),
}

/// Subcommands of `skein alarms webhook`.
#[derive(Debug, Subcommand)]
pub enum WebhookCommand {
    /// Add a webhook
    #[command(mut_arg("api_url", |it| it.long("api-url").alias(None)))]
    Add {
        /// Letters, digits, `_` and `-`
        name: String,
        /// The message format
        #[arg(long, default_value = "generic", value_parser = ["generic", "slack", "teams", "dingtalk", "feishu", "wecom"])]
        preset: String,
        /// The webhook's URL, or `file://` and the path of a file on every node that contains it
        #[arg(long)]
        url: String,
        /// The minimum severity of the alarms that are sent
        #[arg(long, default_value = "warning", value_parser = ["warning", "critical"])]
        severity: String,
        /// The secret of a `dingtalk` or `feishu` bot that checks signatures
        #[arg(long, value_name = "SECRET")]
        signing_secret: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete a webhook
    Delete {
        /// The webhook's name
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the webhooks, with this node's deliveries
    List(BrokerArguments),
    /// Send a test message; exit code 1 if it is not accepted
    Test {
        /// The webhook's name
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}
