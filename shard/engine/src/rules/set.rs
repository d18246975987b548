//! The compiled rules of a node: immutable, and shared by all shards.

mod groups;

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use shard_rules::{Environment, EventKind, EventSet, Formats, Hook, Republish, Rule, Variables};
use shard_topics::FilterSet;
use wire_message::Seed;

pub(super) use self::groups::GroupScratch;
use self::groups::RuleGroups;
use super::counters::{BufferLevel, RuleCounters};
use super::publishers::Publishers;
use super::rewrite::RewriteRule;
use super::topic_limits::TopicLimits;
use crate::limits::BUFFER_RESERVE_BYTES_MIN;

/// The events that name both the publisher and the subscriber.
const DELIVERY_EVENTS: [EventKind; 3] = [
    EventKind::Delivered,
    EventKind::Acked,
    EventKind::DeliveryDropped,
];

/// A durable queue that a rule writes to.
#[derive(Clone, Debug)]
pub struct BufferTarget {
    /// Its name in the store.
    pub name: Arc<str>,
    /// How full it is.
    pub level: Arc<BufferLevel>,
    /// From this level on it is full.
    pub bytes_max: u64,
    /// Whether a full buffer refuses QoS 1 and 2 publishes. Otherwise it drops their entries.
    pub refuses: bool,
}

impl BufferTarget {
    pub(super) fn is_refusing(&self) -> bool {
        self.refuses && self.level.bytes() >= self.bytes_max
    }

    /// Whether a replay of dead letters must stop, to leave room for new entries.
    #[must_use]
    pub fn is_half_full(&self) -> bool {
        self.level.bytes() >= self.bytes_max / 2
    }

    /// An entry that cannot be refused any more, because its message has been accepted, may use a reserve.
    pub(crate) fn has_room(&self, is_acknowledged: bool) -> bool {
        let reserve = if self.refuses && is_acknowledged {
            self.bytes_max.max(BUFFER_RESERVE_BYTES_MIN)
        } else {
            0
        };
        self.level.bytes() < self.bytes_max.saturating_add(reserve)
    }
}

/// What a rule does with each output.
#[derive(Clone, Debug)]
pub enum RuleAction {
    /// Appends it to the buffer of a bridge's action.
    Buffer(BufferTarget),
    /// Writes it to the log.
    Console,
    /// Publishes a message.
    Republish {
        /// Its templates.
        republish: Arc<Republish>,
        /// Whether rules skip the message.
        is_direct: bool,
    },
    /// Nothing: the action is disabled.
    Unavailable,
}

/// Where a rule is evaluated.
#[derive(Clone, Debug)]
pub enum RuleMode {
    /// Here, with these actions.
    Inline(Arc<[RuleAction]>),
    /// On a worker thread: its inputs are recorded in this buffer.
    Deferred(BufferTarget),
    /// By the control plane, for a dry run: a sample of its inputs is reported.
    Sampled,
}

/// One rule of a [`RuleSet`].
#[derive(Clone, Debug)]
pub struct RuleEntry {
    /// Its ID.
    pub id: Arc<str>,
    /// Its statement.
    pub rule: Arc<Rule>,
    /// Where it is evaluated.
    pub mode: RuleMode,
    /// Its metrics.
    pub counters: Arc<RuleCounters>,
    /// Where the inputs on which it fails are kept. It never refuses a publish.
    pub dead_letters: Option<BufferTarget>,
}

impl RuleEntry {
    /// Identifies the rule in a message's [`Lineage`](crate::Lineage).
    pub(crate) fn tag(&self) -> u64 {
        Seed(0).hash(self.id.as_bytes()) | 1
    }

    pub(super) const fn is_deferred(&self) -> bool {
        matches!(self.mode, RuleMode::Deferred(_))
    }

    /// Whether it republishes messages that rules see.
    pub(super) fn is_chained(&self) -> bool {
        let is_seen = |action: &RuleAction| {
            matches!(
                action,
                RuleAction::Republish {
                    is_direct: false,
                    ..
                }
            )
        };
        matches!(&self.mode, RuleMode::Inline(actions) if actions.iter().any(is_seen))
    }

    /// The buffers of its actions, or that of its inputs if it is deferred.
    pub fn buffers(&self) -> impl Iterator<Item = &BufferTarget> {
        let (actions, own) = match &self.mode {
            RuleMode::Inline(actions) => (&actions[..], None),
            RuleMode::Deferred(buffer) => (&[][..], Some(buffer)),
            RuleMode::Sampled => (&[][..], None),
        };
        own.into_iter()
            .chain(actions.iter().filter_map(|action| match action {
                RuleAction::Buffer(buffer) => Some(buffer),
                RuleAction::Console | RuleAction::Republish { .. } | RuleAction::Unavailable => {
                    None
                }
            }))
    }
}

/// The options that all rules share.
#[derive(Clone, Debug, Default)]
pub struct RuleOptions {
    /// The column `node`.
    pub node: Box<str>,
    /// Whether rules see messages below `$SYS/`.
    pub sees_system: bool,
    /// The offset of the local time zone.
    pub utc_offset_s: i32,
    /// The topics that rules may republish to.
    pub topic_limits: TopicLimits,
    /// What `getenv` reads.
    pub variables: Variables,
    /// The schema registry and jq.
    pub formats: Option<Arc<dyn Formats>>,
    /// The address of each listener by its name, for the column `sockname`.
    pub listeners: BTreeMap<Box<str>, SocketAddr>,
    /// The running plugins and ExHook servers, in the order in which they are called.
    pub hooks: Vec<Arc<dyn Hook>>,
    /// The buffers whose levels the nodes of a cluster exchange, by name.
    pub levels: BTreeMap<Arc<str>, Arc<BufferLevel>>,
}

