//! An engine's settings: validated values, which [`crate::ControlInput::Settings`] replaces.

mod listener;
mod mqtt;
mod stream;
mod topics;

use core::time::Duration;
use std::sync::Arc;

use shard_topics::RouteVersions;
use store_model::{Number, WallClock};
use wire_message::{Placement, Seed, ShardId};

use crate::access::{Access, Open};
use crate::admission::{OverloadSettings, QueuePool, TenantTable};
use crate::rules::RuleSet;

pub use crate::rules::{RewriteAction, RewriteRule};

pub use self::listener::{Durability, ListenerId, ListenerSettings, Zone};
pub use self::mqtt::{MqttSettings, Overlap};
pub use self::stream::{QueueDefinition, StreamDefinition, dead_letter_name, dead_letter_owner};
pub use self::topics::{
    AutoSubscription, DelayedSettings, EventSettings, RetainedSettings, SharedSettings,
};

/// An engine's settings, identical on all shards of a process.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The node name used in `$SYS` topics.
    pub node: Box<str>,
    /// The listeners at the start, in the order of their [`ListenerId`].
    pub listeners: Vec<ListenerSettings>,
    /// Protocol limits and defaults.
    pub mqtt: MqttSettings,
    /// Per-zone limits. Settings for topics and routing are global, and always come from `mqtt`.
    pub zones: Vec<MqttSettings>,
    /// The session expiry interval of the MQTT-SN gateway, the only one whose sessions outlive a connection. 0 without it.
    pub gateway_session_expiry_s: u32,
    /// Retained messages.
    pub retained: RetainedSettings,
    /// `$delayed/<seconds>/<topic>`.
    pub delayed: DelayedSettings,
    /// `$share` groups and their strategies.
    pub shared: SharedSettings,
    /// `$SYS` events of clients.
    pub events: EventSettings,
    /// Whether events, denied wills and malformed packets are treated as in EMQX.
    pub emqx_compatibility: bool,
    /// Subscriptions that every client gets when it connects; at most [`crate::limits::AUTO_SUBSCRIPTIONS_MAX`].
    pub auto_subscribe: Vec<AutoSubscription>,
    /// Topic rewriting, in order, the last match wins; at most [`crate::limits::REWRITE_RULES_MAX`].
    pub rewrite: Vec<RewriteRule>,
    /// How long a publish is parked while the store lags or cannot write, and how long an
    /// acknowledgement waits for durability. The client then gets 0x97.
    pub store_wait_max: Duration,
    /// How long writes may wait to share a commit. Read only at the start.
    pub commit: CommitSettings,
    /// The byte limit per shard of offline clients' queues on disk, including follower copies. Further messages are dropped.
    pub waiting_bytes_max: u64,
    /// Lets a shard use what the others leave of that limit. Read only at the start.
    pub queue_pool: Option<Arc<QueuePool>>,
    /// The capacity of a shard's route cache, in topics.
    pub route_cache_topics: usize,
    /// How long a client may read too slowly before it counts in
    /// [`crate::Gauges::congested_connections`].
    pub congestion_threshold: Duration,
    /// Whether ACL rules see topics with the client's mount point.
    pub acl_sees_mountpoint: bool,
    /// The client attribute that names a tenant, if tenants are isolated: each has its own client IDs and topics.
    pub tenant_attribute: Option<Box<str>>,
    /// The limits and the usage of the isolated tenants. Read only at the start.
    pub tenants: Option<Arc<TenantTable>>,
    /// Overload protection, or `None` to disable it.
    pub overload: Option<OverloadSettings>,
    /// The initial access policy, replaced by [`crate::ControlInput::Access`].
    pub access: Arc<dyn Access>,
    /// The initial rule set, replaced by [`crate::ControlInput::Rules`].
    pub rules: Arc<RuleSet>,
    /// The initial streams and queues, replaced by [`crate::ControlInput::Streams`].
    pub streams: Arc<[StreamDefinition]>,
}

