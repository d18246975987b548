//! The grammar of `skein connectors`, `skein actions` and `skein sources`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::BrokerArguments;

/// Manages the data bridges of a running broker.
#[derive(Debug, Subcommand)]
pub enum BridgesCommand {
    /// Manage the actions that rules write to
    #[command(subcommand)]
    Actions(ActionsCommand),
    /// Manage the connectors to databases, queues and other brokers
    #[command(subcommand)]
    Connectors(BridgeCommand),
    /// Manage the sources that rules read from
    #[command(subcommand)]
    Sources(BridgeCommand),
}

/// What to do with actions.
#[derive(Debug, Subcommand)]
pub enum ActionsCommand {
    /// The subcommands shared with connectors and sources.
    #[command(flatten)]
    Bridge(BridgeCommand),
    /// Manage the messages that an action could not deliver
    #[command(subcommand)]
    DeadLetters(DeadLettersCommand),
}

/// What to do with the dead-letter queue of an action or a rule.
#[derive(Debug, Subcommand)]
pub enum DeadLettersCommand {
    /// Print all messages with their content, one JSON object per line
    Download(DeadLetterOwner),
    /// List the oldest messages with the reasons
    List {
        /// Which action or rule.
        #[command(flatten)]
        target: DeadLetterOwner,
        /// Maximum number of messages
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Delete all messages
    Purge(DeadLetterOwner),
    /// Send the messages again, or run the rule on them
    Replay(DeadLetterOwner),
}

/// The action or the rule that has a dead-letter queue.
#[derive(Args, Debug)]
pub struct DeadLetterOwner {
    /// An action's type and name, such as `http:alerts`, or a rule's ID
    pub id: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// What to do with connectors, actions or sources.
#[derive(Debug, Subcommand)]
pub enum BridgeCommand {
    /// Create one from a JSON file
    Create(BridgeFile),
    /// Delete one; an action's buffer and dead letters are deleted with it
    Delete {
        /// Which one.
        #[command(flatten)]
        target: BridgeId,
        /// Confirm the deletion of an action's waiting messages and dead letters
        #[arg(long)]
        yes: bool,
    },
    /// Stop one, and keep its settings and its buffer
    Disable(BridgeId),
    /// Start one that is disabled
    Enable(BridgeId),
    /// List all with their status
    List(BrokerArguments),
    /// Show the metrics of an action or a source
    Metrics(BridgeId),
    /// Test the settings in a JSON file without saving them
    Probe(BridgeFile),
    /// Show the settings and the status of one as JSON
    Show(BridgeId),
    /// Replace the settings of one with those in a JSON file
    Update {
        /// Which one, and its settings.
        #[command(flatten)]
        settings: BridgeFile,
        /// Confirm lower limits that delete stored messages
        #[arg(long)]
        yes: bool,
    },
}

/// A connector, an action or a source.
#[derive(Args, Debug)]
pub struct BridgeId {
    /// Type and name, such as `http:alerts`
    #[arg(value_name = "TYPE:NAME")]
    pub id: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// A connector, an action or a source, and its settings.
#[derive(Args, Debug)]
pub struct BridgeFile {
    /// Which one.
    #[command(flatten)]
    pub target: BridgeId,
    /// JSON file with the settings; - is standard input
    pub file: PathBuf,
}
