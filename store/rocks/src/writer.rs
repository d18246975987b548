//! The writer thread: commits the batches of all shards in groups and reports durability.

mod collect_garbage;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use store_model::{Gc, Operation, Read, RequestId, SharedAppend, StoreState, Writer as Encoder};
use tracing::{error, info, warn};

use crate::budget::Budget;
use crate::clock::SharedClock;
use crate::commit_delay::CommitDelay;
use crate::group::Boundary;
use crate::limits::{FULL_RETRY, GROUP_BYTES_MAX, NOTIFY_RETRY};
use crate::logs::WalPreallocator;
use crate::readers::ReaderHandle;
use crate::shard_state::{Dequeued, ShardState};
use crate::sweeps::SweepThrottle;
use crate::writer_pool::WriterPool;
use crate::{AppendEvent, Database, Disk, DiskError, Group, Settings, Stats, WriteSync};

/// The longest sleep. Only a safety net, because all work unparks the thread.
const IDLE: Duration = Duration::from_secs(10);

pub(crate) struct Writer<D> {
    database: Arc<Database>,
    committer: Committer<D>,
    encoder: Encoder,
    clock: Arc<SharedClock>,
    commit_delay: CommitDelay,
    wal_preallocator: WalPreallocator,
    budget: Option<Budget>,
    gc: Gc,
    sweeps: SweepThrottle,
    /// When garbage collection may resume after a read error.
    gc_resume_at: Option<Instant>,
    /// Whether the listener for buffer entries has had its first event.
    has_listener: bool,
}

/// Summary of the batches in a group.
#[derive(Default)]
struct Collected {
    batches: u64,
    operations: usize,
    /// Whether any batch needs an immediate sync.
    is_urgent: bool,
    /// Its entries for action buffers outside any partition.
    appends: Vec<Arc<SharedAppend>>,
    has_release: bool,
}

/// Writes and syncs groups, dispatches reads and notifies shards.
struct Committer<D> {
    disk: D,
    pool: WriterPool,
    sync_interval: Duration,
    shards: Vec<ShardState>,
    readers: Vec<ReaderHandle>,
    state: StoreState,
    /// Whether the store was stopped while a group waited for disk space.
    gave_up: bool,
    /// The time of the oldest unsynced write.
    unsynced: Option<Instant>,
    stop: Arc<AtomicBool>,
    stats: Arc<Mutex<Stats>>,
}

impl<D: Disk> Writer<D> {
    pub(crate) fn new(
        database: Arc<Database>,
        (disk, pool): (D, WriterPool),
        (encoder, clock): (Encoder, Arc<SharedClock>),
        settings: Settings,
        (shards, readers): (Vec<ShardState>, Vec<ReaderHandle>),
        (stop, stats): (Arc<AtomicBool>, Arc<Mutex<Stats>>),
    ) -> Self {
        let wal_preallocator = WalPreallocator::new(&database, settings.preallocates_wal);
        Self {
            database,
            committer: Committer {
                disk,
                pool,
                sync_interval: settings.sync_interval,
                shards,
                readers,
                state: StoreState::Healthy,
                gave_up: false,
                unsynced: None,
                stop,
                stats,
            },
            encoder,
            clock,
            commit_delay: CommitDelay::new(),
            wal_preallocator,
            budget: settings.budget_bytes.map(Budget::new),
            gc: Gc::new(),
            sweeps: SweepThrottle::new(),
            gc_resume_at: None,
            has_listener: false,
        }
    }

    /// Runs until a stop is requested and all submitted batches are written.
    pub(crate) fn run(mut self) {
        let database = Arc::clone(&self.database);
        let mut group = database.group();
        loop {
            // Read the flag first, so that batches submitted before the stop are seen below.
            let is_stopping = self.committer.is_stopping();
            if let Some(damage) = database.damage.get()
                && self.committer.state != StoreState::Failed
            {
                self.committer.fail(&DiskError::Failed(damage.clone()));
            }
            let wrote = self.write_group(&mut group);
            // Notify shards before the background work.
            self.committer.notify();
            let ran_gc = !is_stopping && self.collect_garbage(!wrote);
            self.committer.sync_if_due();
            self.measure_budget();
            let notified = self.committer.notify();
            if self.committer.gave_up || is_stopping && !wrote {
                break;
            }
            if !wrote && !ran_gc && !self.preallocate_wal() {
                let budget = self.budget.as_ref().and_then(Budget::pause);
                let pauses = self.sweeps.pause(Instant::now()).into_iter().chain(budget);
                let sleep_time = self.committer.sleep_time(notified);
                thread::park_timeout(pauses.fold(sleep_time, Duration::min));
            }
        }
        self.committer.sync_pending();
        self.committer.notify();
    }

