//! The reader threads.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::Thread;

use rtrb::{Consumer, Producer, RingBuffer};
use store_model::limits::{DAMAGED_MAX, PENDING_READS_MAX};
use store_model::{
    Answer, Family, OpenSnapshots, Read, Reader as RecordReader, RequestId, Source, WallClock,
};
use tracing::error;

use crate::clock::SharedClock;
use crate::port::Wake;
use crate::view::View;
use crate::yielding_read::YieldingRead;
use crate::{Database, ReadError, Stats};

/// A read, and the index of its shard within this reader.
struct ReadJob {
    shard: usize,
    request: RequestId,
    /// `None` if the batches that it depends on will never be written.
    read: Option<Read>,
}

impl ReadJob {
    /// Whether this is a long read that no client waits for.
    const fn is_background(&self) -> bool {
        matches!(
            self.read,
            Some(Read::CloseSnapshot { .. } | Read::Measure { .. } | Read::Snapshot { .. })
        )
    }
}

/// The reply ring and waker of one shard.
pub(crate) struct ReplySender {
    pub(crate) answers: Producer<(RequestId, Answer)>,
    pub(crate) wake: Arc<dyn Wake>,
}

/// The writer thread's handle to a reader.
pub(crate) struct ReaderHandle {
    jobs: SyncSender<ReadJob>,
    damaged: Consumer<(Family, Vec<u8>)>,
}

impl ReaderHandle {
    /// Dispatches a read, or fails the request if `read` is `None`. `shard` is an index within this reader.
    pub(crate) fn submit(&self, shard: usize, request: RequestId, read: Option<Read>) {
        let job = ReadJob {
            shard,
            request,
            read,
        };
        // Cannot fail: outstanding reads are bounded, and the reader outlives this handle.
        let sent = self.jobs.try_send(job);
        assert!(sent.is_ok(), "the queue fits all outstanding reads");
    }

    /// A record that was found damaged.
    pub(crate) fn damaged(&mut self) -> Option<(Family, Vec<u8>)> {
        self.damaged.pop().ok()
    }
}

/// A reader thread, which serves a subset of the shards. Queue measurements have low priority, so that they do not
/// delay clients reconnecting after startup.
pub(crate) struct Reader {
    database: Arc<Database>,
    clock: Arc<SharedClock>,
    stats: Arc<Mutex<Stats>>,
    jobs: Receiver<ReadJob>,
    /// Deferred low-priority reads.
    background: VecDeque<ReadJob>,
    damaged: Producer<(Family, Vec<u8>)>,
    senders: Vec<ReplySender>,
}

impl Reader {
    /// Creates a reader for these shards, and its handle.
    pub(crate) fn new(
        database: Arc<Database>,
        clock: Arc<SharedClock>,
        stats: Arc<Mutex<Stats>>,
        senders: Vec<ReplySender>,
    ) -> (Self, ReaderHandle) {
        let (job_sender, jobs) = sync_channel(senders.len() * PENDING_READS_MAX);
        let (damaged, found) = RingBuffer::new(DAMAGED_MAX);
        let reader = Self {
            database,
            clock,
            stats,
            jobs,
            background: VecDeque::new(),
            damaged,
            senders,
        };
        let end = ReaderHandle {
            jobs: job_sender,
            damaged: found,
        };
        (reader, end)
    }

    /// Serves reads until the writer thread exits.
    pub(crate) fn run(mut self, writer: &Thread) {
        let database = Arc::clone(&self.database);
        // Snapshot reads are in the background, so none is served from within a yielding read.
        let mut snapshots = OpenSnapshots::default();
        while let Some(job) = self.next() {
            if let Some(read) = &job.read
                && let Some(answer) = snapshots.answer(read, || View::of(&database))
            {
                self.notify(&job, (answer, Vec::new()), writer);
            } else if job.is_background() {
                self.answer_yielding(&job, writer);
            } else {
                self.answer(&job, writer);
            }
        }
    }

    /// Blocks until a read is available, preferring foreground reads.
    fn next(&mut self) -> Option<ReadJob> {
        loop {
            if let Some(job) = self.next_foreground() {
                return Some(job);
            }
            if let Some(job) = self.background.pop_front() {
                return Some(job);
            }
            let job = self.jobs.recv().ok()?;
            if !job.is_background() {
                return Some(job);
            }
            self.background.push_back(job);
        }
    }

    /// The next foreground read, if any. Defers background reads.
    fn next_foreground(&mut self) -> Option<ReadJob> {
        loop {
            let job = self.jobs.try_recv().ok()?;
            if !job.is_background() {
                return Some(job);
            }
            self.background.push_back(job);
        }
    }

    fn answer(&mut self, job: &ReadJob, writer: &Thread) {
        let read = read(&View::of(&self.database), job, self.clock.now());
        self.notify(job, read, writer);
    }

    /// Serves a background read, yielding to foreground reads.
    fn answer_yielding(&mut self, job: &ReadJob, writer: &Thread) {
        let (database, clock) = (Arc::clone(&self.database), self.clock.now());
        let others = || {
            while let Some(other) = self.next_foreground() {
                self.answer(&other, writer);
            }
        };
        let source = YieldingRead::new(View::of(&database), others);
        let read = read(&source, job, clock);
        drop(source);
        self.notify(job, read, writer);
    }

    fn notify(&mut self, job: &ReadJob, (answer, damaged): Found, writer: &Thread) {
        if !damaged.is_empty() {
            for record_key in damaged {
                // If the ring is full, the record stays in place until it is read again.
                _ = self.damaged.push(record_key);
            }
            writer.unpark();
        }
        let answer = answer.unwrap_or_else(|error| {
            error!(code = "store_unreadable", %error, "The store can't be read");
            Answer::Unreadable
        });
        let mut stats = self.stats.lock().unwrap_or_else(PoisonError::into_inner);
        match (&job.read, &answer) {
            (None, _) => {}
            (Some(_), Answer::Unreadable) => stats.unreadable += 1,
            (Some(_), _) => stats.answers += 1,
        }
        drop(stats);
        let sender = &mut self.senders[job.shard];
        let notified = sender.answers.push((job.request, answer));
        notified.expect("the reply ring fits all outstanding reads");
        sender.wake.wake();
    }
}

/// A reply, and the keys of the damaged records encountered.
type Found = (Result<Answer, ReadError>, Vec<(Family, Vec<u8>)>);

fn read<S: Source<Error = ReadError>>(source: &S, job: &ReadJob, clock: WallClock) -> Found {
    let Some(read) = &job.read else {
        return (Ok(Answer::Unreadable), Vec::new());
    };
    let mut answers = RecordReader::new(source, clock);
    let answer = answers.answer(read);
    (answer, answers.take_damaged())
}
