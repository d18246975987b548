//! A worker thread that runs TLS handshakes at low priority.
//!
//! A handshake step takes 0.1 ms or more, which would delay connected clients if the shard ran it. The worker must not
//! run at idle priority: no other thread can take over a step that it has begun, or the locks of the TLS libraries.

use std::io;
use std::thread::{self, Thread};

use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::ConnectionKey;
use shard_tls::{Progress, TlsConnection, TlsError};
use shard_uring::{Slice, allow_preemption, run_at_low_priority};
use store_rocks::Wake as _;

use crate::store::ShardWake;

/// Handshakes that the worker holds at once. Full: further ones queue on the shard.
const IN_FLIGHT_MAX: usize = 16;

/// A TLS connection whose next handshake step is expensive.
struct Task {
    connection: ConnectionKey,
    tls: Box<TlsConnection>,
}

/// A TLS connection with the outcome of its handshake step.
pub(crate) struct HandshakeResult {
    pub(crate) connection: ConnectionKey,
    pub(crate) tls: Box<TlsConnection>,
    pub(crate) progress: Result<Progress, TlsError>,
    /// Application data that followed the handshake.
    pub(crate) plain: Vec<u8>,
    /// Bytes to send to the client.
    pub(crate) wire: Vec<u8>,
}

/// A shard's handle to its handshake thread.
pub(crate) struct HandshakeWorker {
    /// Set to `None` to stop the thread.
    tasks: Option<Producer<Task>>,
    results: Consumer<HandshakeResult>,
    thread: Thread,
    in_flight: usize,
}

impl HandshakeWorker {
    /// Spawns the worker, which inherits the calling thread's CPU affinity.
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
    pub(crate) fn start(name: String, shard: ShardWake) -> io::Result<Self> {
        let (tasks, task_queue) = RingBuffer::new(IN_FLIGHT_MAX);
        let (done, results) = RingBuffer::new(IN_FLIGHT_MAX);
        let work = move || work(task_queue, done, &shard);
        let thread = thread::Builder::new().name(name).spawn(work)?;
        Ok(Self {
            tasks: Some(tasks),
            results,
            thread: thread.thread().clone(),
            in_flight: 0,
        })
    }

    /// Whether another task may be submitted.
    pub(crate) const fn has_room(&self) -> bool {
        self.in_flight < IN_FLIGHT_MAX
    }

    /// Queues the next handshake step of a connection.
    pub(crate) fn submit(&mut self, connection: ConnectionKey, tls: Box<TlsConnection>) {
        if let Some(tasks) = &mut self.tasks {
            let pushed = tasks.push(Task { connection, tls });
            assert!(pushed.is_ok(), "the queue holds all tasks in flight");
            self.in_flight += 1;
            self.thread.unpark();
        }
    }

    /// Returns the next completed step.
    pub(crate) fn poll(&mut self) -> Option<HandshakeResult> {
        let result = self.results.pop().ok()?;
        self.in_flight -= 1;
        Some(result)
    }

    /// Whether no result is ready.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight == 0 || self.results.is_empty()
    }
}

impl Drop for HandshakeWorker {
    fn drop(&mut self) {
        self.tasks = None;
        self.thread.unpark();
    }
}

fn work(mut tasks: Consumer<Task>, mut results: Producer<HandshakeResult>, shard: &ShardWake) {
    // On failure the worker still functions, but may preempt a shard.
    _ = run_at_low_priority(Slice::Short);
    loop {
        let Ok(Task {
            connection,
            mut tls,
        }) = tasks.pop()
        else {
            if tasks.is_abandoned() {
                return;
            }
            thread::park();
            continue;
        };
        let (mut plain, mut wire) = (Vec::new(), Vec::new());
        let progress = tls.answer_hello(&mut plain, &mut wire);
        let done = results.push(HandshakeResult {
            connection,
            tls,
            progress,
            plain,
            wire,
        });
        // Fails only if the shard has ended.
        if done.is_ok() {
            shard.wake();
        }
        allow_preemption();
    }
}
