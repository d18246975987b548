//! The simulated store, which advances one step at a time.

use std::convert::Infallible;
use std::sync::Arc;

use store_model::limits::BATCH_OPERATIONS_MAX;
use store_model::{
    Answer, Batch, Event, Family, Gc, MetaKey, Number, OpenSnapshots, Read, Reader, RequestId,
    Sequence, StoreState, WallClock, Writer, check_format,
};
use wire_message::{Seed, ShardId};

use crate::log::Group;
use crate::rng::Rng;
use crate::shard_state::ShardState;
use crate::start::{OpenError, Opened, create, meta};
use crate::{Disk, FaultPlan, Image};

/// Store statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Group commits written.
    pub groups: u64,
    /// Garbage collection steps.
    pub upkeep: u64,
    /// Syncs.
    pub syncs: u64,
    /// Write attempts rejected by a full disk.
    pub full: u64,
    /// Reads served.
    pub answers: u64,
    /// Records quarantined.
    pub damaged: u64,
}

/// A store that runs one step at a time.
#[derive(Debug)]
pub struct MemoryStore {
    plan: FaultPlan,
    rng: Rng,
    clock: WallClock,
    writer: Writer,
    gc: Gc,
    snapshots: OpenSnapshots<Image>,
    shards: Vec<ShardState>,
    /// What reads see: everything that is written, synced or not.
    image: Arc<Image>,
    disk: Disk,
    state: StoreState,
    /// The step at which a sync becomes due; [`None`] if everything is synced.
    sync_from: Option<u64>,
    /// Whether an urgent batch is written but not synced.
    urgent: bool,
    /// The step at which the disk-full fault ends.
    full_until: u64,
    step: u64,
    stats: Stats,
}

impl MemoryStore {
    /// Opens a disk for `shards` shards, creating a store with `seed` if there is none.
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open(
        mut disk: Disk,
        plan: FaultPlan,
        shards: usize,
        clock: WallClock,
        seed: Seed,
    ) -> Result<(Self, Opened), OpenError> {
        let mut image = disk.recovered();
        // Discard the torn tail before new groups are appended.
        disk = Disk::holding(image.clone());
        if let Some(value) = image.value(Family::Meta, MetaKey::Format.as_bytes()) {
            check_format(value)?;
        } else {
            let mut group = Group::default();
            create(seed, &mut group);
            group.replay(&mut image);
            disk.write(&group);
            disk.sync();
        }
        let opened = Opened {
            first: meta(&image, MetaKey::Next).map(Number)?,
            seed: meta(&image, MetaKey::Seed).map(Seed)?,
        };
        let store = Self {
            plan,
            rng: Rng::new(plan.seed),
            clock,
            writer: Writer::new(clock, opened.first, plan.recent_bodies_max),
            gc: Gc::default(),
            snapshots: OpenSnapshots::default(),
            shards: (0..shards).map(|_| ShardState::default()).collect(),
            image: Arc::new(image),
            disk,
            state: StoreState::Healthy,
            sync_from: None,
            urgent: false,
            full_until: 0,
            step: 0,
            stats: Stats::default(),
        };
        Ok((store, opened))
    }

    /// Submits the shard's next batch in sequence.
    ///
    /// # Errors
    ///
    /// Returns the batch if [`FaultPlan::batches_max`] are queued.
    ///
    /// # Panics
    ///
    /// If the batch is out of sequence or larger than
    /// [`BATCH_OPERATIONS_MAX`](store_model::limits::BATCH_OPERATIONS_MAX).
    pub fn submit(&mut self, shard: ShardId, batch: Batch) -> Result<(), Batch> {
        let batches_max = self.plan.batches_max;
        let shard_state = &mut self.shards[shard.index()];
        if shard_state.batches.len() >= batches_max {
            return Err(batch);
        }
        let expected = Sequence(shard_state.submitted.0 + 1);
        assert_eq!(batch.sequence, expected, "batches come in order");
        let operations = batch.operations.len();
        assert!(operations <= BATCH_OPERATIONS_MAX, "{operations} at once");
        shard_state.submitted = batch.sequence;
        shard_state.batches.push_back(batch);
        Ok(())
    }

