//! The running store: its threads, and how they start and end.

use std::io;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use rtrb::RingBuffer;
use store_model::limits::{PENDING_READS_MAX, RECENT_BODIES_MAX, REQUESTS_MAX};
use store_model::{Number, StoreState, WallClock};

use crate::clock::SharedClock;
use crate::limits::EVENTS_MAX;
use crate::port::{Port, Wake, WriterEnds};
use crate::readers::{Reader, ReplySender};
use crate::reclaim::Reclaimer;
use crate::shard_state::ShardState;
use crate::writer::Writer;
use crate::writer_pool::WriterPool;
use crate::{CheckpointError, Database, Disk, Opened, ReadError, Space, Stats};

/// Settings of a running store.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The longest time that a write stays unsynced. An urgent batch triggers an immediate sync of all writes.
    ///
    /// A caller that does not wait for durability can lose this much on power loss. A process crash loses nothing
    /// that was written.
    pub sync_interval: Duration,
    /// Number of reader threads.
    pub readers: NonZeroUsize,
    /// Capacity of the reference count cache, see [`store_model::limits::RECENT_BODIES_MAX`].
    pub recent_bodies_max: usize,
    /// Whether to preallocate two WAL files of [`WAL_PREALLOCATED_BYTES`](crate::limits::WAL_PREALLOCATED_BYTES) while idle, which
    /// speeds up syncs soon after startup.
    pub preallocates_wal: bool,
    /// The limit on the size of the tables, which the free space may lower. The store only reports what is left of it, as
    /// [`Event::Space`](store_model::Event::Space). `None`: it does not measure.
    pub budget_bytes: Option<u64>,
    /// Runs first on each latency-critical writer thread, for example to set its scheduling.
    pub prepare: fn(),
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            sync_interval: Duration::from_secs(1),
            readers: NonZeroUsize::MIN,
            recent_bodies_max: RECENT_BODIES_MAX,
            preallocates_wal: false,
            budget_bytes: None,
            prepare: || {},
        }
    }
}

/// A running store. Dropping it stops its threads, see [`Self::close`].
#[derive(Debug)]
pub struct Store {
    pub(crate) database: Arc<Database>,
    pub(crate) first: Number,
    stop: Arc<AtomicBool>,
    stats: Arc<Mutex<Stats>>,
    pub(crate) writer: Option<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
    reclaimer: Option<JoinHandle<()>>,
}

impl Store {
    /// Starts the threads and returns a port per shard. `opened` comes from opening the database, and `clock`
    /// applies until [`Port::set_clock`].
    ///
    /// # Errors
    ///
    /// If a thread cannot be spawned; those already started are stopped.
    pub fn start(
        database: Database,
        opened: Opened,
        settings: Settings,
        clock: WallClock,
        shards: Vec<Arc<dyn Wake>>,
    ) -> io::Result<(Self, Vec<Port>)> {
        let disk = |database| database;
        Self::start_on(disk, database, opened, settings, clock, shards)
    }

