//! The grammar of `skein streams` and `skein queues`.

use clap::{Args, Subcommand};

use super::BrokerArguments;

/// The streams of a running broker.
#[derive(Debug, Subcommand)]
pub enum StreamsCommand {
    /// Declare a stream
    Add(StreamSettings),
    /// Change the limits of a stream
    Set {
        /// Which stream, and its settings.
        #[command(flatten)]
        stream: StreamSettings,
        /// Confirm lower limits that delete stored messages
        #[arg(long)]
        yes: bool,
    },
    /// Run a rule on the stored messages
    Replay {
        /// Which messages.
        #[command(flatten)]
        range: StreamRange,
        /// The rule's ID
        #[arg(long)]
        rule: String,
    },
    /// The commands that queues have too.
    #[command(flatten)]
    Shared(StreamCommand),
}

/// The queues of a running broker.
#[derive(Debug, Subcommand)]
pub enum QueuesCommand {
    /// Declare a queue
    Add(QueueSettings),
    /// Change the limits and delivery settings of a queue
    Set {
        /// Which queue, and its settings.
        #[command(flatten)]
        queue: QueueSettings,
        /// Confirm lower limits that delete stored messages
        #[arg(long)]
        yes: bool,
    },
    /// Manage the messages that have reached the delivery limit
    #[command(subcommand)]
    DeadLetters(QueueDeadLettersCommand),
    /// The commands that streams have too.
    #[command(flatten)]
    Shared(StreamCommand),
}

/// What to do with the dead letters of a queue.
#[derive(Debug, Subcommand)]
pub enum QueueDeadLettersCommand {
    /// Print the oldest messages
    List {
        /// Which messages.
        #[command(flatten)]
        range: StreamRange,
        /// Maximum number of messages
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Delete all messages
    Purge(StreamName),
    /// Move the messages back to the queue
    Replay(StreamName),
}

/// A command for streams and queues alike.
#[derive(Debug, Subcommand)]
pub enum StreamCommand {
    /// Delete the declaration and all messages
    Delete {
        /// Which one.
        #[command(flatten)]
        target: StreamName,
        /// Confirm the deletion of its messages
        #[arg(long)]
        yes: bool,
    },
    /// List all, with their depth and lag
    List(BrokerArguments),
    /// Delete all messages
    Purge(StreamName),
    /// Print stored messages, without settling them
    Read {
        /// Which messages.
        #[command(flatten)]
        range: StreamRange,
        /// Maximum number of messages
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Show the settings and the state as JSON
    Show(StreamName),
}

/// One stream or queue.
#[derive(Args, Debug)]
pub struct StreamName {
    /// Name of the stream or queue
    pub name: String,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// A selection of stored messages.
#[derive(Args, Debug)]
pub struct StreamRange {
    /// Which stream.
    #[command(flatten)]
    pub target: StreamName,
    /// `earliest`, an offset, an RFC 3339 time, or an age such as `-1h`
    #[arg(long, default_value = "earliest", allow_hyphen_values = true)]
    pub start: String,
    /// Stop before this offset
    #[arg(long, value_name = "OFFSET")]
    pub end: Option<u64>,
    /// Only topics that match this filter
    #[arg(long, value_name = "FILTER")]
    pub topic: Option<String>,
}

/// What a stream or queue stores.
#[derive(Args, Debug)]
pub struct StreamSettings {
    /// Which stream.
    #[command(flatten)]
    pub target: StreamName,
    /// Topic filter of the messages to store; required by `add`
    pub filter: Option<String>,
    /// Delete messages after this time, or `infinity`; initially `7d`
    #[arg(long, value_name = "DURATION")]
    pub max_age: Option<String>,
    /// Limit on the size of the messages, such as `10GB`; initially `infinity`
    #[arg(long, value_name = "SIZE")]
    pub max_bytes: Option<String>,
    /// Limit on the number of messages; initially `infinity`
    #[arg(long, value_name = "NUMBER")]
    pub max_messages: Option<String>,
    /// Keep only the last message of each key
    #[arg(long)]
    pub last_value: bool,
    /// The key of a message, such as `message.topic`; by default the publisher's client ID
    #[arg(long, value_name = "EXPRESSION")]
    pub key_expression: Option<String>,
}

/// What a queue stores, and how it delivers.
#[derive(Args, Debug)]
pub struct QueueSettings {
    /// What it stores.
    #[command(flatten)]
    pub stream: StreamSettings,
    /// Failed deliveries after which a message is a dead letter; initially 20
    #[arg(long, value_name = "NUMBER")]
    pub max_deliveries: Option<u32>,
    /// Publish dead letters to this topic instead of keeping them
    #[arg(long, value_name = "TOPIC")]
    pub dead_letter_topic: Option<String>,
    /// Deliver a message only when the earlier ones with its key are settled
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub ordered: Option<bool>,
    /// Deliver a message again if it is not acknowledged in this time; initially `30s`
    #[arg(long, value_name = "DURATION")]
    pub ack_timeout: Option<String>,
    /// Unacknowledged deliveries per consumer; initially 32
    #[arg(long, value_name = "NUMBER")]
    pub prefetch: Option<u16>,
    /// First delay before a failed message is delivered again; initially `1s`
    #[arg(long, value_name = "DURATION")]
    pub retry_delay: Option<String>,
    /// The delay doubles up to this; initially `1m`
    #[arg(long, value_name = "DURATION")]
    pub max_retry_delay: Option<String>,
    /// At a limit: `refuse_publisher` or `drop_oldest`; initially the first, except in a last-value queue
    #[arg(long, value_name = "POLICY")]
    pub overflow: Option<String>,
    /// Delete dead letters after this time; initially `14d`
    #[arg(long, value_name = "DURATION")]
    pub dead_letter_ttl: Option<String>,
    /// Delete the oldest dead letters beyond this size; initially `256MB`
    #[arg(long, value_name = "SIZE")]
    pub max_dead_letter_bytes: Option<String>,
}
