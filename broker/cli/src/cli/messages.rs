//! The grammar of `skein request` and `skein subscribe`.

use broker_config::value::Interval;
use clap::{Args, value_parser};

use super::BrokerArguments;

/// Arguments of `skein request`.
#[derive(Args, Clone, Debug)]
pub struct RequestArguments {
    /// Topic name
    #[arg(required_unless_present_any = ["status", "withdraw"])]
    pub topic: Option<String>,
    /// Payload; default: read from standard input
    pub payload: Option<String>,
    /// Let the command wait this long for its device, at most 30d, and print its ID instead of the reply
    #[arg(long, value_name = "DURATION", conflicts_with = "timeout")]
    pub expiry: Option<Interval>,
    /// With --expiry: the device, if several clients subscribe to the topic
    #[arg(long, value_name = "ID", requires = "expiry")]
    pub client: Option<String>,
    /// Print the state of the command with this ID, and its reply
    #[arg(long, value_name = "ID", conflicts_with_all = ["topic", "withdraw"])]
    pub status: Option<String>,
    /// Withdraw the command with this ID from its device's queue
    #[arg(long, value_name = "ID", conflicts_with = "topic")]
    pub withdraw: Option<String>,
    /// The topic of the reply, required for MQTT 3 devices; default: TOPIC/reply/RANDOM
    #[arg(long, value_name = "TOPIC")]
    pub response_topic: Option<String>,
    /// A top-level field of the JSON payload, whose value the reply must repeat
    #[arg(long, value_name = "FIELD")]
    pub correlation_field: Option<String>,
    /// How long to wait, at most 5m; the message expires then
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    pub timeout: Interval,
    /// Act within this isolated tenant, with its own topics
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Quality of service
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(0..=2))]
    pub qos: u8,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Arguments of `skein subscribe`.
#[derive(Args, Clone, Debug)]
pub struct SubscribeArguments {
    /// Topic filter
    pub filter: String,
    /// Stop after this many messages; exit code 1 if the timeout comes first
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Stop after this time, such as 30s
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Interval>,
    /// Quality of service
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(0..=2))]
    pub qos: u8,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