    /// Like [`Self::start`], but writes through the wrapper that `disk` creates.
    ///
    /// # Errors
    ///
    /// Like [`Self::start`].
    pub fn start_on<D: Disk>(
        disk: impl FnOnce(Arc<Database>) -> D,
        database: Database,
        opened: Opened,
        settings: Settings,
        clock: WallClock,
        shards: Vec<Arc<dyn Wake>>,
    ) -> io::Result<(Self, Vec<Port>)> {
        let database = Arc::new(database);
        let stats = Arc::new(Mutex::new(Stats::new()));
        let stop = Arc::new(AtomicBool::new(false));
        let count = settings.readers.get().min(shards.len().max(1));
        let mut senders: Vec<Vec<ReplySender>> = (0..count).map(|_| Vec::new()).collect();
        let (mut shard_states, mut port_ends) = (Vec::new(), Vec::new());
        for (index, wake) in shards.into_iter().enumerate() {
            let (requests, request_rx) = RingBuffer::new(REQUESTS_MAX);
            let (event_tx, events) = RingBuffer::new(EVENTS_MAX);
            let (reply_tx, answers) = RingBuffer::new(PENDING_READS_MAX);
            senders[index % count].push(ReplySender {
                answers: reply_tx,
                wake: Arc::clone(&wake),
            });
            shard_states.push(ShardState::new(WriterEnds {
                requests: request_rx,
                events: event_tx,
                wake,
            }));
            port_ends.push((requests, events, answers));
        }
        let shared_clock = Arc::new(SharedClock::new(clock));
        let reader = |senders| {
            let (database, stats) = (Arc::clone(&database), Arc::clone(&stats));
            Reader::new(database, Arc::clone(&shared_clock), stats, senders)
        };
        let (readers, ends): (Vec<_>, _) = senders.into_iter().map(reader).unzip();
        let encoder = encoder(clock, opened.first, settings);
        let disk = disk(Arc::clone(&database));
        let pool = WriterPool::start(&database, &disk, settings.prepare)?;
        let writer = Writer::new(
            Arc::clone(&database),
            (disk, pool),
            (encoder, Arc::clone(&shared_clock)),
            settings,
            (shard_states, ends),
            (Arc::clone(&stop), Arc::clone(&stats)),
        );
        let name = Builder::new().name("store".into());
        let writer = name.spawn(move || {
            (settings.prepare)();
            writer.run();
        })?;
        let thread = database.writer.get_or_init(|| writer.thread().clone());
        let thread = thread.clone();
        let mut store = Self {
            database,
            first: opened.first,
            stop,
            stats,
            writer: Some(writer),
            readers: Vec::new(),
            reclaimer: None,
        };
        store.start_reclaimer()?;
        for reader in readers {
            let (name, writer) = (Builder::new().name("store-read".into()), thread.clone());
            store.readers.push(name.spawn(move || reader.run(&writer))?);
        }
        let ports = port_ends.into_iter().map(|(requests, events, answers)| {
            let clock = Arc::clone(&shared_clock);
            Port::new(requests, events, answers, thread.clone(), clock)
        });
        Ok((store, ports.collect()))
    }

    fn start_reclaimer(&mut self) -> io::Result<()> {
        let reclaimer = Reclaimer::new(Arc::clone(&self.database));
        let (stop, stats) = (Arc::clone(&self.stop), Arc::clone(&self.stats));
        let name = Builder::new().name("store-reclaim".into());
        self.reclaimer = Some(name.spawn(move || reclaimer.run(&stop, &stats))?);
        Ok(())
    }

    /// The current statistics.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let stats = self.stats.lock().unwrap_or_else(PoisonError::into_inner);
        stats.clone()
    }

    /// The state, without waiting for the disk.
    #[must_use]
    pub fn state(&self) -> StoreState {
        self.stats
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .state
    }

    /// Creates a checkpoint in the new directory `to`, see [`Database::checkpoint`]. Blocks, so shards must not call
    /// it.
    ///
    /// # Errors
    ///
    /// [`CheckpointError`].
    pub fn checkpoint(&self, to: &Path) -> Result<(), CheckpointError> {
        self.database.checkpoint(to)
    }

    /// Current disk and memory usage, see [`Database::space`].
    ///
    /// # Errors
    ///
    /// [`ReadError`].
    pub fn space(&self) -> Result<Space, ReadError> {
        self.database.space()
    }

    /// Writes and syncs all submitted batches, stops the threads and closes the database, without waiting for disk
    /// space. Unless it returns [`StoreState::Healthy`], batches not reported durable may be lost.
    #[must_use]
    pub fn close(mut self) -> StoreState {
        self.end();
        self.stats().state
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Release);
        if let Some(writer) = self.writer.take() {
            writer.thread().unpark();
            // The panic hook has already reported any panic.
            _ = writer.join();
        }
        for reader in self.readers.drain(..) {
            _ = reader.join();
        }
        if let Some(reclaimer) = self.reclaimer.take() {
            // Aborts a compaction, as closing the database would.
            self.database.rocks().cancel_all_background_work(false);
            reclaimer.thread().unpark();
            _ = reclaimer.join();
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.end();
    }
}

fn encoder(clock: WallClock, first: Number, settings: Settings) -> store_model::Writer {
    store_model::Writer::new(clock, first, settings.recent_bodies_max)
}
