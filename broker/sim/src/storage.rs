//! The store and its queues to the shards.

use std::collections::VecDeque;

use store_memory::{Disk, FaultPlan, Image, MemoryStore, Opened, Rng};
use store_model::limits::{PENDING_READS_MAX, REQUESTS_MAX};
use store_model::{Batch, Event, Read, RequestId, Sequence, StoreState, WallClock};
use wire_message::{Instant, Seed, ShardId};

use crate::plan::{End, StorePlan};
use crate::violation::{Checked, Violation, ensure};

/// Pending batches per shard above which the store counts as lagging; far below the ring's
/// capacity.
const LAG_BATCHES_MAX: u64 = 32;

/// The requests and events in transit for one shard.
#[derive(Debug, Default)]
struct ShardState {
    submitted: Sequence,
    pending_reads: usize,
    /// In order.
    events: VecDeque<(Instant, Event)>,
    /// In any order: several threads read.
    answers: Vec<(Instant, Event)>,
}

/// The store of a process.
#[derive(Debug)]
pub(crate) struct Storage {
    store: MemoryStore,
    opened: Opened,
    plan: StorePlan,
    shard_states: Vec<ShardState>,
    /// The last step found nothing to do.
    is_idle: bool,
}

impl Storage {
    /// Opens the store on `disk`.
    pub(crate) fn open(
        disk: Disk,
        plan: StorePlan,
        shards: usize,
        clock: WallClock,
        seed: u64,
    ) -> Result<Self, Violation> {
        let (store, opened) = MemoryStore::open(disk, plan.faults, shards, clock, Seed(seed))
            .map_err(|error| Violation::new("contract", error.to_string()))?;
        Ok(Self {
            store,
            opened,
            plan,
            shard_states: (0..shards).map(|_| ShardState::default()).collect(),
            is_idle: false,
        })
    }

    /// Store parameters for the engines.
    pub(crate) const fn opened(&self) -> Opened {
        self.opened
    }

    /// All records.
    pub(crate) fn image(&self) -> &Image {
        self.store.image()
    }

    /// The store's health.
    pub(crate) const fn state(&self) -> StoreState {
        self.store.state()
    }

    /// Commit groups that waited for disk space.
    pub(crate) const fn full(&self) -> u64 {
        self.store.stats().full
    }

    /// Whether the store is unhealthy or lags behind a shard.
    pub(crate) fn is_behind(&self) -> bool {
        let shards = (0..).map(ShardId).zip(&self.shard_states);
        let lag = |(shard, queues): (ShardId, &ShardState)| {
            queues.submitted.0 - self.store.written(shard).0
        };
        self.state() != StoreState::Healthy || shards.map(lag).any(|lag| lag > LAG_BATCHES_MAX)
    }

    /// Runs a random number of steps. Returns whether any made progress.
    pub(crate) fn advance(&mut self, rng: &mut Rng) -> bool {
        let mut has_moved = false;
        while rng.chance(self.plan.step_probability) {
            has_moved |= self.step();
        }
        has_moved
    }

    /// Runs one step. Returns false if idle.
    pub(crate) fn step(&mut self) -> bool {
        self.is_idle = !self.store.step();
        !self.is_idle
    }

    /// Disables disk faults for the rest of this process.
    pub(crate) fn quiesce(&mut self) {
        let faults = FaultPlan {
            batches_max: REQUESTS_MAX,
            ..FaultPlan::calm(0)
        };
        self.store.change_plan(faults);
    }

    /// A shard has found that the wall clock has jumped.
    pub(crate) const fn set_clock(&mut self, clock: WallClock) {
        self.store.set_clock(clock);
    }

    /// From now on writing fails.
    pub(crate) fn fail(&mut self) {
        let faults = FaultPlan {
            write_fails: 1000,
            ..self.plan.faults
        };
        self.store.change_plan(faults);
    }

    /// Ends the process and returns the surviving disk.
    pub(crate) fn end(self, end: End) -> Disk {
        match end {
            End::Killed => self.store.kill(),
            End::PowerLost => self.store.crash(),
            End::Stopped => self.store.close(),
        }
    }

    /// Submits a batch from `shard`.
    pub(crate) fn submit(&mut self, shard: ShardId, batch: Batch) -> Checked {
        let queues = &mut self.shard_states[shard.index()];
        let expected = Sequence(queues.submitted.0 + 1);
        ensure(batch.sequence == expected, "contract", || {
            format!(
                "shard {shard} submits {:?}, not {expected:?}",
                batch.sequence
            )
        })?;
        queues.submitted = batch.sequence;
        self.is_idle = false;
        let refused = self.store.submit(shard, batch).is_err();
        ensure(!refused, "bounds", || {
            format!("shard {shard} submits too many batches")
        })?;
        self.check_ring(shard)
    }

    /// Submits a read from `shard`.
    pub(crate) fn submit_read(
        &mut self,
        shard: ShardId,
        request: RequestId,
        read: Read,
    ) -> Checked {
        let queues = &mut self.shard_states[shard.index()];
        queues.pending_reads += 1;
        self.is_idle = false;
        ensure(queues.pending_reads <= PENDING_READS_MAX, "bounds", || {
            format!("shard {shard} has {} pending reads", queues.pending_reads)
        })?;
        self.store.ask(shard, request, read);
        self.check_ring(shard)
    }

    /// Checks that the pending requests fit in the ring to the store.
    fn check_ring(&self, shard: ShardId) -> Checked {
        let queues = &self.shard_states[shard.index()];
        let batches = queues.submitted.0 - self.store.written(shard).0;
        let held = batches + queues.pending_reads as u64;
        ensure(held <= REQUESTS_MAX as u64, "bounds", || {
            format!("{held} requests of shard {shard} wait for the store")
        })
    }

    /// The next event that has come to `shard`.
    pub(crate) fn poll(&mut self, shard: ShardId, now: Instant, rng: &mut Rng) -> Option<Event> {
        let queues = &mut self.shard_states[shard.index()];
        while let Some(event) = self.store.poll(shard) {
            let due = now + rng.delay(self.plan.event_delay);
            if let Event::Answer(..) = event {
                queues.pending_reads -= 1;
                queues.answers.push((due, event));
            } else {
                let due = queues.events.back().map_or(due, |(last, _)| due.max(*last));
                queues.events.push_back((due, event));
            }
        }
        if let Some(position) = queues.answers.iter().position(|(due, _)| *due <= now) {
            return Some(queues.answers.swap_remove(position).1);
        }
        queues
            .events
            .pop_front_if(|(due, _)| *due <= now)
            .map(|(_, event)| event)
    }

    /// Whether no work is pending.
    pub(crate) fn has_no_work(&self) -> bool {
        let is_drained =
            |queues: &ShardState| queues.events.is_empty() && queues.answers.is_empty();
        self.is_idle && self.shard_states.iter().all(is_drained)
    }
}
