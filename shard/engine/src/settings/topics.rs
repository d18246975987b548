//! Settings for retained and delayed messages, shared subscriptions, events and auto-subscribe.

use core::time::Duration;

use shard_topics::{RetainHandling, Strategy, Subscription};
use wire_message::Qos;

/// Retained messages; the limits are those of one shard, which holds its share of the topics. A PUBLISH that
/// exceeds one of them is refused, and its topic keeps its value.
#[derive(Clone, Debug)]
pub struct RetainedSettings {
    /// The maximum number of topics. A further one is refused with 0x97, and counted.
    pub messages_max: usize,
    /// The maximum total bytes, enforced like `messages_max`.
    pub bytes_max: usize,
    /// The maximum payload size, enforced like `messages_max`.
    pub payload_bytes_max: u32,
    /// The default expiry interval in seconds.
    pub expiry_default_s: Option<u32>,
    /// The interval between sweeps for expired messages.
    pub sweep_interval: Duration,
    /// Whether the publish that clears a retained message is kept from subscribers.
    pub clear_is_silent: bool,
    /// Whether Sparkplug births are retained under `$sparkplug/certificates/`.
    pub is_sparkplug_aware: bool,
}

impl Default for RetainedSettings {
    fn default() -> Self {
        Self {
            messages_max: usize::MAX,
            bytes_max: usize::MAX,
            payload_bytes_max: u32::MAX,
            expiry_default_s: None,
            sweep_interval: Duration::from_mins(1),
            clear_is_silent: false,
            is_sparkplug_aware: false,
        }
    }
}

/// `$delayed/<seconds>/<topic>`.
#[derive(Clone, Debug)]
pub struct DelayedSettings {
    /// Whether delayed publishing is enabled. If not, the prefix is an ordinary topic level.
    pub enabled: bool,
    /// The maximum number of delayed messages per shard. Further ones are refused with 0x97.
    pub messages_max: u32,
}

impl Default for DelayedSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            messages_max: u32::MAX,
        }
    }
}

/// How shared subscriptions pick a member.
#[derive(Clone, Debug, Default)]
pub struct SharedSettings {
    /// For every group that is not named below.
    pub strategy: Strategy,
    /// Groups with a strategy of their own.
    pub groups: Vec<(Box<str>, Strategy)>,
}

impl SharedSettings {
    /// The strategy of the group of this name.
    #[must_use]
    pub fn strategy_of(&self, group: &str) -> Strategy {
        let own = self.groups.iter().find(|(name, _)| &**name == group);
        own.map_or(self.strategy, |(_, strategy)| *strategy)
    }
}

/// Which events of clients appear below `$SYS/brokers/<node>/clients/<id>/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "four independent switches of the operator"
)]
pub struct EventSettings {
    /// `connected`.
    pub connected: bool,
    /// `disconnected`.
    pub disconnected: bool,
    /// `moved`: another address on the same connection.
    pub moved: bool,
    /// `subscribed`.
    pub subscribed: bool,
    /// `unsubscribed`.
    pub unsubscribed: bool,
}

impl Default for EventSettings {
    fn default() -> Self {
        Self {
            connected: true,
            disconnected: true,
            moved: true,
            subscribed: false,
            unsubscribed: false,
        }
    }
}

/// A subscription that every client gets when it connects.
#[derive(Clone, Debug)]
pub struct AutoSubscription {
    /// Filter; `${clientid}`, `${username}`, `${host}` and `${port}` are replaced.
    pub filter: Box<str>,
    /// Granted quality of service.
    pub qos: Qos,
    /// When retained messages are sent.
    pub retain_handling: RetainHandling,
    /// Retain As Published.
    pub retain_as_published: bool,
    /// No Local.
    pub no_local: bool,
}

impl AutoSubscription {
    /// The subscription options for the index.
    #[must_use]
    pub const fn subscription(&self) -> Subscription {
        Subscription {
            qos: self.qos,
            no_local: self.no_local,
            retain_as_published: self.retain_as_published,
            retain_handling: self.retain_handling,
            exclusive: false,
            persistent: false,
            identifier: None,
        }
    }
}
