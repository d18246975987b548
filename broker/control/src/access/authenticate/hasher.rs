//! Password verification at idle priority.
//!
//! A password hash occupies a CPU for tens of milliseconds, which would delay the messages of connected clients. It is
//! therefore computed on an idle-priority thread, which may use the CPUs of the shards. That thread can starve on a saturated
//! machine, so after a timeout the caller computes the hash itself.

use core::cell::Cell;
use core::time::Duration;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex};

use broker_access::{HashMemory, Password};
use shard_uring::{available_cores, run_when_idle, set_affinity};

use crate::sync::locked;

/// How long to wait for the idle-priority thread: about fifty times the duration of a hash on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Idle time after which the thread frees its hashing memory.
const MEMORY_TTL: Duration = Duration::from_secs(10);

/// A worker's handle to its idle-priority thread.
pub(super) struct Hasher {
    jobs: SyncSender<Job>,
    /// The reply channel of a job that timed out and is still running.
    overdue: Cell<Option<Receiver<bool>>>,
    /// Held while hashing at normal priority, so that the workers that share it take one CPU at most.
    fallback: Arc<Mutex<()>>,
}

struct Job {
    stored: Password,
    password: Box<[u8]>,
    reply: SyncSender<bool>,
}

impl Hasher {
    /// Starts the idle-priority thread, which exits when the handle is dropped.
    pub(super) fn start(number: usize, fallback: Arc<Mutex<()>>) -> io::Result<Self> {
        let (jobs, queue) = sync_channel::<Job>(1);
        std::thread::Builder::new()
            .name(format!("hash-{number}"))
            .spawn(move || {
                // If this is not permitted, the thread keeps its normal priority, and stays off the shards' CPUs.
                _ = run_when_idle().and_then(|()| set_affinity(&available_cores()));
                run(&queue);
            })?;
        Ok(Self {
            jobs,
            overdue: Cell::new(None),
            fallback,
        })
    }

    /// Whether `password` matches `stored`.
    pub(super) fn verify(&self, stored: &Password, password: &[u8]) -> bool {
        self.verify_within(TIMEOUT, stored, password)
    }

    fn verify_within(&self, timeout: Duration, stored: &Password, password: &[u8]) -> bool {
        let verify_here = || {
            let _permit = locked(&self.fallback);
            stored.verify(password)
        };
        if self.is_busy() {
            return verify_here();
        }
        let (reply, result) = sync_channel(1);
        let job = Job {
            stored: stored.clone(),
            password: password.into(),
            reply,
        };
        if self.jobs.try_send(job).is_err() {
            return verify_here();
        }
        result.recv_timeout(timeout).unwrap_or_else(|_| {
            self.overdue.set(Some(result));
            verify_here()
        })
    }

    /// Whether the thread is still running a job that timed out.
    fn is_busy(&self) -> bool {
        let overdue = self.overdue.take();
        let overdue = overdue.filter(|overdue| overdue.try_recv() == Err(TryRecvError::Empty));
        let is_busy = overdue.is_some();
        self.overdue.set(overdue);
        is_busy
    }
}

/// The main loop of the idle-priority thread.
fn run(queue: &Receiver<Job>) {
    let mut memory = HashMemory::default();
    loop {
        let job = if memory.is_empty() {
            queue.recv().map_err(RecvTimeoutError::from)
        } else {
            queue.recv_timeout(MEMORY_TTL)
        };
        match job {
            Ok(job) => {
                let is_match = job.stored.verify_with(&mut memory, &job.password);
                // The caller may have stopped waiting.
                _ = job.reply.try_send(is_match);
            }
            Err(RecvTimeoutError::Timeout) => memory = HashMemory::default(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verification_gives_the_same_result_after_a_timeout() {
        let hasher = Hasher::start(0, Arc::default()).expect("startup succeeds");
        let slow = broker_access::hash_password(b"open", b"0123456789abcdef").expect("valid");
        for stored in [&slow, "$plain$open"] {
            let stored = Password::new(stored).expect("valid");
            // A zero timeout forces the fallback, both while the thread is busy and after it has caught up.
            for timeout in [Duration::from_mins(5), Duration::ZERO, Duration::ZERO] {
                assert!(hasher.verify_within(timeout, &stored, b"open"));
                assert!(!hasher.verify_within(timeout, &stored, b"shut"));
            }
        }
    }
}
