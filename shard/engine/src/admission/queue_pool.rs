//! How the shards of a node share its limit for stored queues.
//!
//! Each shard has an equal part, and may also use what the others leave unused. When the node is full, the fullest shard gives
//! up what the others take. Shards publish their usage after each commit, so the path of a message touches no shared counter.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;
use std::sync::Arc;

use crate::limits::RESERVE_FRACTION_MAX;

/// The usage of the stored queues of all shards of a node.
#[derive(Debug)]
pub struct QueuePool {
    /// By shard.
    bytes: Box<[AtomicU64]>,
    /// Bytes that were admitted to a full node, and that no shard has undertaken to give up yet.
    debt: AtomicU64,
    /// Whether the limit follows the disk budget.
    follows_budget: bool,
}

/// One shard's view of the [`QueuePool`].
#[derive(Debug)]
pub(crate) struct PoolMember {
    pool: Arc<QueuePool>,
    shard: usize,
    /// The usage of the other shards at the last exchange.
    others_bytes: u64,
    /// That of the fullest of them.
    fullest_bytes: u64,
}

impl QueuePool {
    /// For a node with `shards`. If it `follows_budget`, half of the disk budget replaces [`crate::Settings::waiting_bytes_max`].
    #[must_use]
    pub fn new(shards: usize, follows_budget: bool) -> Self {
        Self {
            bytes: (0..shards).map(|_| AtomicU64::new(0)).collect(),
            debt: AtomicU64::new(0),
            follows_budget,
        }
    }
}

impl PoolMember {
    pub(crate) fn new(pool: Arc<QueuePool>, shard: usize) -> Self {
        assert!(shard < pool.bytes.len(), "the pool has every shard");
        Self {
            pool,
            shard,
            others_bytes: 0,
            fullest_bytes: 0,
        }
    }

    /// A shard's part of a disk budget, if the limit follows that. The other half is for compaction and all other data.
    pub(crate) fn part_of(&self, budget_bytes: u64) -> Option<u64> {
        let shards = self.pool.bytes.len() as u64;
        self.pool.follows_budget.then(|| budget_bytes / 2 / shards)
    }

    /// The limit of a shard that uses `bytes`, when each shard's part is `part`.
    pub(crate) fn limit(&self, bytes: u64, part: u64) -> u64 {
        let whole = self.whole(part);
        if self.excess(bytes, part) > whole / RESERVE_FRACTION_MAX {
            // The fullest shard does not give up enough.
            return part;
        }
        let unused = whole.saturating_sub(self.others_bytes);
        unused.max(self.fullest_bytes).max(part)
    }

    /// Publishes that this shard uses `bytes`, of which it has `admitted` some since the last call without borrowing.
    pub(crate) fn exchange(&mut self, bytes: u64, admitted: u64, part: u64) {
        (self.others_bytes, self.fullest_bytes) = (0, 0);
        for (shard, slot) in self.pool.bytes.iter().enumerate() {
            let used = slot.load(Relaxed);
            if shard != self.shard {
                self.others_bytes += used;
                self.fullest_bytes = self.fullest_bytes.max(used);
            } else if used != bytes {
                slot.store(bytes, Relaxed);
            }
        }
        let excess = self.excess(bytes, part);
        self.change_debt(|debt| (debt + admitted).min(excess));
    }

    /// Takes over up to `bytes` of the node's debt, and returns how many.
    pub(crate) fn take_debt(&self, bytes: u64) -> u64 {
        self.change_debt(|debt| debt.saturating_sub(bytes))
            .min(bytes)
    }

    /// Returns the former debt. It writes only a change, so that a node with room shares the cache line.
    fn change_debt(&self, change: impl Fn(u64) -> u64) -> u64 {
        let changed = |debt| Some(change(debt)).filter(|it| *it != debt);
        let (Ok(former) | Err(former)) = self.pool.debt.try_update(Relaxed, Relaxed, changed);
        former
    }

    fn whole(&self, part: u64) -> u64 {
        part.saturating_mul(self.pool.bytes.len() as u64)
    }

    /// The bytes by which the node exceeds its limit.
    fn excess(&self, bytes: u64, part: u64) -> u64 {
        (bytes + self.others_bytes).saturating_sub(self.whole(part))
    }
}
