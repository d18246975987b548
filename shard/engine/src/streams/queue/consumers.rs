//! The consumers of a queue, grouped by their filters.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use wire_message::Instant;

use super::consumer::Consumer;
use super::filters::{FilterKey, Filters};
use crate::streams::Requester;
use crate::streams::limits::LEASE;

/// Each method that changes a consumer also tells the [`Filters`] whether its filter is waiting.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    all: BTreeMap<Requester, Consumer>,
    /// A group stays until the next tick after its last consumer has left, and so does its filter's cursor.
    groups: BTreeMap<FilterKey, Group>,
    prefetch: usize,
}

/// The consumers with one filter.
#[derive(Debug, Default, PartialEq, Eq)]
struct Group {
    responsive: Members,
    stalled: Members,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Members {
    all: BTreeSet<Requester>,
    with_room: BTreeSet<Requester>,
}

impl Consumers {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn find(&self, id: Requester) -> Option<&Consumer> {
        self.all.get(&id)
    }

    /// How many messages a consumer takes now.
    pub(super) fn room(&self, id: Requester) -> usize {
        self.find(id).map_or(0, |it| it.room(self.prefetch))
    }

    pub(super) fn set_prefetch(&mut self, prefetch: usize, filters: &mut Filters) {
        if self.prefetch != prefetch {
            self.prefetch = prefetch;
            for (id, consumer) in core::mem::take(&mut self.all) {
                self.insert(id, consumer, filters);
            }
        }
    }

    pub(super) fn insert(&mut self, id: Requester, consumer: Consumer, filters: &mut Filters) {
        let group = self.groups.entry(consumer.filter).or_default();
        group.remove(id);
        group.insert(id, &consumer, self.prefetch);
        filters.set_waiting(consumer.filter, !group.candidates().is_empty());
        self.all.insert(id, consumer);
    }

    pub(super) fn remove(&mut self, id: Requester, filters: &mut Filters) -> Option<Consumer> {
        let consumer = self.all.remove(&id)?;
        let group = self.groups.entry(consumer.filter).or_default();
        group.remove(id);
        filters.set_waiting(consumer.filter, !group.candidates().is_empty());
        Some(consumer)
    }

    /// Changes a consumer that exists.
    pub(super) fn update<T>(
        &mut self,
        id: Requester,
        filters: &mut Filters,
        change: impl FnOnce(&mut Consumer) -> T,
    ) -> T {
        let mut consumer = self.all.remove(&id).expect("the consumer is known");
        let result = change(&mut consumer);
        self.insert(id, consumer, filters);
        result
    }

    /// Removes silent consumers and unused filters. Returns the deliveries that are lost or have timed out.
    pub(super) fn expire(
        &mut self,
        ack_timeout: Duration,
        now: Instant,
        filters: &mut Filters,
    ) -> Vec<(Requester, Vec<u64>)> {
        let (mut lost, mut silent) = (Vec::new(), Vec::new());
        for (id, consumer) in &mut self.all {
            let offsets = if now.since(consumer.seen_at) < LEASE {
                consumer.take_expired(ack_timeout, now)
            } else {
                silent.push(*id);
                core::mem::take(&mut consumer.held)
            };
            lost.extend((!offsets.is_empty()).then_some((*id, offsets)));
        }
        // Only these have gained room or stalled.
        for (id, _) in &lost {
            self.update(*id, filters, |_| ());
        }
        for id in silent {
            self.remove(id, filters);
        }
        for (key, _) in self.groups.extract_if(.., |_, it| it.is_empty()) {
            filters.remove(key);
        }
        lost
    }

    /// Among the candidates with these filters, the next after `last` in round-robin order.
    pub(super) fn next_candidate(
        &self,
        keys: impl Iterator<Item = FilterKey>,
        last: Option<Requester>,
        avoided: Option<Requester>,
    ) -> Option<Requester> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        let next_of = |key| {
            let candidates = self.groups.get(&key)?.candidates();
            let later = candidates.range((after, Bound::Unbounded));
            later.chain(candidates).find(|it| Some(**it) != avoided)
        };
        let nearest = keys.filter_map(next_of).copied();
        nearest.min_by_key(|it| (Some(*it) <= last, *it))
    }

