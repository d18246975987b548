//! The offers that a shard has received, which it takes up while one of its members has room.

use core::ops::Bound;
use std::collections::{BTreeMap, VecDeque};

use cluster_link::link::Backlog;
use wire_message::Instant;

use super::{OFFER_INTERVAL, STEPS_MAX, Signal};
use crate::interface::Address;

/// What a pull sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PullStep {
    /// Ask all shards whether they hold messages of this group.
    Probe(u64),
    /// Request a page.
    Request(Address, Backlog),
}

/// One group's offers. Only one page is requested at a time.
#[derive(Debug, Default)]
struct Pull {
    /// At most one per shard, oldest first.
    offers: VecDeque<Address>,
    /// The shard that was asked for a page, and when the request times out.
    awaited: Option<(Address, Instant)>,
    probe_at: Option<Instant>,
    /// Where the search for a member with room continues.
    next_member: usize,
    /// The position, among the connected members, of the one that had room for the latest page.
    receiver: Option<usize>,
}

/// The pulls of the groups with connected members on this shard.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    by_group: BTreeMap<u64, Pull>,
    /// The group that had its turn last.
    last: u64,
}

impl Pulls {
    pub(super) fn is_empty(&self) -> bool {
        self.by_group.is_empty()
    }

    /// Schedules a probe, unless one is scheduled.
    pub(super) fn probe(&mut self, group: u64, due: Instant) {
        let pull = self.by_group.entry(group).or_default();
        pull.probe_at.get_or_insert(due);
    }

    pub(super) fn receiver(&self, group: u64) -> Option<usize> {
        self.by_group.get(&group)?.receiver
    }

    pub(super) fn handle_reply(&mut self, from: Address, frame: Backlog) {
        let pull = self.by_group.entry(frame.group).or_default();
        pull.awaited.take_if(|(to, _)| *to == from);
        if Signal::of(&frame) != Signal::Page {
            pull.offers.retain(|it| *it != from);
        } else if !pull.offers.contains(&from) {
            pull.offers.push_back(from);
        }
    }

    /// The groups whose turn it is, round robin.
    pub(super) fn next_groups(&mut self) -> Vec<u64> {
        let later = (Bound::Excluded(self.last), Bound::Unbounded);
        let all = self.by_group.range(later).chain(&self.by_group);
        let count = self.by_group.len().min(STEPS_MAX);
        let groups: Vec<u64> = all.take(count).map(|(group, _)| *group).collect();
        self.last = groups.last().copied().unwrap_or_default();
        groups
    }

    /// Continues the pull of a group with `members` connected members here, or ends it.
    pub(super) fn step(
        &mut self,
        group: u64,
        members: usize,
        has_room: impl Fn(usize) -> bool,
        now: Instant,
    ) -> Option<PullStep> {
        let pull = self.by_group.get_mut(&group)?;
        pull.awaited.take_if(|(_, timeout)| *timeout <= now);
        let is_done = pull.offers.is_empty() && pull.awaited.is_none() && pull.probe_at.is_none();
        if members == 0 || is_done {
            self.by_group.remove(&group);
            return None;
        }
        if pull.probe_at.take_if(|due| *due <= now).is_some() {
            return Some(PullStep::Probe(group));
        }
        if pull.awaited.is_some() || pull.offers.is_empty() {
            return None;
        }
        pull.receiver = Some((0..members.min(STEPS_MAX)).find_map(|_| {
            pull.next_member = (pull.next_member + 1) % members;
            has_room(pull.next_member).then_some(pull.next_member)
        })?);
        let to = pull.offers.pop_front()?;
        pull.awaited = Some((to, now + OFFER_INTERVAL));
        Some(PullStep::Request(to, Signal::Page.request(group)))
    }
}

#[cfg(test)]
mod tests {
    use wire_message::ShardId;

    use super::super::PAUSE;
    use super::*;

    const fn shard(index: u8) -> Address {
        Address {
            node: None,
            shard: ShardId(index),
        }
    }

    #[test]
    fn a_lost_request_delays_the_other_offers_only_until_its_timeout() {
        let (mut pulls, now) = (Pulls::default(), Instant::ZERO);
        for from in [1, 2, 1] {
            pulls.handle_reply(shard(from), Signal::Page.reply(7));
        }
        let request = |to| Some(PullStep::Request(shard(to), Signal::Page.request(7)));
        assert_eq!(pulls.step(7, 3, |_| false, now), None);
        assert_eq!(pulls.step(7, 3, |it| it == 2, now), request(1));
        assert_eq!(pulls.receiver(7), Some(2));
        assert_eq!(pulls.step(7, 3, |_| true, now + PAUSE), None);
        assert_eq!(pulls.step(7, 3, |_| true, now + OFFER_INTERVAL), request(2));
        pulls.handle_reply(shard(2), Signal::Drained.reply(7));
        assert_eq!(pulls.step(7, 3, |_| true, now + OFFER_INTERVAL), None);
        assert!(pulls.is_empty());
    }
}
