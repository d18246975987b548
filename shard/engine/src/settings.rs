//! An engine's settings: validated values, fixed at startup.

mod listener;
mod mqtt;
mod topics;

use core::time::Duration;
use std::sync::Arc;

use shard_topics::Epochs;
use store_model::{Number, WallClock};
use wire_message::{Placement, Seed, ShardId};

use crate::access::{Access, Open};
use crate::admission::OverloadSettings;
use crate::rules::RuleSet;

pub use self::listener::{Durability, ListenerId, ListenerSettings, Zone};
pub use self::mqtt::{MqttSettings, Overlap};
pub use self::topics::{
    AutoSubscription, DelayedSettings, EventSettings, RetainedSettings, RewriteAction, RewriteRule,
    SharedSettings,
};

/// Everything that shapes an engine's behaviour; the same on every shard of a process.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Name of this node, as it stands in `$SYS` topics.
    pub node: Box<str>,
    /// The listeners at the start, in the order of their [`ListenerId`].
    pub listeners: Vec<ListenerSettings>,
    /// Protocol limits and defaults.
    pub mqtt: MqttSettings,
    /// Other limits for clients of some listeners. What concerns topics and the way of a message is the same
    /// everywhere: that of `mqtt` counts.
    pub zones: Vec<MqttSettings>,
    /// Retained messages.
    pub retained: RetainedSettings,
    /// `$delayed/<seconds>/<topic>`.
    pub delayed: DelayedSettings,
    /// `$share` groups and their strategies.
    pub shared: SharedSettings,
    /// `$SYS` events of clients.
    pub events: EventSettings,
    /// Subscriptions that every client gets when it connects; at most [`crate::AUTO_SUBSCRIPTIONS_MAX`].
    pub auto_subscribe: Vec<AutoSubscription>,
    /// Topic rewriting, in order, the last match wins; at most [`crate::REWRITE_RULES_MAX`].
    pub rewrite: Vec<RewriteRule>,
    /// How long a publish that needs the store is held while that is behind or can't write, and how
    /// long a client waits for what was promised; then it is told 0x97.
    pub store_wait_max: Duration,
    /// Bytes of messages that wait on the disk for absent clients, on each shard: more are dropped.
    pub waiting_bytes_max: u64,
    /// Bytes of messages that wait on the disk for other nodes, on each shard: more are held back.
    pub node_disk_bytes_max: u64,
    /// Topics whose routes a shard remembers.
    pub route_cache_topics: usize,
    /// For how long a client may take less than it is sent before it counts among [`crate::Gauges::congested_connections`].
    pub congestion_patience: Duration,
    /// Whether rules for topics see them with the mount point of the client in front.
    pub rules_see_mounts: bool,
    /// The client attribute that names a tenant, if tenants are isolated: each has its own client IDs and topics.
    pub tenant_attribute: Option<Box<str>>,
    /// When a shard takes no new clients because it can't keep up; `None`: never.
    pub overload: Option<OverloadSettings>,
    /// What decides about clients until [`crate::ControlInput::Access`] brings something else.
    pub access: Arc<dyn Access>,
    /// The rules until [`crate::ControlInput::Rules`] brings others.
    pub rules: Arc<RuleSet>,
}

impl Settings {
    /// What holds for the clients of a zone.
    ///
    /// # Panics
    ///
    /// If there is no such zone: listeners name those of these settings only.
    #[must_use]
    #[inline]
    pub fn zone(&self, Zone(zone): Zone) -> &MqttSettings {
        match usize::from(zone).checked_sub(1) {
            Some(place) => &self.zones[place],
            None => &self.mqtt,
        }
    }

    /// What decides about a session's shard.
    #[must_use]
    pub const fn placement(&self) -> Placement {
        if self.tenant_attribute.is_some() {
            Placement::ByOwnId
        } else {
            Placement::ById
        }
    }

    /// What rules see of a topic or filter that stands behind `mount`; `None`: it does not.
    pub(crate) fn as_ruled<'t>(&self, topic: &'t str, mount: &str) -> Option<&'t str> {
        let rest = topic.strip_prefix(mount)?;
        Some(if self.rules_see_mounts { topic } else { rest })
    }
}

impl Default for Settings {
    /// One listener without limits, the field's defaults, anybody may do anything.
    fn default() -> Self {
        Self {
            node: "skein".into(),
            listeners: vec![ListenerSettings::default()],
            mqtt: MqttSettings::default(),
            zones: Vec::new(),
            retained: RetainedSettings::default(),
            delayed: DelayedSettings::default(),
            shared: SharedSettings::default(),
            events: EventSettings::default(),
            auto_subscribe: Vec::new(),
            rewrite: Vec::new(),
            store_wait_max: Duration::from_secs(10),
            waiting_bytes_max: u64::MAX,
            node_disk_bytes_max: 1 << 30,
            route_cache_topics: 65_536,
            congestion_patience: Duration::from_mins(1),
            rules_see_mounts: false,
            tenant_attribute: None,
            overload: Some(OverloadSettings::default()),
            access: Arc::new(Open),
            rules: Arc::default(),
        }
    }
}

/// A shard's identity: its number, seeds, clock and store.
#[derive(Clone, Debug)]
pub struct ShardInfo {
    /// This shard.
    pub shard: ShardId,
    /// Shards of the process, this one included.
    pub shards: usize,
    /// The process's secret; the same on every shard.
    pub seed: Seed,
    /// The process's epochs; the same on every shard.
    pub epochs: Arc<Epochs>,
    /// Between the process's clock and wall time, until [`crate::Engine::set_clock`].
    pub clock: WallClock,
    /// Where the store's numbers begin; `None`: nothing is stored. The seed is the store's then.
    pub store: Option<Number>,
    /// Where this shard's chance starts; different on every shard.
    pub chance: u64,
}

/// Which latency makes a subscriber slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowKind {
    /// Until the client was sent the message.
    Internal,
    /// From then on, until it has acknowledged it.
    Response,
    /// Both: since the message came to the broker, or the client if that was later.
    Whole,
}

impl SlowKind {
    /// What counts of a message that has waited for so long, and of that was `sent` for so long.
    pub(crate) fn measure(self, waits: Duration, sent: Option<Duration>) -> Duration {
        let sent = sent.unwrap_or_default();
        match self {
            Self::Internal => waits.saturating_sub(sent),
            Self::Response => sent,
            Self::Whole => waits,
        }
    }
}

/// The settings for tracking slow subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowSettings {
    /// Which time counts.
    pub kind: SlowKind,
    /// From which time on.
    pub threshold: Duration,
    /// For how long.
    pub keep: Duration,
    /// Clients and their topics. More: the quickest goes.
    pub rows_max: usize,
}
