//! A shard's rules and their state: which rules select a topic or an event, and running them.

mod events;
mod hooks;

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_rules::{Client, Event, EventKind, EventSet, HookContext};
use shard_topics::{FilterId, FilterSet};
use store_model::WallClock;
use wire_message::{Instant, MessageRef, Seed, Serial, TopicRef};

use self::hooks::HookPoints;
use crate::key::SessionKey;
use crate::persistence::Journal;
use crate::rng::Rng;
use crate::rules::{
    Lineage, PendingAction, RewriteRule, RuleEffects, RuleEntry, RuleRunner, RuleSet, sparkplug,
};
use crate::settings::ShardInfo;

pub(crate) use self::events::{Dropped, EventClient};
pub(crate) use self::hooks::Hooked;

/// User properties that outlive their packet.
pub(super) type OwnedProperties = Vec<(Box<str>, Box<str>)>;

/// The rules of a shard.
#[derive(Debug)]
pub(crate) struct Tap {
    /// The kinds of inputs that any rule selects.
    events: EventSet,
    pub(crate) hooks: HookPoints,
    /// Whether Sparkplug births are tapped too.
    is_sparkplug_aware: bool,
    /// Whether there has ever been a publish hook, whose verdict a parked packet may still have.
    pub(crate) had_publish_hooks: bool,
    /// Whether `pending` needs attention.
    pub(crate) is_dirty: bool,
    pub(crate) state: Box<TapState>,
}

/// State that is only used when there are rules.
#[derive(Debug)]
pub(crate) struct TapState {
    pub(crate) set: Arc<RuleSet>,
    pub(crate) runner: RuleRunner,
    hook_context: HookContext,
    /// The rules that select the current topic.
    selected: Vec<u32>,
    /// The last topic that any rule selected, and those rules. A publish asks at several steps, and is matched once.
    last_match: (String, Vec<u32>),
    filters: Vec<FilterId>,
    /// The effects of events. They arise in the middle of other work, and are applied at the end of the call.
    pub(crate) pending: RuleEffects,
    /// Whether earlier republications of events are still on their way.
    pub(crate) has_event_job: bool,
    /// The user properties of the SUBSCRIBE that a session's client is waiting on, if a rule may read them.
    subscribe_properties: BTreeMap<SessionKey, OwnedProperties>,
}

impl Tap {
    pub(crate) fn new(set: &Arc<RuleSet>, is_sparkplug_aware: bool, info: &ShardInfo) -> Self {
        let (mut random, mut seed) = (Rng::new(!info.rng_seed), [0; 32]);
        for chunk in seed.chunks_mut(8) {
            chunk.copy_from_slice(&random.next().to_le_bytes());
        }
        let state = TapState {
            set: Arc::clone(set),
            runner: RuleRunner::new(info.shard.index(), seed),
            hook_context: HookContext {
                thread: info.shard.index(),
                ..HookContext::default()
            },
            selected: Vec::new(),
            last_match: Default::default(),
            filters: Vec::new(),
            pending: RuleEffects::default(),
            has_event_job: false,
            subscribe_properties: BTreeMap::new(),
        };
        let hooks = HookPoints::of(&set.options.hooks);
        Self {
            events: set.events,
            hooks,
            is_sparkplug_aware,
            had_publish_hooks: hooks.publish,
            is_dirty: false,
            state: Box::new(state),
        }
    }

    /// Swaps the rules, and returns the former ones.
    pub(crate) fn replace(&mut self, set: Arc<RuleSet>) -> Arc<RuleSet> {
        self.events = set.events;
        self.hooks = HookPoints::of(&set.options.hooks);
        self.had_publish_hooks |= self.hooks.publish;
        self.state.selected.clear();
        self.state.last_match.0.clear();
        core::mem::replace(&mut self.state.set, set)
    }

    pub(crate) const fn set_sparkplug_aware(&mut self, is_aware: bool) {
        self.is_sparkplug_aware = is_aware;
    }

    /// Whether there is any rule, or Sparkplug births are kept.
    pub(crate) fn is_active(&self) -> bool {
        self.events != EventSet::default() || self.is_sparkplug_aware
    }

    /// Whether a rule selects this kind of event.
    pub(crate) const fn wants(&self, kind: EventKind) -> bool {
        self.events.contains(kind)
    }

    /// Whether the fast path must be off for all topics.
    pub(crate) fn needs_general_path(&self) -> bool {
        self.state.set.needs_general_path()
    }

    /// The filters whose topics the fast path must decline.
    pub(crate) fn filters(&self) -> Vec<Arc<FilterSet>> {
        let topics = &self.state.set.tapped;
        let of_rules = (!topics.is_empty()).then(|| Arc::clone(topics));
        let of_sparkplug = self.is_sparkplug_aware.then(sparkplug::filters);
        of_rules.into_iter().chain(of_sparkplug).collect()
    }

    /// Whether only the broker may publish to a topic.
    pub(crate) fn is_reserved(&self, topic: &str) -> bool {
        topic.starts_with("$SYS/") || self.is_sparkplug_aware && sparkplug::is_certificate(topic)
    }

    /// Whether a rule or a hook may read the ID of a message.
    pub(crate) fn reads_ids(&self) -> bool {
        self.is_active() || self.hooks.publish
    }

    /// The serial number of a new message.
    pub(crate) fn new_serial(&mut self) -> Serial {
        self.state.runner.new_serial()
    }

    /// Makes dry runs apply these rewrite rules to republished messages.
    pub(crate) fn follow_rewrites(&self, (rules, has_tenants): (&[RewriteRule], bool)) {
        self.state
            .set
            .rewrite
            .store(Arc::new((rules.to_vec(), has_tenants)));
    }

