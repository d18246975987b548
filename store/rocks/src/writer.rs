//! The thread that writes: batches of all shards into one group, one sync, and the news of it.

mod keep_up;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use store_model::{Operation, Read, RequestId, StoreState, Upkeep, Writer as Records};
use tracing::{error, info, warn};

use crate::clock::SharedClock;
use crate::company::Company;
use crate::limits::{FULL_RETRY, GROUP_BYTES_MAX, TELL_RETRY};
use crate::logs::LongLogs;
use crate::readers::ReaderEnd;
use crate::side::{Side, Taken};
use crate::sweeps::Sweeps;
use crate::{Database, Disk, DiskError, Group, Settings, Stats, WriteSync};

/// Longest sleep: it is woken for everything, so this is for nothing but good measure.
const IDLE: Duration = Duration::from_secs(10);

pub(crate) struct Writer<D> {
    database: Arc<Database>,
    line: Line<D>,
    records: Records,
    clock: Arc<SharedClock>,
    company: Company,
    logs: LongLogs,
    upkeep: Upkeep,
    sweeps: Sweeps,
    /// When upkeep may go on after the disk could not be read.
    upkeep_from: Option<Instant>,
}

/// What was taken from the shards.
#[derive(Default)]
struct Collected {
    batches: u64,
    operations: usize,
    /// Whether somebody waits for it.
    is_urgent: bool,
    /// Whether it adds to an action's buffer.
    appends: bool,
}

/// The way to the disk and back to the shards.
struct Line<D> {
    disk: D,
    sync_interval: Duration,
    sides: Vec<Side>,
    readers: Vec<ReaderEnd>,
    state: StoreState,
    /// Whether the store was stopped while a group waited for room.
    gave_up: bool,
    /// Since when something is written and not synced.
    unsynced: Option<Instant>,
    stop: Arc<AtomicBool>,
    stats: Arc<Mutex<Stats>>,
}

impl<D: Disk> Writer<D> {
    pub(crate) fn new(
        database: Arc<Database>,
        disk: D,
        (records, clock): (Records, Arc<SharedClock>),
        settings: Settings,
        (sides, readers): (Vec<Side>, Vec<ReaderEnd>),
        (stop, stats): (Arc<AtomicBool>, Arc<Mutex<Stats>>),
    ) -> Self {
        let mut upkeep = Upkeep::new();
        upkeep.found_damaged(database.take_damaged());
        let logs = LongLogs::new(&database, settings.long_logs);
        Self {
            database,
            line: Line {
                disk,
                sync_interval: settings.sync_interval,
                sides,
                readers,
                state: StoreState::Healthy,
                gave_up: false,
                unsynced: None,
                stop,
                stats,
            },
            records,
            clock,
            company: Company::new(),
            logs,
            upkeep,
            sweeps: Sweeps::new(),
            upkeep_from: None,
        }
    }

    /// Works until the store is to stop and everything that was submitted is written.
    pub(crate) fn run(mut self) {
        let database = Arc::clone(&self.database);
        let mut group = database.group();
        loop {
            // Looked at first: what was submitted before is found below.
            let stops = self.line.is_stopping();
            let wrote = self.write_group(&mut group);
            // Nobody waits for what is done below.
            self.line.tell();
            let kept_up = !stops && self.keep_up(!wrote);
            self.line.sync_if_due();
            let told = self.line.tell();
            if self.line.gave_up || stops && !wrote {
                break;
            }
            if !wrote && !kept_up && !self.lengthen_logs() {
                let rest = self.sweeps.rest(Instant::now());
                let patience = self.line.patience(told);
                thread::park_timeout(rest.map_or(patience, |rest| rest.min(patience)));
            }
        }
        self.line.sync_rest();
        self.line.tell();
    }

    /// Has the next logs be long ones; false if there is nothing to do for that.
    fn lengthen_logs(&mut self) -> bool {
        self.line.state == StoreState::Healthy && self.logs.go_on(&self.database)
    }

    /// Takes what shards have sent and writes it as one group; false if there was nothing.
    fn write_group(&mut self, group: &mut Group<'_>) -> bool {
        group.clear();
        let gathered = self.gather(group);
        let (batches, operations) = (gathered.batches, gathered.operations);
        let sync = if gathered.is_urgent {
            WriteSync::Now
        } else {
            WriteSync::Later
        };
        let begun = Instant::now();
        if self.line.state == StoreState::Failed {
            // Never written and never called durable.
            self.line.refuse_waiting();
            return batches > 0;
        }
        if batches == 0 {
            return false;
        }
        self.records.finish_group(group);
        if self.line.commit(group, sync) {
            if let Some(listener) = self.database.on_append.get().filter(|_| gathered.appends) {
                listener();
            }
            if gathered.is_urgent {
                let waiting = self.line.sides.iter_mut().map(Side::waiting_operations);
                let (waiting, took) = (waiting.sum(), begun.elapsed());
                self.company
                    .release(operations, waiting, begun + took, took);
            }
            let mut stats = self.line.stats();
            stats.groups += 1;
            stats.batches += batches;
            stats.group_bytes += group.size_bytes() as u64;
            stats.record_latency(begun.elapsed());
        }
        true
    }