impl Settings {
    /// The settings of a zone, or the global ones if this shard has not received the zone yet.
    #[must_use]
    pub fn zone(&self, Zone(zone): Zone) -> &MqttSettings {
        match usize::from(zone).checked_sub(1) {
            Some(position) => self.zones.get(position).unwrap_or(&self.mqtt),
            None => &self.mqtt,
        }
    }

    /// How sessions are assigned to shards.
    #[must_use]
    pub const fn placement(&self) -> Placement {
        if self.tenant_attribute.is_some() {
            Placement::ByOwnId
        } else {
            Placement::ById
        }
    }

    /// A mounted topic or filter as ACL rules see it, or `None` if it does not start with `mount`.
    pub(crate) fn acl_topic<'t>(&self, topic: &'t str, mount: &str) -> Option<&'t str> {
        let rest = topic.strip_prefix(mount)?;
        Some(if self.acl_sees_mountpoint {
            topic
        } else {
            rest
        })
    }
}

impl Default for Settings {
    /// One unlimited listener, customary defaults, and an allow-all policy.
    fn default() -> Self {
        Self {
            node: "skein".into(),
            listeners: vec![ListenerSettings::default()],
            mqtt: MqttSettings::default(),
            zones: Vec::new(),
            gateway_session_expiry_s: 0,
            retained: RetainedSettings::default(),
            delayed: DelayedSettings::default(),
            shared: SharedSettings::default(),
            events: EventSettings::default(),
            emqx_compatibility: false,
            auto_subscribe: Vec::new(),
            rewrite: Vec::new(),
            store_wait_max: Duration::from_secs(10),
            commit: CommitSettings::default(),
            waiting_bytes_max: u64::MAX,
            queue_pool: None,
            route_cache_topics: 65_536,
            congestion_threshold: Duration::from_mins(1),
            acl_sees_mountpoint: false,
            tenant_attribute: None,
            tenants: None,
            overload: Some(OverloadSettings::default()),
            access: Arc::new(Open),
            rules: Arc::default(),
            streams: Arc::default(),
        }
    }
}

/// How long writes may wait to share a commit. By default, each turn's writes are submitted at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitSettings {
    /// How long a write waits while the shard has other work. Zero disables all waiting.
    pub interval: Duration,
    /// How long the writes of messages are held while nothing waits for them. No write waits longer.
    pub linger: Duration,
}

impl CommitSettings {
    /// The broker's defaults.
    pub const PACED: Self = Self {
        interval: Duration::from_millis(8),
        linger: Duration::from_millis(100),
    };
}

/// A shard's identity: its number, seeds, clock and store.
#[derive(Clone, Debug)]
pub struct ShardInfo {
    /// This shard.
    pub shard: ShardId,
    /// Shards of the process, this one included.
    pub shards: usize,
    /// The secret hash seed, identical on all shards.
    pub seed: Seed,
    /// The process's route versions; the same on every shard.
    pub versions: Arc<RouteVersions>,
    /// The mapping from monotonic to wall time, updated by [`crate::Engine::set_clock`].
    pub clock: WallClock,
    /// The store's first sequence number, or `None` without a store. With a store, `seed` comes
    /// from it.
    pub store: Option<Number>,
    /// The seed of the random number generator, different on every shard.
    pub rng_seed: u64,
}

impl ShardInfo {
    /// Whether a shard ID in a route addresses another node.
    pub(crate) const fn is_node(&self, shard: ShardId) -> bool {
        shard.index() >= self.shards
    }
}

/// Which latency makes a subscriber slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowKind {
    /// The time until the message is sent.
    Internal,
    /// The time from sending to the acknowledgement.
    Response,
    /// Both, starting when the message arrived or the client connected, whichever is later.
    Whole,
}

impl SlowKind {
    /// This kind of latency, given the total time `waits` and the time in flight `sent`.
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
    /// The latency to measure.
    pub kind: SlowKind,
    /// The latency at which a subscriber is recorded.
    pub threshold: Duration,
    /// How long a record is retained.
    pub keep: Duration,
    /// The maximum number of client and topic pairs. Beyond it, the lowest latency is evicted.
    pub rows_max: usize,
}