    /// The first consumer with one of these filters that has not stalled, except for `avoided`.
    pub(super) fn first_responsive(
        &self,
        keys: impl Iterator<Item = FilterKey>,
        avoided: Requester,
    ) -> Option<Requester> {
        let first_of = |key| {
            let mut responsive = self.groups.get(&key)?.responsive.all.iter();
            responsive.find(|it| **it != avoided)
        };
        keys.filter_map(first_of).min().copied()
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self, filters: &Filters) {
        let keys = self.groups.keys();
        let mut groups: BTreeMap<_, _> = keys.map(|it| (*it, Group::default())).collect();
        for (id, consumer) in &self.all {
            let group = groups.entry(consumer.filter).or_default();
            group.insert(*id, consumer, self.prefetch);
        }
        assert_eq!(groups, self.groups, "the groups list their consumers");
        assert_eq!(groups.len(), filters.len(), "each filter has a group");
        for (key, group) in &groups {
            assert_eq!(
                filters.is_waiting(*key),
                !group.candidates().is_empty(),
                "a filter waits while it has a candidate"
            );
        }
    }
}

impl Group {
    fn is_empty(&self) -> bool {
        self.responsive.all.is_empty() && self.stalled.all.is_empty()
    }

    /// The consumers with room. A stalled one gets messages only if all have stalled.
    fn candidates(&self) -> &BTreeSet<Requester> {
        if self.responsive.all.is_empty() {
            &self.stalled.with_room
        } else {
            &self.responsive.with_room
        }
    }

    fn insert(&mut self, id: Requester, consumer: &Consumer, prefetch: usize) {
        let members = if consumer.is_stalled() {
            &mut self.stalled
        } else {
            &mut self.responsive
        };
        members.all.insert(id);
        if consumer.room(prefetch) > 0 {
            members.with_room.insert(id);
        }
    }

    fn remove(&mut self, id: Requester) {
        for members in [&mut self.responsive, &mut self.stalled] {
            members.all.remove(&id);
            members.with_room.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use wire_message::{Seed, ShardId, TopicFilter, TopicRef};

    use super::*;

    fn requester(id: u64) -> Requester {
        Requester {
            channel: None,
            shard: ShardId(0),
            id,
        }
    }

    #[test]
    fn the_next_candidate_is_that_of_a_linear_search() {
        const FILTERS: [&str; 4] = ["a/#", "a/1", "+/1", "b/+"];
        let (mut consumers, filters) = (Consumers::default(), &mut Filters::default());
        for step in 0..10_000_u32 {
            let random = |salt, bound: u64| Seed(salt).hash(&step.to_le_bytes()) % bound;
            let pick = |salt, bound| usize::try_from(random(salt, bound)).unwrap();
            let id = requester(random(1, 10));
            consumers.remove(id, filters);
            if random(2, 4) > 0 {
                let filter = TopicFilter::try_from(FILTERS[pick(3, 4)]).unwrap();
                let mut consumer = Consumer::new(filters.insert(filter, Seed(1)), Instant::ZERO);
                (consumer.credit, consumer.held) = (Some(pick(4, 3)), vec![7; pick(5, 2)]);
                consumers.insert(id, consumer, filters);
            }
            if random(6, 10) == 0 {
                // Those that hold a message stall.
                consumers.expire(Duration::ZERO, Instant::ZERO, filters);
                consumers.set_prefetch(pick(7, 3), filters);
            }
            consumers.check_invariants(filters);

            let topic = TopicRef::new(["a/1", "a/2", "b/1", "c"][pick(8, 4)]).unwrap();
            let (last, avoided) = (Some(requester(random(9, 10))), requester(random(10, 10)));
            let all = &consumers.all;
            let matching = all.iter().filter(|(id, it)| {
                **id != avoided && filters.filter(it.filter).as_ref().matches(topic)
            });
            let is_served = |key| all.values().any(|it| it.filter == key && !it.is_stalled());
            let candidates = matching.clone().filter(|(id, it)| {
                consumers.room(**id) > 0 && !(it.is_stalled() && is_served(it.filter))
            });
            let candidates: Vec<_> = candidates.map(|(id, _)| *id).collect();
            let next = candidates.iter().find(|it| Some(**it) > last);
            let scratch = &mut Vec::new();
            assert_eq!(
                consumers.next_candidate(filters.matching(topic, scratch), last, Some(avoided)),
                next.or(candidates.first()).copied()
            );
            let responsive = matching.filter(|(_, it)| !it.is_stalled());
            assert_eq!(
                consumers.first_responsive(filters.matching(topic, scratch), avoided),
                responsive.map(|(id, _)| *id).next()
            );
        }
    }
}
