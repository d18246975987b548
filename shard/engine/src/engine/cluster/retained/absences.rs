//! Which removals an absent node may have missed, so that their tombstones must outlast the limit.
//!
//! Such a node can only bring back the topics that had a message when it left. So each absence needs at most one tombstone
//! for each of those, however many others come and go meanwhile.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::NodeId;
use wire_message::Instant;

/// How long a node gets to catch up after its return.
pub(super) const CATCH_UP_TIME: Duration = Duration::from_mins(10);

/// How long a node may have been away before that is noticed: about two minutes.
const NOTICE_TICKS: u32 = 120;

/// The time of a timestamp in ticks of 1.024 seconds, which fits the padding of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CoarseTime(u32);

/// The nodes that are absent or catching up.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// `None` is this node after its start, when it does not know yet who is absent.
    nodes: BTreeMap<Option<NodeId>, Absence>,
    is_started: bool,
}

#[derive(Debug)]
struct Absence {
    /// The node has seen the removals before this time.
    complete_until: CoarseTime,
    /// It has no topic that was first written after this time.
    left_at: CoarseTime,
    returned_at: Option<Instant>,
}

impl CoarseTime {
    pub(super) fn of(time: u64) -> Self {
        Self(u32::try_from(time >> 26).unwrap_or(u32::MAX))
    }
}

impl Absences {
    /// Notes which nodes are `absent` at the `time` of a new write. Returns whether fewer tombstones may be needed than before.
    pub(super) fn update(
        &mut self,
        absent: &BTreeSet<NodeId>,
        time: CoarseTime,
        now: Instant,
    ) -> bool {
        let absence = |complete_until, returned_at| Absence {
            complete_until: CoarseTime(complete_until),
            left_at: time,
            returned_at,
        };
        if !core::mem::replace(&mut self.is_started, true) {
            self.nodes.insert(None, absence(0, Some(now)));
        }
        // An absence that is found after a start may have begun at any time.
        let complete_until = if self.nodes.contains_key(&None) {
            0
        } else {
            time.0.saturating_sub(NOTICE_TICKS)
        };
        for node in absent {
            let known = self.nodes.entry(Some(*node));
            let known = known.or_insert_with(|| absence(complete_until, None));
            if known.returned_at.take().is_some() {
                known.left_at = time;
            }
        }
        let before = self.nodes.len();
        self.nodes.retain(|node, it| {
            node.is_some_and(|node| absent.contains(&node))
                || now.since(*it.returned_at.get_or_insert(now)) < CATCH_UP_TIME
        });
        self.nodes.len() < before
    }

    /// Whether a node may still have the message of a topic that was `created` and `removed` at these times.
    pub(super) fn needs(&self, created: CoarseTime, removed: CoarseTime) -> bool {
        let mut absences = self.nodes.values();
        !self.is_started || absences.any(|it| created <= it.left_at && removed >= it.complete_until)
    }
}