    /// Passes a new measurement of the disk budget to the shards and the statistics.
    fn measure_budget(&mut self) {
        if let Some(budget) = &mut self.budget
            && let Some((bytes, space)) = budget.poll(&self.database, Instant::now())
        {
            for shard_state in &mut self.committer.shards {
                shard_state.note_space(space);
            }
            let mut stats = self.committer.stats();
            (stats.budget_bytes, stats.space) = (bytes, space);
        }
    }

    /// Preallocates one WAL chunk; false if there is nothing to do.
    fn preallocate_wal(&mut self) -> bool {
        self.committer.state == StoreState::Healthy && self.wal_preallocator.step(&self.database)
    }

    /// Commits the pending batches as one group; false if there were none.
    fn write_group(&mut self, group: &mut Group<'_>) -> bool {
        group.clear();
        if !self.has_listener && self.database.on_append.get().is_some() {
            self.has_listener = true;
            self.report(AppendEvent::Attached(self.encoder.next_position()));
        }
        let gathered = self.gather(group);
        let (batches, operations) = (gathered.batches, gathered.operations);
        let sync = if gathered.is_urgent {
            WriteSync::Now
        } else {
            WriteSync::Later
        };
        let begun = Instant::now();
        if self.committer.state == StoreState::Failed {
            // Discard the batches without reporting them durable.
            self.committer.refuse_waiting();
            return batches > 0;
        }
        if batches == 0 {
            return false;
        }
        if gathered.has_release || !gathered.appends.is_empty() {
            let mut releases = Vec::new();
            self.report(AppendEvent::Releasing(&mut releases));
            for release in releases {
                self.encoder
                    .apply(&Operation::Release(Box::new(release)), group);
            }
        }
        self.encoder.finish_group(group);
        if self.committer.commit(group, sync) {
            if !gathered.appends.is_empty() {
                self.report(AppendEvent::Written(&gathered.appends));
            }
            if gathered.is_urgent {
                let waiting = self
                    .committer
                    .shards
                    .iter_mut()
                    .map(ShardState::waiting_operations);
                let (waiting, took) = (waiting.sum(), begun.elapsed());
                self.commit_delay
                    .record_sync(operations, waiting, begun + took, took);
            }
            let mut stats = self.committer.stats();
            stats.groups += 1;
            stats.batches += batches;
            stats.group_bytes += group.size_bytes() as u64;
            stats.record_latency(begun.elapsed());
        }
        true
    }

    fn report(&self, event: AppendEvent<'_>) {
        if let Some(listener) = self.database.on_append.get()
            && self.has_listener
        {
            listener(event);
        }
    }

    /// Adds the buffer entries among `operations` to the group, and lets the listener place them.
    fn collect_appends(&self, operations: &[Operation], collected: &mut Collected) {
        let appends = &mut collected.appends;
        let first = appends.len();
        for operation in operations {
            collected.has_release |= matches!(operation, Operation::Release(_));
            if let Operation::Append(entry) = operation {
                appends.push(Arc::clone(entry));
            }
        }
        if appends.len() > first {
            self.report(AppendEvent::Writing(&appends[first..]));
        }
    }

    /// Collects pending batches, and applies the commit delay if any is urgent.
    fn gather(&mut self, group: &mut Group<'_>) -> Collected {
        let mut gathered = Collected::default();
        loop {
            self.collect(group, &mut gathered);
            let is_large = group.size_bytes() >= GROUP_BYTES_MAX;
            if !gathered.is_urgent || is_large || self.committer.is_stopping() {
                return gathered;
            }
            match self.commit_delay.wait(gathered.operations, Instant::now()) {
                Some(wait) => thread::park_timeout(wait),
                None => return gathered,
            }
        }
    }

    /// Dequeues requests round-robin until the rings are empty or the group is full.
    fn collect(&mut self, group: &mut Group<'_>, collected: &mut Collected) {
        let mut has_more = true;
        while has_more && group.size_bytes() < GROUP_BYTES_MAX {
            has_more = false;
            for shard in 0..self.committer.shards.len() {
                match self.committer.shards[shard].take() {
                    Some(Dequeued::Batch(batch)) => {
                        collected.batches += 1;
                        collected.operations += batch.operations.len();
                        collected.is_urgent |= batch.urgent;
                        self.encoder.set_clock(self.clock.now());
                        if self.committer.state != StoreState::Failed {
                            if self.committer.pool.has_threads() && group.is_boundary_due() {
                                // A part must be complete by itself, like a group.
                                self.encoder.finish_group(group);
                                group.mark_boundary();
                            }
                            self.collect_appends(&batch.operations, collected);
                            for operation in &batch.operations {
                                self.database.note_range_deletion(operation);
                                self.gc.note(operation);
                                self.encoder.apply(operation, group);
                            }
                        }
                    }
                    Some(Dequeued::Ready(request, read)) => {
                        self.committer.dispatch_read(shard, request, Some(read));
                    }
                    Some(Dequeued::Deferred) => {}
                    None => continue,
                }
                has_more = true;
            }
        }
    }
}

