//! Fault injection settings.

use store_model::limits::RECENT_BODIES_MAX;

use crate::rng::Rng;

/// Fault rates and delays. All random choices derive from `seed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultPlan {
    /// Equal seeds and equal calls give equal runs.
    pub seed: u64,
    /// Unwritten batches per shard, beyond which [`crate::MemoryStore::submit`] rejects a batch.
    pub batches_max: usize,
    /// Maximum event delay in steps. A shard's events stay in order.
    pub delay_steps_max: usize,
    /// Maximum steps before an unsynced write is due for a sync. An urgent group is synced before any further write.
    pub sync_steps_max: usize,
    /// Disk-full faults per thousand group commits.
    pub full: u32,
    /// Maximum duration of a disk-full fault, in steps.
    pub full_steps_max: usize,
    /// Permanent write failures per thousand group commits.
    pub write_fails: u32,
    /// Permanent sync failures per thousand syncs.
    pub sync_fails: u32,
    /// Read errors per thousand reads.
    pub unreadable: u32,
    /// Crashes per thousand that also corrupt unsynced bytes.
    pub garbles: u32,
    /// Capacity of the reference count cache, see [`store_model::limits::RECENT_BODIES_MAX`].
    pub recent_bodies_max: usize,
}

impl FaultPlan {
    /// A plan without faults or delays. A crash still loses unsynced writes.
    #[must_use]
    pub const fn calm(seed: u64) -> Self {
        Self {
            seed,
            batches_max: 1024,
            delay_steps_max: 0,
            sync_steps_max: 0,
            full: 0,
            full_steps_max: 0,
            write_fails: 0,
            sync_fails: 0,
            unreadable: 0,
            garbles: 0,
            recent_bodies_max: RECENT_BODIES_MAX,
        }
    }

    /// A random plan. Delays and full disks are common, and I/O errors are rare.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut one_of = |choices: &[usize]| choices[rng.up_to(choices.len() - 1)];
        let (batches_max, delay_steps_max) = (one_of(&[1, 4, 64]), one_of(&[0, 2, 20]));
        let (full, full_steps_max) = (one_of(&[0, 0, 20, 200]), one_of(&[1, 10, 60]));
        let (write_fails, sync_fails) = (one_of(&[0, 0, 0, 0, 20]), one_of(&[0, 0, 0, 0, 20]));
        let sync_steps_max = one_of(&[0, 5, 50]);
        let per_mille = |number: usize| u32::try_from(number).unwrap_or(0);
        Self {
            seed,
            batches_max,
            delay_steps_max,
            sync_steps_max,
            full: per_mille(full),
            full_steps_max,
            write_fails: per_mille(write_fails),
            sync_fails: per_mille(sync_fails),
            garbles: per_mille(one_of(&[0, 500, 1000])),
            recent_bodies_max: one_of(&[0, 1, 8, RECENT_BODIES_MAX]),
            unreadable: per_mille(one_of(&[0, 0, 100])),
        }
    }
}
