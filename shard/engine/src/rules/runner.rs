//! Evaluating rules on one event, and turning their outputs into effects. Shards and worker threads share this code.

mod admission;
mod failure;

use std::sync::Arc;

use shard_rules::{
    Environment, Evaluation, Event, EventKind, Hook, HookContext, Output, Republish, Scratch,
};
use store_model::{Append, DiskPressure, UnixMillis};
use wire_message::{Instant, Seed, Serial};

use self::failure::{Failure, RuleFailure};
use super::counters::RuleCount;
use super::dead_letter::{Attempt, Progress};
use super::effects::{
    FROM_MESSAGE_EVENT, REPUBLISHED, Republication, RuleEffects, RuleReport, to_message,
};
use super::lineage::Lineage;
use super::order_key::order_key;
use super::rewrite::rewrite_mounted;
use super::set::{
    BufferTarget, GroupScratch, RuleAction, RuleEntry, RuleMode, RuleOptions, RuleSet,
};
use crate::limits::{
    RULE_DEPTH_MAX, RULE_JOB_BYTES_MAX, RULE_JOB_MESSAGES_MAX, RULE_REPORT_BYTES_PER_SECOND_MAX,
};

/// What a report costs besides its content, in bytes.
const REPORT_BYTES: usize = 1024;

/// The state that one thread needs to run rules.
#[derive(Debug)]
pub struct RuleRunner {
    scratch: Scratch,
    groups: GroupScratch,
    state: State,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent conditions")]
struct State {
    /// The thread's slot in [`crate::RuleCounters`].
    slot: usize,
    now_ns: i64,
    /// Always zero outside of a shard.
    now: Instant,
    /// It starts at a random value, so that threads, nodes and restarts need no coordination.
    last_serial: u64,
    is_store_behind: bool,
    pressure: DiskPressure,
    /// What earlier runs have done, while a dead letter is replayed.
    replayed: Option<Box<Progress>>,
    /// Whether the inputs are stored elsewhere, so that they need no dead letters.
    are_inputs_stored: bool,
    /// The number of partitions on a shard of a cluster node, and otherwise zero.
    partitions: u16,
    /// Whether too much awaits the confirmation of partition leaders.
    are_leaders_behind: bool,
    /// Whether a partition takes no messages, and those that wait for it may soon hold up publishers.
    is_backlog_growing: bool,
    /// Whether a republished topic may have control characters.
    is_lenient: bool,
    /// The second that `errors` and `report_bytes` count.
    second: i64,
    errors: u32,
    report_bytes: usize,
}

/// The evaluation of one rule on one event.
struct Run<'a> {
    entry: &'a RuleEntry,
    set: &'a RuleSet,
    lineage: Lineage,
    /// What `effects` had used before the first rule ran on the event.
    used_before: (usize, usize),
    /// The ordering key of the event's buffer entries.
    order_by: &'a str,
    state: &'a mut State,
    effects: &'a mut RuleEffects,
}

impl RuleRunner {
    /// A runner that counts in `slot`. Each needs its own `seed`.
    #[must_use]
    pub fn new(slot: usize, seed: [u8; 32]) -> Self {
        Self {
            scratch: Scratch::new(seed),
            groups: GroupScratch::default(),
            state: State {
                slot,
                last_serial: Seed(0).hash(&seed),
                ..State::default()
            },
        }
    }

    /// Sets the Unix time for the next runs.
    pub const fn set_time(&mut self, now_ns: i64) {
        self.state.now_ns = now_ns;
    }

    /// Makes no dead letters from now on, because a stream keeps the inputs.
    pub const fn skip_dead_letters(&mut self) {
        self.state.are_inputs_stored = true;
    }

    /// Has the next runs skip the actions that have succeeded for a dead letter. `None` for any other input.
    pub fn set_replayed(&mut self, progress: Option<Progress>) {
        self.state.replayed = progress.map(Box::new);
    }

    /// Sets the monotonic time, whether the store is lagging, and how full it is.
    pub(crate) const fn set_shard_state(
        &mut self,
        now: Instant,
        is_store_behind: bool,
        pressure: DiskPressure,
    ) {
        self.state.now = now;
        self.state.pressure = pressure;
        self.state.is_store_behind = is_store_behind;
    }

    /// Sets the partition count, whether partition leaders are lagging, and whether much waits for a partition without one.
    pub(crate) const fn set_cluster_state(
        &mut self,
        partitions: u16,
        are_leaders_behind: bool,
        is_backlog_growing: bool,
    ) {
        self.state.is_backlog_growing = is_backlog_growing;
        (self.state.partitions, self.state.are_leaders_behind) = (partitions, are_leaders_behind);
    }

    /// Sets whether a republished topic may have control characters.
    pub const fn set_lenient(&mut self, is_lenient: bool) {
        self.state.is_lenient = is_lenient;
    }

    /// The serial number of a new message.
    pub(crate) const fn new_serial(&mut self) -> Serial {
        self.state.new_serial()
    }