    /// Submits a read, whose reply arrives as an event.
    pub fn ask(&mut self, shard: ShardId, request: RequestId, read: Read) {
        let shard_state = &mut self.shards[shard.index()];
        shard_state
            .reads
            .push_back((request, read, shard_state.submitted));
    }

    /// The next event that has arrived at `shard`.
    pub fn poll(&mut self, shard: ShardId) -> Option<Event> {
        self.shards[shard.index()].poll(self.step)
    }

    /// Performs one random action: a write, sync, read or garbage collection step. False if the store is idle and
    /// all events have arrived.
    pub fn step(&mut self) -> bool {
        self.step += 1;
        if self.state == StoreState::Full && self.step >= self.full_until {
            self.enter(StoreState::Healthy);
        }
        let mut choices: [Option<fn(&mut Self)>; 4] = [None; 4];
        if self.state == StoreState::Healthy {
            let waits = self.shards.iter().any(|shard| !shard.batches.is_empty());
            let writes = waits && !self.urgent;
            choices[0] = writes.then_some(Self::write_group as fn(&mut Self));
            let sync = self.urgent || self.sync_from.is_some_and(|from| self.step >= from);
            choices[1] = sync.then_some(Self::sync as fn(&mut Self));
            let due = !self.urgent && self.gc.is_due(&self.writer, !waits);
            choices[2] = due.then_some(Self::collect_garbage as fn(&mut Self));
        }
        let has_ready_read = self.shards.iter().any(ShardState::has_ready_read);
        choices[3] = has_ready_read.then_some(Self::serve_read as fn(&mut Self));
        let possible: Vec<_> = choices.into_iter().flatten().collect();
        if let Some(last) = possible.len().checked_sub(1) {
            possible[self.rng.up_to(last)](self);
            return true;
        }
        let unsynced = self.state == StoreState::Healthy && self.sync_from.is_some();
        let waits = self.state == StoreState::Full || unsynced;
        waits || self.shards.iter().any(|shard| shard.is_waiting(self.step))
    }

    /// Simulates a power loss and returns the surviving disk.
    #[must_use]
    pub fn crash(mut self) -> Disk {
        let garbles = self.rng.chance(self.plan.garbles);
        self.disk.lose_unsynced(garbles, &mut self.rng);
        self.disk
    }

    /// Simulates a killed process: all written data survives, synced or not.
    #[must_use]
    pub fn kill(self) -> Disk {
        self.disk
    }

    /// Replaces the fault plan. The generator is not reseeded, and a failed store stays failed.
    pub const fn change_plan(&mut self, plan: FaultPlan) {
        self.plan = plan;
    }

    /// Replaces the wall clock after it has jumped, for all later writes and reads.
    pub const fn set_clock(&mut self, clock: WallClock) {
        self.clock = clock;
        self.writer.set_clock(clock);
    }

    /// Writes and syncs all submitted batches without injecting faults, unless the store has failed. Garbage
    /// collection resumes at the next startup.
    #[must_use]
    pub fn close(mut self) -> Disk {
        if self.state != StoreState::Failed {
            for index in 0..self.shards.len() {
                let count = self.shards[index].batches.len();
                self.write_batches(&[(index, count)]);
            }
            self.disk.sync();
        }
        self.disk
    }

    /// The health of the store.
    #[must_use]
    pub const fn state(&self) -> StoreState {
        self.state
    }

    /// What reads see: everything that is written, synced or not.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The last batch of `shard`'s that is written, synced or not.
    #[must_use]
    pub fn written(&self, shard: ShardId) -> Sequence {
        self.shards[shard.index()].written
    }