    /// Takes what is there, and what is about to come if somebody waits for the sync.
    fn gather(&mut self, group: &mut Group<'_>) -> Collected {
        let mut gathered = Collected::default();
        loop {
            self.collect(group, &mut gathered);
            let is_large = group.size_bytes() >= GROUP_BYTES_MAX;
            if !gathered.is_urgent || is_large || self.line.is_stopping() {
                return gathered;
            }
            let now = Instant::now();
            match self.company.wait(gathered.operations, now) {
                Some(wait) => thread::park_timeout(wait),
                None => return gathered,
            }
        }
    }

    /// Takes batches of all shards in turn, until there are no more or the group is large enough.
    fn collect(&mut self, group: &mut Group<'_>, collected: &mut Collected) {
        let mut goes_on = true;
        while goes_on && group.size_bytes() < GROUP_BYTES_MAX {
            goes_on = false;
            for shard in 0..self.line.sides.len() {
                match self.line.sides[shard].take() {
                    Some(Taken::Batch(batch)) => {
                        collected.batches += 1;
                        collected.operations += batch.operations.len();
                        collected.is_urgent |= batch.urgent;
                        self.records.set_clock(self.clock.now());
                        if self.line.state != StoreState::Failed {
                            for operation in &batch.operations {
                                collected.appends |= matches!(operation, Operation::Append(_));
                                self.upkeep.note(operation);
                                self.records.apply(operation, group);
                            }
                        }
                    }
                    Some(Taken::Question(request, read)) => {
                        self.line.pass_on(shard, request, Some(read));
                    }
                    Some(Taken::Waits) => {}
                    None => continue,
                }
                goes_on = true;
            }
        }
    }
}

impl<D: Disk> Line<D> {
    fn stats(&self) -> MutexGuard<'_, Stats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Writes a group of batches and passes on the questions that waited for it.
    fn commit(&mut self, group: &Group<'_>, sync: WriteSync) -> bool {
        if !group.is_empty() && !self.write(group, sync) {
            return false;
        }
        // Batches of nothing are as durable as what is before them.
        let is_synced = self.unsynced.is_none();
        for shard in 0..self.sides.len() {
            for (request, read) in self.sides[shard].note_written() {
                self.pass_on(shard, request, Some(read));
            }
            if is_synced {
                self.sides[shard].note_durable();
            }
        }
        if sync == WriteSync::Now {
            self.sync_rest();
        }
        self.state != StoreState::Failed
    }

    /// Writes a group, again and again while there is no room. False if it is never written.
    fn write(&mut self, group: &Group<'_>, sync: WriteSync) -> bool {
        loop {
            match self.disk.write(group, sync) {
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
                    self.wait_for_room();
                    // Nothing is written behind what was not.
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

    /// Lets some time pass, in which questions are passed on that wait for nothing.
    fn wait_for_room(&mut self) {
        let until = Instant::now() + FULL_RETRY;
        loop {
            for shard in 0..self.sides.len() {
                while let Some((request, read)) = self.sides[shard].take_question() {
                    self.pass_on(shard, request, Some(read));
                }
            }
            self.sync_if_due();
            let told = self.tell();
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.is_stopping() || self.state == StoreState::Failed {
                return;
            }
            thread::park_timeout(self.patience(told).min(left));
        }
    }

    /// Has those who ask for what is never written know that they can't be answered.
    fn refuse_waiting(&mut self) {
        for shard in 0..self.sides.len() {
            for (request, _) in self.sides[shard].take_waiting() {
                self.pass_on(shard, request, None);
            }
        }
    }

    fn pass_on(&self, shard: usize, request: RequestId, read: Option<Read>) {
        let readers = self.readers.len();
        self.readers[shard % readers].ask(shard / readers, request, read);
    }

    /// When to sync what is not, unless something urgent comes before.
    fn sync_due(&self) -> Option<Instant> {
        self.unsynced?.checked_add(self.sync_interval)
    }

    fn sync_if_due(&mut self) {
        if self.sync_due().is_some_and(|due| due <= Instant::now()) {
            self.sync_rest();
        }
    }

    fn sync_rest(&mut self) {
        if self.unsynced.is_none() || self.state == StoreState::Failed {
            return;
        }
        if let Err(error) = self.disk.sync() {
            self.fail(&error);
            return;
        }
        self.unsynced = None;
        self.stats().syncs += 1;
        for side in &mut self.sides {
            if side.is_unsynced() {
                side.note_durable();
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
        for side in &mut self.sides {
            side.note_state(state);
        }
    }

    /// Tells all shards what they do not know; false if some had no room for it.
    fn tell(&mut self) -> bool {
        let mut told = true;
        for side in &mut self.sides {
            told &= side.tell();
        }
        told
    }

    /// How long nothing has to be done if nobody wakes the thread.
    fn patience(&self, told: bool) -> Duration {
        let due = self.sync_due().filter(|_| self.state != StoreState::Failed);
        let due = due.map(|due| due.saturating_duration_since(Instant::now()));
        let retry = (!told).then_some(TELL_RETRY);
        due.into_iter().chain(retry).fold(IDLE, Duration::min)
    }
}
