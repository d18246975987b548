//! Writes the parts of a large group on several threads.
//!
//! A part is started only when the previous one is in the WAL and has its sequence numbers. So the WAL and every key see
//! the order of a single writer, and only the memtable inserts, which take most of the time, run in parallel.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use crate::group::{Boundary, Group};
use crate::{Database, Disk, DiskError, WriteSync};

/// The shortest and the longest interval at which the WAL is polled. `RocksDB`'s C API has no callback for an append.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_micros(20), Duration::from_millis(5));

/// The threads that write parts. It has none if the database has a single writer.
pub(crate) struct WriterPool {
    database: Arc<Database>,
    threads: Vec<PartWriter>,
}

/// A thread of the pool. It has at most one part at a time, so its channels are never full.
struct PartWriter {
    parts: SyncSender<Vec<u8>>,
    results: Receiver<Result<(), DiskError>>,
    is_busy: bool,
    thread: JoinHandle<()>,
}

impl WriterPool {
    /// Starts the threads, each of which calls `prepare` first.
    pub(crate) fn start(
        database: &Arc<Database>,
        disk: &impl Disk,
        prepare: fn(),
    ) -> io::Result<Self> {
        let mut pool = Self {
            database: Arc::clone(database),
            threads: Vec::new(),
        };
        if database.writers() > 1 {
            for _ in 0..database.writers() {
                pool.threads.push(PartWriter::start(disk.clone(), prepare)?);
            }
        }
        Ok(pool)
    }

    /// Whether groups can be written in parts.
    pub(crate) const fn has_threads(&self) -> bool {
        !self.threads.is_empty()
    }

    /// Writes a group from `written` on, with at most one sync. A small group is written on the calling thread.
    ///
    /// After [`DiskError::Full`], `written` is where a retry must continue, because reference counts are not idempotent.
    pub(crate) fn write(
        &mut self,
        disk: &mut impl Disk,
        group: &Group<'_>,
        written: &mut Boundary,
        sync: WriteSync,
    ) -> Result<(), DiskError> {
        if !self.has_threads() || group.is_small() {
            return disk.write(group.as_bytes(), sync);
        }
        let ends = group.part_ends(*written, self.threads.len());
        let mut result = ends
            .into_iter()
            .zip(&mut self.threads)
            .try_for_each(|(end, thread)| {
                thread.append(group.part(*written, end), &self.database)?;
                *written = end;
                Ok(())
            });
        if result.is_ok() && sync == WriteSync::Now {
            // The inserts continue meanwhile.
            result = disk.sync();
        }
        for thread in &mut self.threads {
            result = thread.finish().and(result);
        }
        result
    }
}

impl Drop for WriterPool {
    fn drop(&mut self) {
        for writer in self.threads.drain(..) {
            drop(writer.parts);
            // The panic hook has already reported any panic.
            _ = writer.thread.join();
        }
    }
}

impl PartWriter {
    fn start(mut disk: impl Disk, prepare: fn()) -> io::Result<Self> {
        let (parts, part_receiver) = sync_channel::<Vec<u8>>(1);
        let (result_sender, results) = sync_channel(1);
        let thread = Builder::new().name("store-write".into()).spawn(move || {
            prepare();
            for part in part_receiver {
                _ = result_sender.send(disk.write(&part, WriteSync::Later));
            }
        })?;
        Ok(Self {
            parts,
            results,
            is_busy: false,
            thread,
        })
    }

    /// Starts to write a part, and waits until it is in the WAL.
    fn append(&mut self, part: Vec<u8>, database: &Database) -> Result<(), DiskError> {
        // Nothing else writes to a running store, so only this part can raise the sequence number.
        let before = database.rocks().latest_sequence_number();
        self.parts.send(part).map_err(|_| ended())?;
        let begun = Instant::now();
        while database.rocks().latest_sequence_number() == before {
            let interval = (begun.elapsed() / 2).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1);
            match self.results.recv_timeout(interval) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Disconnected) => return Err(ended()),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
        self.is_busy = true;
        Ok(())
    }

    /// Waits for the inserts of its part, if it has one. That is in the WAL, so an error cannot be retried.
    fn finish(&mut self) -> Result<(), DiskError> {
        if !std::mem::take(&mut self.is_busy) {
            return Ok(());
        }
        let inserted = self.results.recv().map_err(|_| ended())?;
        inserted
            .map_err(|(DiskError::Failed(text) | DiskError::Full(text))| DiskError::Failed(text))
    }
}

fn ended() -> DiskError {
    DiskError::Failed("a writer thread has ended".into())
}