    /// The current statistics.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    fn write_group(&mut self) {
        if self.rng.chance(self.plan.write_fails) {
            // A failed write may be partly on disk; a crash decides how much survives.
            let picks = self.pick();
            self.write_batches(&picks);
            self.enter(StoreState::Failed);
            return;
        }
        if self.inject_disk_full() {
            return;
        }
        let picks = self.pick();
        self.write_batches(&picks);
    }

    /// Randomly injects a disk-full fault and returns whether it did.
    fn inject_disk_full(&mut self) -> bool {
        if !self.rng.chance(self.plan.full) {
            return false;
        }
        self.stats.full += 1;
        self.full_until = self.step + 1 + self.rng.up_to(self.plan.full_steps_max) as u64;
        self.enter(StoreState::Full);
        true
    }

    /// Chooses how many batches of each shard form the next group.
    fn pick(&mut self) -> Vec<(usize, usize)> {
        let mut picks = Vec::new();
        for (index, shard_state) in self.shards.iter().enumerate() {
            let count = self.rng.up_to(shard_state.batches.len());
            if count > 0 {
                picks.push((index, count));
            }
        }
        if picks.is_empty() {
            let first = self
                .shards
                .iter()
                .position(|shard| !shard.batches.is_empty());
            picks.extend(first.map(|index| (index, 1)));
        }
        picks
    }

    fn write_batches(&mut self, picks: &[(usize, usize)]) {
        let mut group = Group::default();
        for &(index, count) in picks {
            let shard_state = &mut self.shards[index];
            for batch in shard_state.batches.drain(..count) {
                for operation in &batch.operations {
                    self.gc.note(operation);
                    self.writer.apply(operation, &mut group);
                }
                shard_state.written = batch.sequence;
                self.urgent |= batch.urgent;
            }
        }
        self.write(group);
        if self.disk.is_synced() {
            // Empty batches are durable as soon as all earlier writes are.
            self.notify_durable();
            self.urgent = false;
        }
    }

    fn write(&mut self, mut group: Group) {
        self.writer.finish_group(&mut group);
        if group.is_empty() {
            return;
        }
        self.stats.groups += 1;
        self.disk.write(&group);
        let lag = self.rng.up_to(self.plan.sync_steps_max) as u64;
        self.sync_from.get_or_insert(self.step + lag);
        group.replay(Arc::make_mut(&mut self.image));
    }

    fn sync(&mut self) {
        if self.rng.chance(self.plan.sync_fails) {
            self.enter(StoreState::Failed);
            return;
        }
        self.stats.syncs += 1;
        self.disk.sync();
        self.sync_from = None;
        self.urgent = false;
        self.notify_durable();
    }

    fn notify_durable(&mut self) {
        for index in 0..self.shards.len() {
            let shard_state = &mut self.shards[index];
            if shard_state.synced == shard_state.written {
                continue;
            }
            shard_state.synced = shard_state.written;
            let through = shard_state.written;
            self.notify(index, Event::Durable { through });
        }
    }

    fn collect_garbage(&mut self) {
        if self.inject_disk_full() {
            return;
        }
        self.stats.upkeep += 1;
        let mut group = Group::default();
        self.stats.damaged += self.gc.damaged().len() as u64;
        let image = self.image.as_ref();
        let Ok(()) = self.gc.write(image, &mut self.writer, &mut group);
        self.write(group);
    }

    fn serve_read(&mut self) {
        let first = self.rng.up_to(self.shards.len() - 1);
        for offset in 0..self.shards.len() {
            let index = (first + offset) % self.shards.len();
            let Some((request, read)) = self.shards[index].take_ready_read() else {
                continue;
            };
            let answer = self.read(&read);
            self.stats.answers += 1;
            self.notify(index, Event::Answer(request, answer));
            return;
        }
    }

    fn read(&mut self, read: &Read) -> Answer {
        let snapshot = self.snapshots.answer(read, || Image::clone(&self.image));
        if self.rng.chance(self.plan.unreadable) {
            return Answer::Unreadable;
        }
        if let Some(Ok(answer)) = snapshot {
            return answer;
        }
        let mut reader = Reader::new(self.image.as_ref(), self.clock);
        let Ok(answer): Result<_, Infallible> = reader.answer(read);
        self.gc.found_damaged(reader.take_damaged());
        answer
    }

    fn notify(&mut self, index: usize, event: Event) {
        let due = self.step + self.rng.up_to(self.plan.delay_steps_max) as u64;
        self.shards[index].notify(event, due);
    }

    fn enter(&mut self, state: StoreState) {
        self.state = state;
        for index in 0..self.shards.len() {
            self.notify(index, Event::State(state));
        }
    }
}
