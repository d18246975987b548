//! Counting the acknowledged messages that reach nobody, but that a shared subscription would have got if it had had a member.
//!
//! The control plane collects the groups that the shards have seen, and tells all shards about them.

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_topics::{FilterId, group_hash};
use wire_message::{Seed, TopicRef};

use crate::interface::{GapReport, KnownGroups, SharedSubscription};
use crate::limits::{KNOWN_GROUP_BYTES_MAX, KNOWN_GROUPS_MAX};

/// The maximum number of groups for which one message is counted.
const GROUPS_PER_MESSAGE_MAX: usize = 16;

/// What a shard has seen since its last report.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// With the hash of each group. `None` until the control plane has asked for a report.
    known: Option<(Arc<KnownGroups>, Vec<u64>)>,
    seen: BTreeMap<u64, SharedSubscription>,
    /// The messages that each group has missed.
    missed: BTreeMap<u64, u64>,
    /// Kept for their allocations.
    scratch: (Vec<FilterId>, Vec<u32>),
}

impl Gaps {
    /// Records that a group has a member. Returns true if the control plane does not know the group, and should ask for a report.
    pub(crate) fn note_group(&mut self, hash: u64, name: &str, filter: &str) -> bool {
        let Some((_, hashes)) = &self.known else {
            return false;
        };
        let is_noted = !self.seen.contains_key(&hash)
            && self.seen.len() < KNOWN_GROUPS_MAX
            && name.len() + filter.len() <= KNOWN_GROUP_BYTES_MAX;
        if is_noted {
            let (name, filter) = (name.into(), filter.into());
            self.seen.insert(hash, SharedSubscription { name, filter });
        }
        is_noted && !hashes.contains(&hash)
    }

    /// Counts a message without any subscriber for the known groups that match its topic.
    pub(crate) fn count_for_topic(&mut self, topic: TopicRef<'_>) {
        let Some((known, hashes)) = self.known.as_ref().filter(|it| !it.1.is_empty()) else {
            return;
        };
        let (filters, positions) = &mut self.scratch;
        known.filters.owners(topic, filters, positions);
        for position in positions.iter().take(GROUPS_PER_MESSAGE_MAX) {
            *self.missed.entry(hashes[*position as usize]).or_default() += 1;
        }
    }

    /// Counts messages of a group that has ended.
    pub(crate) fn count_for_group(&mut self, hash: u64, count: u64) {
        if count > 0 && (self.missed.len() < KNOWN_GROUPS_MAX || self.missed.contains_key(&hash)) {
            *self.missed.entry(hash).or_default() += count;
        }
    }

    pub(crate) fn set_known(&mut self, known: Arc<KnownGroups>, seed: Seed) {
        if self
            .known
            .as_ref()
            .is_none_or(|it| !Arc::ptr_eq(&it.0, &known))
        {
            let groups = known.groups.iter();
            let hashes = groups
                .map(|it| group_hash(&it.name, &it.filter, seed))
                .collect();
            self.known = Some((known, hashes));
        }
    }

    pub(crate) fn take_report(&mut self) -> GapReport {
        let (seen, mut counts) = (
            core::mem::take(&mut self.seen),
            core::mem::take(&mut self.missed),
        );
        let known = self
            .known
            .iter()
            .flat_map(|(known, hashes)| hashes.iter().zip(&known.groups));
        let missed = known
            .chain(&seen)
            .filter_map(|(hash, it)| Some((counts.remove(hash)?, it)));
        GapReport {
            missed: missed.map(|(count, it)| (it.clone(), count)).collect(),
            seen: seen.into_values().collect(),
        }
    }
}
