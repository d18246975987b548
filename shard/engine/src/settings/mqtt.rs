//! Protocol limits and defaults.

use core::time::Duration;
use std::sync::Arc;

use shard_session::{ConnectLimits, InboundLimits, QueueLimits};

use crate::admission::{FlappingSettings, Tenant};

/// How a message is delivered to overlapping subscriptions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overlap {
    /// One copy for each matching subscription.
    Each,
    /// One copy at the highest granted quality of service, with all matching identifiers.
    #[default]
    One,
}

/// Protocol limits and defaults.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent switches of the operator"
)]
pub struct MqttSettings {
    /// The limits that are checked on CONNECT and announced in CONNACK.
    pub connect: ConnectLimits,
    /// Messages from a client that await an acknowledgement; `receive_max` is that of `connect`.
    pub inbound: InboundLimits,
    /// The queue of every session.
    pub queue: QueueLimits,
    /// The idle timeout as a percentage of the keep alive. The standard specifies 150.
    pub keep_alive_percent: u32,
    /// The time allowed from accept to a complete CONNECT. On timeout the connection is closed.
    pub connect_timeout: Duration,
    /// The time allowed between two parts of a later packet. `None`: keep-alive decides, or [`Self::connect_timeout`] while memory
    /// is short.
    pub packet_timeout: Option<Duration>,
    /// The maximum levels of a topic or filter. Exceeding it yields 0x90 or 0x8F.
    pub topic_levels_max: u16,
    /// The maximum bytes of a topic or filter. Exceeding it yields 0x90 or 0x8F.
    pub topic_bytes_max: u16,
    /// The subscription limit per client. Exceeding it yields 0x97.
    pub subscriptions_max: u32,
    /// The limit per client on wildcard and shared subscriptions, which may all match one topic.
    /// Exceeding it yields 0x97.
    pub wildcard_subscriptions_max: u32,
    /// Whether `$exclusive` subscriptions are enabled. If not, they get 0x8F.
    pub exclusive_available: bool,
    /// The cap on the Message Expiry Interval, in seconds.
    pub message_expiry_max_s: Option<u32>,
    /// Resend of unacknowledged messages to a connected 3.x client; `None`: on reconnect only.
    pub retry_interval: Option<Duration>,
    /// Deliver at the subscription's quality of service even if the publish had a lower one.
    pub upgrade_qos: bool,
    /// Whether a payload that claims to be UTF-8 is checked. If it is not: 0x99.
    pub payload_format_validated: bool,
    /// How a message is delivered to overlapping subscriptions.
    pub overlap: Overlap,
    /// Whether 3.x clients never get their own messages.
    pub ignore_loop_deliver: bool,
    /// Whether SUBACK waits until all nodes of a cluster know the subscription.
    pub subscribe_everywhere: bool,
    /// Flapping detection, or `None` to disable it.
    pub flapping: Option<FlappingSettings>,
    /// The limits that all clients of the zone share, if any.
    pub shared_limits: Option<Arc<Tenant>>,
}

impl Default for MqttSettings {
    fn default() -> Self {
        let connect = ConnectLimits::default();
        Self {
            inbound: InboundLimits {
                receive_max: connect.receive_max,
                awaited_max: 1_024,
                await_timeout: Duration::from_mins(5),
            },
            connect,
            queue: QueueLimits::default(),
            keep_alive_percent: 150,
            connect_timeout: Duration::from_secs(15),
            packet_timeout: None,
            topic_levels_max: 128,
            topic_bytes_max: u16::MAX,
            subscriptions_max: u32::MAX,
            wildcard_subscriptions_max: 10_000,
            exclusive_available: false,
            message_expiry_max_s: None,
            retry_interval: None,
            upgrade_qos: false,
            payload_format_validated: false,
            overlap: Overlap::default(),
            ignore_loop_deliver: false,
            subscribe_everywhere: true,
            flapping: None,
            shared_limits: None,
        }
    }
}
