//! The grammar of `skein rule-engine`.

use clap::{Args, Subcommand};

use super::{BrokerArguments, DeadLettersCommand};

/// The SQL rules of a running broker.
#[derive(Debug, Subcommand)]
pub enum RuleEngineCommand {
    /// Create a rule
    Add(NewRule),
    /// Manage the inputs on which a rule has failed
    #[command(subcommand)]
    DeadLetters(DeadLettersCommand),
    /// Delete a rule with its dead letters
    Delete {
        /// The rule's ID
        id: String,
        /// Confirm the deletion of its waiting inputs and dead letters
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the rules
    List(BrokerArguments),
    /// Show a rule with its metrics and its last errors
    Show {
        /// The rule's ID
        id: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Run a statement on a sample event and print its output; exit code 1 if there is none
    Test(RuleSample),
}

/// A rule to create.
#[derive(Args, Debug)]
pub struct NewRule {
    /// The rule's ID: letters, digits, `_` and `-`
    pub id: String,
    /// The SQL statement
    pub sql: String,
    /// Publish each output to this topic, which may contain placeholders such as `${clientid}`
    #[arg(long, value_name = "TOPIC")]
    pub republish: Option<String>,
    /// Payload template of the republished message; by default the output as JSON
    #[arg(long, value_name = "TEMPLATE", requires = "republish")]
    pub payload: Option<String>,
    /// QoS of the republished message; by default that of the input
    #[arg(long, value_parser = clap::value_parser!(u8).range(..=2), requires = "republish")]
    pub qos: Option<u8>,
    /// Set the RETAIN flag of the republished message
    #[arg(long, requires = "republish")]
    pub retain: bool,
    /// Write each output to the broker's log
    #[arg(long)]
    pub console: bool,
    /// Send each output to this action of a bridge; can be repeated
    #[arg(long, value_name = "TYPE:NAME")]
    pub action: Vec<String>,
    /// A description of the rule
    #[arg(long, default_value = "")]
    pub description: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// A statement and an event.
#[derive(Args, Debug)]
pub struct RuleSample {
    /// The SQL statement
    pub sql: String,
    /// Topic of the sample message
    #[arg(long)]
    pub topic: Option<String>,
    /// Payload of the sample message
    #[arg(long)]
    pub payload: Option<String>,
    /// Event type, such as `client_connected`
    #[arg(long, default_value = "message_publish")]
    pub event: String,
    /// Further columns, as a JSON object
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub columns: String,
    /// Also show what this action would get, without running it; can be repeated
    #[arg(long, value_name = "TYPE:NAME")]
    pub action: Vec<String>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
