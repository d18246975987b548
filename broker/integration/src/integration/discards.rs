//! The acknowledged messages that a change of the catalog would delete at once.

use core::time::Duration;
use std::collections::BTreeMap;

use broker_connectors::Buffer as _;
use shard_engine::BufferLevel;

use super::{Integration, Shared, deferred_buffer};
use crate::Catalog;
use crate::dead_letters::{Limits, buffer_name, now_ms, rule_buffer_name};
use crate::limits::{DEAD_LETTER_READ_BYTES_MAX, DEAD_LETTER_READ_MAX};

const WAITING: &str = "waiting message";
const DEAD: &str = "dead letter";

impl Integration {
    /// One line for each action or rule whose messages on this node are deleted when `next` is applied. `next` comes
    /// from [`Self::prepare`].
    ///
    /// Lower limits apply at once. What `next` lacks is deleted at once only if the change `is_explicit`.
    #[must_use]
    pub fn discards(&self, next: &Catalog, is_explicit: bool) -> Vec<String> {
        let mut lines = next.truncations.clone();
        if !is_explicit {
            return lines;
        }
        let (shared, previous) = (&self.0, self.catalog());
        for id in previous.actions_not_in(next) {
            let buffers = [id.to_owned(), buffer_name(id)];
            lines.extend(shared.deletion("action", id, &buffers));
        }
        for id in previous.rules_not_in(next) {
            let buffers = [deferred_buffer(id), rule_buffer_name(id)];
            lines.extend(shared.deletion("rule", id, &buffers));
        }
        lines
    }
}

impl Shared {
    /// The number of messages of a buffer on this node.
    fn depth(&self, buffer: &str) -> u64 {
        self.buffers.queue(buffer).depth().entries
    }

    /// The line about a deleted action or rule, unless its buffer and its dead-letter queue are empty.
    fn deletion(&self, kind: &str, id: &str, [waiting, dead]: &[String; 2]) -> Option<String> {
        let counts = [(self.depth(waiting), WAITING), (self.depth(dead), DEAD)];
        let parts = counts.into_iter().filter(|(count, _)| *count > 0);
        let parts: Vec<_> = parts.map(|(count, noun)| counted(count, noun)).collect();
        (!parts.is_empty()).then(|| format!("{kind} {id} is deleted with {}", parts.join(" and ")))
    }

    /// One line for each buffer from which the lower limits of `next` delete messages.
    pub(super) async fn truncations(&self, next: &Catalog) -> Vec<String> {
        let (previous, mut lowered) = (self.catalog(), Vec::new());
        let policies: BTreeMap<_, _> = previous.plan.actions().collect();
        for (id, new) in next.plan.actions() {
            let Some(old) = policies.get(id).copied() else {
                continue;
            };
            let lifetimes = [old, new].map(|it| Limits {
                bytes_max: u64::MAX,
                age_max: it.request_ttl,
            });
            if lifetimes[1].is_below(lifetimes[0]) {
                lowered.push((format!("action {id}"), id.to_owned(), lifetimes[1], WAITING));
            }
            let limits = Limits::of_action(&new);
            if limits.is_below(Limits::of_action(&old)) {
                lowered.push((format!("action {id}"), buffer_name(id), limits, DEAD));
            }
        }
        let limits = next.dead_letter_limits;
        if limits.is_below(previous.dead_letter_limits) {
            let rules = next.rules.keys();
            lowered
                .extend(rules.map(|id| (format!("rule {id}"), rule_buffer_name(id), limits, DEAD)));
        }
        let mut lines = Vec::new();
        for (owner, buffer, limits, noun) in lowered {
            if let Some(excess) = self.excess(&buffer, limits, noun).await {
                lines.push(format!("the lower limits of {owner} delete {excess}"));
            }
        }
        lines
    }

    /// How many messages of a buffer exceed `limits`, if any do. Only the oldest ones are read.
    async fn excess(&self, buffer: &str, limits: Limits, noun: &str) -> Option<String> {
        let queue = self.buffers.existing(buffer)?;
        let depth = Some(queue.depth()).filter(|it| it.entries > 0)?;
        let at_most = format!("up to {}", counted(depth.entries, noun));
        let oldest = queue.peek(0, DEAD_LETTER_READ_MAX, DEAD_LETTER_READ_BYTES_MAX);
        let Ok(oldest) = oldest.await else {
            return Some(at_most);
        };
        let (mut bytes, now, mut count) = (depth.bytes, now_ms(), 0);
        for entry in &oldest {
            let age = Duration::from_millis(now.saturating_sub(entry.created_ms));
            if !limits.are_exceeded(bytes, age) {
                return (count > 0).then(|| counted(count, noun));
            }
            bytes = bytes.saturating_sub(BufferLevel::cost(entry.output.len()));
            count += 1;
        }
        (count > 0).then(|| {
            if count < depth.entries {
                at_most
            } else {
                counted(count, noun)
            }
        })
    }
}

/// Such as `1 dead letter` or `2 dead letters`.
fn counted(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}