impl RuleOptions {
    /// The environment of a rule that runs at this Unix time.
    #[must_use]
    pub fn environment(&self, now_ns: i64) -> Environment<'_> {
        Environment {
            node: &self.node,
            now_ns,
            utc_offset_s: self.utc_offset_s,
            variables: &self.variables,
            formats: self.formats.as_deref(),
            hooks: &self.hooks,
            thread: usize::MAX,
        }
    }
}

/// Rules in the order in which they run, indexed by their inputs.
#[derive(Debug, Default)]
pub struct RuleSet {
    pub(crate) entries: Vec<RuleEntry>,
    pub(crate) options: RuleOptions,
    pub(crate) topics: Arc<FilterSet>,
    pub(super) groups: RuleGroups,
    /// The filters of rules and publish hooks together.
    pub(crate) tapped: Arc<FilterSet>,
    /// The kinds that rules or hooks want.
    pub(crate) events: EventSet,
    /// The kinds that hooks want.
    pub(crate) hook_events: EventSet,
    /// Present if a rule selects delivery events.
    pub(crate) publishers: Option<Publishers>,
    /// The shards' rewrite rules and whether tenants are isolated, so that a dry run on any thread follows
    /// republished messages to their effective topics.
    pub(crate) rewrite: ArcSwap<(Vec<RewriteRule>, bool)>,
    /// Indexed by [`EventKind`].
    by_event: Vec<Vec<u32>>,
    /// The distinct buffers that refuse publishes when they are full.
    refusing: Vec<BufferTarget>,
}

impl RuleSet {
    /// Indexes `entries`.
    #[must_use]
    pub fn new(entries: Vec<RuleEntry>, options: RuleOptions) -> Self {
        let (mut topics, mut events) = (FilterSet::default(), EventSet::default());
        let mut by_event = vec![Vec::new(); EventKind::ALL.len()];
        for (number, entry) in (0..).zip(&entries) {
            let inputs = entry.rule.inputs();
            for filter in inputs.topics() {
                topics.insert(filter.as_ref(), number);
            }
            for kind in inputs.events().kinds() {
                by_event[kind as usize].push(number);
            }
            events = events.union(inputs.events());
        }
        let topics = Arc::new(topics);
        let interests = || options.hooks.iter().map(|hook| hook.interest());
        let hook_events = interests().fold(EventSet::default(), |all, it| all.union(it.events));
        events = events.union(hook_events);
        let tapped = if interests().all(|interest| interest.publish.is_empty()) {
            Arc::clone(&topics)
        } else {
            let of_rules = entries.iter().flat_map(|it| it.rule.inputs().topics());
            let mut tapped = FilterSet::default();
            for filter in of_rules.chain(interests().flat_map(|it| &it.publish)) {
                tapped.insert(filter.as_ref(), 0);
            }
            if interests().any(|interest| interest.dollar_topics) {
                tapped.insert_dollar_topics();
            }
            Arc::new(tapped)
        };
        let needs_publishers = DELIVERY_EVENTS.iter().any(|kind| events.contains(*kind));
        let buffers = entries.iter().flat_map(RuleEntry::buffers);
        let refusing = buffers.filter(|it| it.refuses).map(|it| (&it.name, it));
        let refusing: BTreeMap<_, _> = refusing.collect();
        Self {
            refusing: refusing.into_values().cloned().collect(),
            groups: RuleGroups::new(&entries),
            entries,
            options,
            topics,
            tapped,
            events,
            hook_events,
            publishers: needs_publishers.then(Publishers::new),
            rewrite: ArcSwap::default(),
            by_event,
        }
    }

    /// Its rules. A rule's number is its index here.
    #[must_use]
    pub fn entries(&self) -> &[RuleEntry] {
        &self.entries
    }

    /// The options that all rules share.
    #[must_use]
    pub const fn options(&self) -> &RuleOptions {
        &self.options
    }

    /// The numbers of the rules that select a kind of event.
    #[must_use]
    pub fn selecting(&self, kind: EventKind) -> &[u32] {
        self.by_event.get(kind as usize).map_or(&[], Vec::as_slice)
    }

    /// Whether any buffer is full and refuses publishes.
    pub(crate) fn has_refusing_buffer(&self) -> bool {
        self.refusing.iter().any(BufferTarget::is_refusing)
    }

    /// Whether an input of these rules may meet such a buffer. If so, [`crate::RuleRunner::refusing_buffer`] decides.
    pub(crate) fn may_refuse(&self, rules: &[u32]) -> bool {
        let mut entries = rules.iter().map(|number| &self.entries[*number as usize]);
        if self.refusing.is_empty() {
            false
        } else if entries.clone().any(RuleEntry::is_chained) {
            self.has_refusing_buffer()
        } else {
            entries.any(|entry| entry.buffers().any(BufferTarget::is_refusing))
        }
    }

    /// Whether a rule selects events that the fast path does not raise.
    pub(crate) const fn needs_general_path(&self) -> bool {
        self.publishers.is_some()
            || self.events.contains(EventKind::Dropped)
            || self.events.contains(EventKind::Authorization)
    }
}
