//! Finding out, before a message is accepted, whether one of its outputs would meet a full buffer.

use std::sync::Arc;

use shard_rules::{Client, Event, Message};
use wire_message::TopicRef;

use super::{RuleRunner, Run};
use crate::rules::effects::{Republication, RuleEffects};
use crate::rules::lineage::Lineage;
use crate::rules::rewrite::rewrite_mounted;
use crate::rules::set::{RuleAction, RuleMode, RuleSet};

/// The state of a dry run over a chain of republished messages.
struct DryRun<'a> {
    /// The buffer that the event is read from, whose reader must not wait for itself.
    origin: &'a str,
    /// Whether republished messages can meet a full buffer at all.
    follows_chain: bool,
    /// The messages that would be republished.
    effects: RuleEffects,
}

impl RuleRunner {
    /// The full, refusing buffer that `rules` of `set` would write to for `event`: directly, or through the rules of
    /// `chained` that select what they republish. The buffer named `origin` does not count. Nothing is written or counted.
    pub fn refusing_buffer(
        &mut self,
        (set, rules): (&RuleSet, &[u32]),
        chained: &RuleSet,
        (event, lineage): (&Event<'_>, Lineage),
        origin: &str,
    ) -> Option<Arc<str>> {
        let mut dry_run = DryRun {
            origin,
            follows_chain: chained.has_refusing_buffer(),
            effects: RuleEffects::default(),
        };
        let mut found = self.try_rules((set, rules), (event, lineage), &mut dry_run);
        let (mut filters, mut rules) = (Vec::new(), Vec::new());
        while found.is_none() {
            let Republication {
                message, origin, ..
            } = dry_run.effects.republications.pop_front()?;
            let Some((rule, lineage)) = origin else {
                continue;
            };
            let (message, rewrite) = ((*message).as_ref(), chained.rewrite.load());
            let text = message.topic.as_str();
            let rewritten = rewrite_mounted((&rewrite.0, rewrite.1), text, &rule);
            let topic = rewritten.as_deref().unwrap_or(text);
            let Ok(topic) = TopicRef::from_bytes_lenient(topic.as_bytes()) else {
                continue;
            };
            chained.topics.owners(topic, &mut filters, &mut rules);
            let event = Event::Publish {
                client: &Client {
                    id: &rule,
                    ..Client::default()
                },
                message: &Message {
                    id: 0,
                    topic: topic.as_str(),
                    payload: message.payload,
                    qos: message.qos,
                    retain: message.retain,
                    dup: false,
                    properties: message.properties,
                    expiry_interval_s: message.expiry.remaining_s(self.state.now),
                    received_at_ms: self.state.now_ns / 1_000_000,
                },
            };
            found = self.try_rules((chained, &rules), (&event, lineage), &mut dry_run);
        }
        found
    }

    /// Dry-runs rules on one event, and returns the full buffer that one of them would write to.
    fn try_rules(
        &mut self,
        (set, rules): (&RuleSet, &[u32]),
        (event, lineage): (&Event<'_>, Lineage),
        dry_run: &mut DryRun<'_>,
    ) -> Option<Arc<str>> {
        let environment = self.state.environment(&set.options);
        let mut evaluation = self.scratch.begin(event, &environment);
        let used_before = dry_run.effects.used;
        for entry in rules.iter().map(|number| &set.entries[*number as usize]) {
            let mut buffers = entry.buffers();
            let full = buffers.find(|it| it.is_refusing() && *it.name != *dry_run.origin);
            let full = full.map(|buffer| Arc::clone(&buffer.name));
            let actions = match &entry.mode {
                RuleMode::Deferred(_) if full.is_some() => return full,
                RuleMode::Deferred(_) | RuleMode::Sampled => continue,
                RuleMode::Inline(actions) => actions,
            };
            if full.is_none() && !(dry_run.follows_chain && entry.is_chained()) {
                continue;
            }
            let Ok(outputs) = evaluation.run(&entry.rule) else {
                continue;
            };
            if full.is_some() && outputs.len() > 0 {
                return full;
            }
            let mut run = Run {
                entry,
                set,
                lineage,
                used_before,
                order_by: "",
                state: &mut self.state,
                effects: &mut dry_run.effects,
            };
            for output in outputs {
                for action in &**actions {
                    if let RuleAction::Republish {
                        republish,
                        is_direct,
                    } = action
                    {
                        _ = run.republish(republish, *is_direct, &output);
                    }
                }
            }
        }
        None
    }
}
