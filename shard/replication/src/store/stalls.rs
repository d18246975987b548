//! Measures how long a shard's store and commits have made no progress.

use std::collections::BTreeMap;

use super::{LocalBatch, ReplicatedStore, Slot};
use crate::controller::Stalls;
use crate::log_index::LogIndex;
use crate::map::PartitionId;

/// The position of each kind of pending work at the last sample.
#[derive(Debug, Default)]
pub(super) struct StallMeter {
    syncs: Option<Stall<LocalBatch>>,
    reads: Option<Stall<u32>>,
    commits: BTreeMap<PartitionId, Stall<LogIndex>>,
}

#[derive(Clone, Copy, Debug)]
struct Stall<P> {
    position: P,
    millis: u32,
}

impl<P: PartialEq> Stall<P> {
    /// `position` is `None` without pending work.
    fn sample(before: Option<Self>, position: Option<P>, interval_ms: u32) -> Option<Self> {
        let position = position?;
        let unchanged = before.filter(|it| it.position == position);
        let millis = unchanged.map_or(0, |it| it.millis.saturating_add(interval_ms));
        Some(Self { position, millis })
    }
}

impl Slot {
    /// The commit index, if it should advance.
    pub(super) fn stalled_at(&self) -> Option<LogIndex> {
        // A leader that cannot read its sessions commits nothing for them either.
        let cannot_load = self.has_failed_load && self.term.is_some();
        cannot_load
            .then_some(LogIndex::ORIGIN)
            .or_else(|| self.replica.pending_commit())
    }
}

impl ReplicatedStore {
    /// To be called every `interval_ms`. It counts calls, so a suspended process does not blame its disk.
    pub fn sample_stalls(&mut self, interval_ms: u32) -> Stalls {
        let meter = &mut self.stall_meter;
        meter.syncs = Stall::sample(meter.syncs, self.disk.pending_sync(), interval_ms);
        meter.reads = Stall::sample(meter.reads, self.disk.pending_read(), interval_ms);
        let commits = self.active.ids().iter().filter_map(|id| {
            let position = self.slots[id].stalled_at();
            Some((
                *id,
                Stall::sample(meter.commits.get(id).copied(), position, interval_ms)?,
            ))
        });
        meter.commits = commits.collect();
        let store = meter
            .syncs
            .map(|it| it.millis)
            .max(meter.reads.map(|it| it.millis));
        Stalls {
            store_ms: store.unwrap_or(0),
            commit_ms: meter
                .commits
                .values()
                .map(|it| it.millis)
                .max()
                .unwrap_or(0),
        }
    }
}