    /// Passes `event` to a hook.
    pub fn show(
        &mut self,
        options: &RuleOptions,
        event: &Event<'_>,
        hook: &dyn Hook,
        cx: &mut HookContext,
    ) {
        let environment = self.state.environment(options);
        hook.event(cx, &mut self.scratch.begin(event, &environment));
    }

    /// Runs `rules` of `set` on `event`. Entries with the same `order_by` reach an action's target in order.
    pub fn run(
        &mut self,
        set: &RuleSet,
        rules: &[u32],
        (event, order_by): (&Event<'_>, &str),
        mut lineage: Lineage,
        effects: &mut RuleEffects,
    ) {
        lineage.is_from_message_event |= matches!(
            event.kind(),
            EventKind::Delivered
                | EventKind::Acked
                | EventKind::Dropped
                | EventKind::DeliveryDropped
        );
        let environment = self.state.environment(&set.options);
        let mut evaluation = self.scratch.begin(event, &environment);
        let rules = if set.groups.may_narrow(rules) {
            let (slot, scratch) = (self.state.slot, &mut self.groups);
            set.groups
                .narrow(&set.entries, rules, &mut evaluation, slot, scratch)
        } else {
            rules
        };
        let (used_before, first) = (effects.used, effects.republications.len());
        let mut run_one = |entry, lineage, effects: &mut RuleEffects| {
            let mut run = Run {
                entry,
                set,
                lineage,
                used_before,
                order_by,
                state: &mut self.state,
                effects,
            };
            if let Err(failure) = run.evaluate(&mut evaluation) {
                run.handle_failure(*failure, &mut evaluation);
            }
        };
        let entries = rules.iter().map(|number| &set.entries[*number as usize]);
        let mut deferred = 0;
        for entry in entries.clone() {
            if entry.is_deferred() {
                deferred += 1;
            } else {
                run_one(entry, lineage, effects);
            }
        }
        // Whatever can republish in turn gets an equal part of the remaining budget.
        let used = (
            effects.used.0 - used_before.0,
            effects.used.1 - used_before.1,
        );
        if used.0 + deferred == 0 {
            return;
        }
        lineage.budget = lineage.budget.divide(used, used.0 + deferred);
        let republished = effects.republications.range_mut(first..);
        for (_, child) in republished.filter_map(|it| it.origin.as_mut()) {
            child.budget = lineage.budget;
        }
        for entry in entries.filter(|entry| entry.is_deferred()).take(deferred) {
            run_one(entry, lineage, effects);
        }
    }
}

impl State {
    fn environment<'a>(&self, options: &'a RuleOptions) -> Environment<'a> {
        Environment {
            thread: self.slot,
            ..options.environment(self.now_ns)
        }
    }

    const fn new_serial(&mut self) -> Serial {
        self.last_serial = self.last_serial.wrapping_add(1);
        Serial::new(self.last_serial)
    }

    fn start_second(&mut self) {
        let second = self.now_ns / 1_000_000_000;
        if second != self.second {
            (self.second, self.errors, self.report_bytes) = (second, 0, 0);
        }
    }

    /// Whether a report of this size is within the rate limit.
    fn may_report(&mut self, bytes: usize) -> bool {
        self.start_second();
        let may = self.report_bytes < RULE_REPORT_BYTES_PER_SECOND_MAX;
        self.report_bytes = self.report_bytes.saturating_add(REPORT_BYTES + bytes);
        may
    }
}