    /// Selects the rules for a topic; false if there are none.
    pub(crate) fn select(&mut self, topic: TopicRef<'_>) -> bool {
        let state = &mut *self.state;
        let (set, selected, filters) = (&state.set, &mut state.selected, &mut state.filters);
        let (last_topic, last_rules) = &mut state.last_match;
        if last_topic == topic.as_str() {
            selected.clone_from(last_rules);
            return true;
        }
        set.topics.owners(topic, filters, selected);
        if !set.options.sees_system && topic.as_str().starts_with("$SYS/") {
            selected.clear();
        }
        if !selected.is_empty() {
            topic.as_str().clone_into(last_topic);
            last_rules.clone_from(selected);
        }
        !selected.is_empty()
    }

    /// Whether a selected rule writes to a buffer.
    pub(crate) fn selects_buffer(&self) -> bool {
        self.selected()
            .any(|entry| entry.buffers().next().is_some())
    }

    pub(crate) fn selected(&self) -> impl Iterator<Item = &RuleEntry> {
        let TapState { set, selected, .. } = &*self.state;
        selected.iter().map(|number| &set.entries[*number as usize])
    }

    /// Whether the selected rules may lead to a full buffer that refuses publishes.
    pub(crate) fn may_refuse(&self) -> bool {
        self.state.set.may_refuse(&self.state.selected)
    }

    /// The name of a full, refusing buffer that a rule would write to for this message.
    pub(crate) fn refusing_buffer(
        &mut self,
        (client, message): (&Client<'_>, &MessageRef<'_>),
        lineage: Lineage,
        (journal, now): (&Journal, Instant),
    ) -> Option<Arc<str>> {
        let state = &mut *self.state;
        state.prepare(journal, now);
        let message = &describe(message, journal.clock(), now);
        let event = (&Event::Publish { client, message }, lineage);
        let rules = (&*state.set, &state.selected[..]);
        state.runner.refusing_buffer(rules, &state.set, event, "")
    }

    /// Runs the selected rules on a routed message, and raises `message.dropped` if it has no subscribers.
    /// Returns whether a rule wrote to a buffer or republished.
    pub(crate) fn run_selected(
        &mut self,
        (client, message): (&Client<'_>, &shard_rules::Message<'_>),
        (lineage, is_dropped): (Lineage, bool),
        (journal, now): (&Journal, Instant),
        effects: &mut RuleEffects,
    ) -> bool {
        let outputs = |it: &RuleEffects| it.appends.len() + it.republications.len();
        let before = outputs(effects);
        let state = &mut *self.state;
        if !state.selected.is_empty() {
            state.prepare(journal, now);
            let event = (&Event::Publish { client, message }, client.id);
            state
                .runner
                .run(&state.set, &state.selected, event, lineage, effects);
        }
        if is_dropped && self.wants(EventKind::Dropped) {
            let reason = "no_subscribers";
            let event = Event::Dropped {
                client,
                message,
                reason,
            };
            self.raise(&event, client.id, journal, now);
        }
        outputs(effects) > before
    }

    /// See [`RuleRunner::complete`].
    pub(crate) fn complete(
        &mut self,
        action: &PendingAction,
        refusal: Option<&str>,
        (journal, now): (&Journal, Instant),
        effects: &mut RuleEffects,
    ) {
        let state = &mut *self.state;
        state.prepare(journal, now);
        state.runner.complete(&state.set, action, refusal, effects);
    }

    /// Runs the rules that select an event about `client`.
    pub(crate) fn raise(
        &mut self,
        event: &Event<'_>,
        client: &str,
        journal: &Journal,
        now: Instant,
    ) {
        let state = &mut *self.state;
        state.prepare(journal, now);
        let (rules, lineage) = (state.set.selecting(event.kind()), Lineage::default());
        let (runner, effects) = (&mut state.runner, &mut state.pending);
        runner.run(&state.set, rules, (event, client), lineage, effects);
        self.is_dirty |= !state.pending.is_empty();
        if state.set.hook_events.contains(event.kind()) {
            self.observe(event, journal.clock(), now);
        }
    }
}

impl TapState {
    /// Gives the rule runner the current time and whether the store is lagging, before rules run.
    fn prepare(&mut self, journal: &Journal, now: Instant) {
        let nanos = journal.clock().at(now).0 * 1_000_000 + now.as_nanos() % 1_000_000;
        self.runner.set_time(nanos.cast_signed());
        self.runner
            .set_shard_state(now, journal.holds_publishers(), journal.pressure());
    }
}

/// A message as rules see it.
pub(crate) fn describe<'a>(
    message: &MessageRef<'a>,
    clock: WallClock,
    now: Instant,
) -> shard_rules::Message<'a> {
    let received_ms = clock.at(message.received_at).0;
    shard_rules::Message {
        id: message
            .id()
            .unwrap_or_else(|| id_by_content(message, received_ms)),
        topic: message.topic.as_str(),
        payload: message.payload,
        qos: message.qos,
        retain: message.retain,
        dup: false,
        properties: message.properties,
        expiry_interval_s: message.expiry.remaining_s(now),
        received_at_ms: received_ms.cast_signed(),
    }
}

/// The ID of a message without a serial number: it was published before any rule could read one, or is below `$SYS`.
fn id_by_content(message: &MessageRef<'_>, received_ms: u64) -> u128 {
    let topic = message.topic.as_str().as_bytes();
    let parts = [topic, message.properties, message.payload].into_iter();
    let hash = parts.fold(received_ms, |hash, part| Seed(hash).hash(part));
    message.publisher.message_id(hash)
}