impl<D: Disk> Committer<D> {
    fn stats(&self) -> MutexGuard<'_, Stats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Writes a group and dispatches the reads that waited for it.
    fn commit(&mut self, group: &Group<'_>, sync: WriteSync) -> bool {
        if !group.is_empty() && !self.write(group, sync) {
            return false;
        }
        // Empty batches are durable as soon as all earlier writes are.
        let is_synced = self.unsynced.is_none();
        for shard in 0..self.shards.len() {
            for (request, read) in self.shards[shard].note_written() {
                self.dispatch_read(shard, request, Some(read));
            }
            if is_synced {
                self.shards[shard].note_durable();
            }
        }
        if sync == WriteSync::Now {
            self.sync_pending();
        }
        self.state != StoreState::Failed
    }

    /// Writes a group, retrying while the disk is full. False if the store fails or stops first.
    fn write(&mut self, group: &Group<'_>, sync: WriteSync) -> bool {
        let mut written = Boundary::START;
        loop {
            match self.pool.write(&mut self.disk, group, &mut written, sync) {
                Ok(()) => break,
                Err(error @ DiskError::Failed(_)) => {
                    self.fail(&error);
                    return false;
                }
                Err(error @ DiskError::Full(_)) => {
                    self.stats().full += 1;
                    if self.state != StoreState::Full {
                        warn!(code = "store_full", %error, "The disk is full; writes to the store are paused");
                        self.enter(StoreState::Full);
                    }
                    self.wait_for_space();
                    // Once a group is abandoned, no later one may be written.
                    self.gave_up = self.is_stopping();
                    if self.gave_up || self.state == StoreState::Failed {
                        return false;
                    }
                }
            }
        }
        if self.state == StoreState::Full {
            info!(
                code = "store_roomy",
                "Disk space is available again; writes to the store resume"
            );
            self.enter(StoreState::Healthy);
        }
        match sync {
            WriteSync::Now => {
                self.stats().syncs += 1;
                self.unsynced = None;
            }
            WriteSync::Later => {
                self.unsynced.get_or_insert_with(Instant::now);
            }
        }
        true
    }

    /// Waits for one retry interval, while dispatching reads that need no pending write.
    fn wait_for_space(&mut self) {
        let until = Instant::now() + FULL_RETRY;
        loop {
            for shard in 0..self.shards.len() {
                while let Some((request, read)) = self.shards[shard].take_ready_read() {
                    self.dispatch_read(shard, request, Some(read));
                }
            }
            self.sync_if_due();
            let notified = self.notify();
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.is_stopping() || self.state == StoreState::Failed {
                return;
            }
            thread::park_timeout(self.sleep_time(notified).min(left));
        }
    }

    /// Fails the reads that depend on batches which will never be written.
    fn refuse_waiting(&mut self) {
        for shard in 0..self.shards.len() {
            for (request, _) in self.shards[shard].take_waiting() {
                self.dispatch_read(shard, request, None);
            }
        }
    }

    fn dispatch_read(&self, shard: usize, request: RequestId, read: Option<Read>) {
        let readers = self.readers.len();
        self.readers[shard % readers].submit(shard / readers, request, read);
    }

    /// The deadline of the periodic sync, if there are unsynced writes.
    fn sync_due(&self) -> Option<Instant> {
        self.unsynced?.checked_add(self.sync_interval)
    }

    fn sync_if_due(&mut self) {
        if self.sync_due().is_some_and(|due| due <= Instant::now()) {
            self.sync_pending();
        }
    }

    fn sync_pending(&mut self) {
        if self.unsynced.is_none() || self.state == StoreState::Failed {
            return;
        }
        if let Err(error) = self.disk.sync() {
            self.fail(&error);
            return;
        }
        self.unsynced = None;
        self.stats().syncs += 1;
        for shard_state in &mut self.shards {
            if shard_state.is_unsynced() {
                shard_state.note_durable();
            }
        }
    }

    fn fail(&mut self, error: &DiskError) {
        error!(code = "store_failed", %error, "The store has failed; nothing is durable until the next start");
        self.enter(StoreState::Failed);
    }

    fn enter(&mut self, state: StoreState) {
        self.state = state;
        self.stats().state = state;
        for shard_state in &mut self.shards {
            shard_state.note_state(state);
        }
    }

    /// Sends pending events to all shards; false if any ring was full.
    fn notify(&mut self) -> bool {
        let mut notified = true;
        for shard_state in &mut self.shards {
            notified &= shard_state.notify();
        }
        notified
    }

    /// How long the thread may sleep before the next sync or event retry.
    fn sleep_time(&self, notified: bool) -> Duration {
        let due = self.sync_due().filter(|_| self.state != StoreState::Failed);
        let due = due.map(|due| due.saturating_duration_since(Instant::now()));
        let retry = (!notified).then_some(NOTIFY_RETRY);
        due.into_iter().chain(retry).fold(IDLE, Duration::min)
    }
}