impl Run<'_> {
    fn count(&self, count: RuleCount) {
        self.entry.counters.add(self.state.slot, count);
    }

    /// The messages that rules have republished for this event, and their bytes.
    const fn used(&self) -> (usize, usize) {
        let (now, before) = (self.effects.used, self.used_before);
        (now.0 - before.0, now.1 - before.1)
    }

    /// Runs the rule and its actions.
    fn evaluate(&mut self, evaluation: &mut Evaluation<'_>) -> Result<(), Box<RuleFailure>> {
        let entry = self.entry;
        let actions = match &entry.mode {
            RuleMode::Inline(actions) => actions,
            RuleMode::Deferred(buffer) => return self.defer(buffer, evaluation),
            RuleMode::Sampled => {
                self.count(RuleCount::Passed);
                if let Ok(event) = evaluation.record()
                    && self.state.may_report(event.len())
                {
                    let (rule, event) = (Arc::clone(&entry.id), event.into());
                    self.effects
                        .reports
                        .push(RuleReport::Sample { rule, event });
                }
                return Ok(());
            }
        };
        let outputs = evaluation
            .run(&entry.rule)
            .map_err(|error| self.statement_failed(error.to_string()))?;
        let count = outputs.len();
        self.count(if count == 0 {
            RuleCount::NoResult
        } else {
            RuleCount::Passed
        });
        let mut failed = None;
        for (index, output) in outputs.enumerate() {
            for (position, action) in actions.iter().enumerate() {
                let attempt = || Attempt {
                    outputs: count,
                    output: index,
                    actions,
                    action: position,
                };
                if self
                    .state
                    .replayed
                    .as_ref()
                    .is_some_and(|it| it.has_done(attempt()))
                {
                    continue;
                }
                self.count(RuleCount::Actions);
                if let Err(failure) = self.act(action, &output) {
                    self.action_failed(failure, attempt(), &mut failed);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }

    fn defer(
        &mut self,
        buffer: &BufferTarget,
        evaluation: &mut Evaluation<'_>,
    ) -> Result<(), Box<RuleFailure>> {
        let recorded = evaluation.record().map(|event| self.lineage.join(event));
        let error = match recorded.map(|entry| self.append(buffer, entry)) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(_)) => "the queue of the jq workers is full".to_owned(),
            Err(error) => error.to_string(),
        };
        self.count(RuleCount::Exception);
        Err(RuleFailure::without_dead_letter(error).into())
    }

    /// Performs one action. The outcome of a buffered one is counted later, by the buffer's consumer.
    fn act(&mut self, action: &RuleAction, output: &Output<'_>) -> Result<(), Failure> {
        match action {
            RuleAction::Buffer(buffer) => return self.append(buffer, output.encode()?.into()),
            RuleAction::Console => {
                let output = output.to_json()?;
                if !self.state.may_report(output.len()) {
                    return Err(Failure::Discarded(
                        "console: too many outputs in one second",
                    ));
                }
                let (rule, output) = (Arc::clone(&self.entry.id), output.into());
                self.effects
                    .reports
                    .push(RuleReport::Console { rule, output });
            }
            RuleAction::Republish {
                republish,
                is_direct,
            } => self.republish(republish, *is_direct, output)?,
            RuleAction::Unavailable => return Err(Failure::OutOfService),
        }
        self.count(RuleCount::ActionSuccess);
        Ok(())
    }

    fn append(&mut self, buffer: &BufferTarget, output: Box<[u8]>) -> Result<(), Failure> {
        let is_acknowledged = self.lineage.is_acknowledged;
        if !buffer.has_room(is_acknowledged) {
            self.count_dropped(buffer);
            return Err(Failure::Discarded("the action's buffer is full"));
        }
        if (self.state.is_store_behind || self.state.are_leaders_behind) && !is_acknowledged {
            buffer.level.count_dropped();
            return Err(Failure::Discarded("the store can't keep up"));
        }
        buffer.level.append(output.len());
        self.effects.appends.push(Append {
            action: Arc::clone(&buffer.name),
            order_key: order_key(self.order_by, self.state.partitions),
            created: UnixMillis((self.state.now_ns / 1_000_000).cast_unsigned()),
            rule: Arc::clone(&self.entry.id),
            output,
        });
        Ok(())
    }

    fn count_dropped(&mut self, buffer: &BufferTarget) {
        buffer.level.count_dropped();
        if self.lineage.is_acknowledged {
            let report = RuleReport::BufferFull(Arc::clone(&buffer.name));
            self.effects.reports.push(report);
        }
    }

    fn republish(
        &mut self,
        republish: &Republish,
        is_direct: bool,
        output: &Output<'_>,
    ) -> Result<(), Failure> {
        let tag = self.entry.tag();
        if self.lineage.last_rule == tag {
            return Err(Failure::Discarded(
                "republish: the rule matches its own message",
            ));
        }
        if self.lineage.depth >= RULE_DEPTH_MAX {
            return Err(Failure::OverLimit(
                "republish: too many rules in a row; is there a cycle?",
            ));
        }
        let (messages, bytes) = self.effects.used;
        if messages >= RULE_JOB_MESSAGES_MAX
            || bytes >= RULE_JOB_BYTES_MAX
            || self.lineage.is_detached && self.lineage.budget.is_spent_by(self.used())
        {
            return Err(Failure::OverLimit(
                "republish: one message caused too many others",
            ));
        }
        let message = republish.render_with(output, self.state.is_lenient)?;
        let (rewrite, client) = (
            self.set.rewrite.load(),
            if is_direct { "" } else { &self.entry.id },
        );
        let rewritten = |topic: &str| rewrite_mounted((&rewrite.0, rewrite.1), topic, client);
        let limits = self.set.options.topic_limits;
        let checked = limits.check(message.topic.as_str(), rewritten);
        let is_delayed = checked.map_err(|why| Failure::Failed(format!("republish: {why}")))?;
        let lineage = Lineage {
            depth: self.lineage.depth + 1,
            last_rule: tag,
            ..self.lineage
        };
        let publisher = if lineage.is_from_message_event {
            FROM_MESSAGE_EVENT
        } else {
            REPUBLISHED
        };
        let serial = self.state.new_serial();
        let message = to_message(&message, (publisher, serial.provenance()), self.state.now);
        self.effects.used = (messages + 1, bytes + message.cost_bytes());
        let origin = (!is_direct).then(|| (Arc::clone(&self.entry.id), lineage));
        self.effects.republications.push_back(Republication {
            message,
            origin,
            pending: None,
        });
        if is_delayed {
            return Err(Failure::Pending);
        }
        Ok(())
    }
}
