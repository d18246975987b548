//! How a client behaves where the standard leaves a choice.

/// How inbound messages are acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// Automatically, on receipt.
    #[default]
    AtOnce,
    /// The caller, by [`Client::acknowledge`](crate::Client::acknowledge).
    ByCaller,
}

/// Settings that are fixed for the lifetime of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How QoS 1 and 2 deliveries are acknowledged.
    pub acknowledge: Acknowledge,
    /// Maximum outbound in-flight messages, capped by the broker's Receive Maximum. Further
    /// publishes fail with [`VerbError::WindowFull`](crate::VerbError).
    pub inflight_max: u16,
    /// Maximum outbound topic aliases, capped by the broker's limit. The first topics get them.
    pub aliases_max: u16,
}

impl Default for Settings {
    /// Acknowledges at once, no limit but the broker's, no aliases.
    fn default() -> Self {
        Self {
            acknowledge: Acknowledge::AtOnce,
            inflight_max: u16::MAX,
            aliases_max: 0,
        }
    }
}
