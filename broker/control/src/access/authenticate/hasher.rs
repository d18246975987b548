//! Password verification at idle priority.
//!
//! A password hash occupies a CPU for tens of milliseconds, which would delay the messages of connected clients. It is
//! therefore computed on an idle-priority thread, which may use the CPUs of the shards. That thread can starve on a saturated
//! machine, so after a timeout or a slow result the caller computes hashes itself for a while.

use core::cell::Cell;
use core::time::Duration;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use broker_access::{HashMemory, Password};
use shard_uring::{available_cores, run_when_idle, set_affinity, thread_cpu_time};

use crate::sync::locked;

/// How long to wait for the idle-priority thread: about fifty times the duration of a hash on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The thread is starved if a result takes this many times its CPU time, plus [`SCHEDULING_DELAY`].
const STARVED_SLOWDOWN: u32 = 4;

/// A wait for a CPU that is no sign of a saturated machine.
const SCHEDULING_DELAY: Duration = Duration::from_millis(100);

/// Time between two jobs for a starved thread. The caller computes the other hashes.
const RETRY_INTERVAL: Duration = Duration::from_secs(4);

/// Idle time after which the thread frees its hashing memory.
const MEMORY_TTL: Duration = Duration::from_secs(10);

/// A worker's handle to its idle-priority thread.
pub(super) struct Hasher {
    jobs: SyncSender<Job>,
    /// The reply channel of a job that timed out and is still running.
    overdue: Cell<Option<Receiver<Reply>>>,
    /// When a starved thread gets its next job.
    retry_at: Cell<Option<Instant>>,
    /// Held while hashing at normal priority, so that the workers that share it take one CPU at most.
    fallback: Arc<Mutex<()>>,
}

struct Job {
    stored: Password,
    password: Box<[u8]>,
    reply: SyncSender<Reply>,
}

struct Reply {
    is_match: bool,
    cpu_time: Duration,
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
        Ok(Self::new(jobs, fallback))
    }

    const fn new(jobs: SyncSender<Job>, fallback: Arc<Mutex<()>>) -> Self {
        Self {
            jobs,
            overdue: Cell::new(None),
            retry_at: Cell::new(None),
            fallback,
        }
    }

    /// Whether `password` matches `stored`.
    pub(super) fn verify(&self, stored: &Password, password: &[u8]) -> bool {
        self.verify_within(TIMEOUT, Instant::now(), stored, password)
    }

    fn verify_within(
        &self,
        timeout: Duration,
        now: Instant,
        stored: &Password,
        password: &[u8],
    ) -> bool {
        let verify_here = || {
            let _permit = locked(&self.fallback);
            stored.verify(password)
        };
        if self.retry_at.get().is_some_and(|due| now < due) || self.is_busy() {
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
        let Ok(reply) = result.recv_timeout(timeout) else {
            self.overdue.set(Some(result));
            self.retry_at.set(Some(now + RETRY_INTERVAL));
            return verify_here();
        };
        if is_starved(now.elapsed(), reply.cpu_time) {
            self.retry_at.set(Some(now + RETRY_INTERVAL));
        }
        reply.is_match
    }

    /// Whether the thread is still running a job that timed out.
    fn is_busy(&self) -> bool {
        let overdue = self.overdue.take();
        let overdue =
            overdue.filter(|overdue| matches!(overdue.try_recv(), Err(TryRecvError::Empty)));
        let is_busy = overdue.is_some();
        self.overdue.set(overdue);
        is_busy
    }
}

fn is_starved(waited: Duration, cpu_time: Duration) -> bool {
    waited > cpu_time * STARVED_SLOWDOWN + SCHEDULING_DELAY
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
                let before = thread_cpu_time();
                let is_match = job.stored.verify_with(&mut memory, &job.password);
                let cpu_time = thread_cpu_time().saturating_sub(before);
                // The caller may have stopped waiting.
                _ = job.reply.try_send(Reply { is_match, cpu_time });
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
    fn a_starved_thread_gets_few_jobs_and_none_while_it_holds_one() {
        let (jobs, queue) = sync_channel(1);
        let hasher = Hasher::new(jobs, Arc::default());
        let stored = Password::new("$plain$open").expect("valid");
        let start = Instant::now();
        let log_in = |second: u64| {
            let now = start + Duration::from_secs(second);
            assert!(hasher.verify_within(Duration::ZERO, now, &stored, b"open"));
            queue.try_recv().ok()
        };
        let begun = log_in(0).expect("the first job goes to the thread");
        assert_eq!((1..20).filter_map(log_in).count(), 0);
        drop(begun);
        assert_eq!((20..32).filter_map(log_in).count(), 3);
    }

    #[test]
    fn an_expensive_hash_is_not_taken_for_starvation() {
        let ms = Duration::from_millis;
        assert!(is_starved(ms(900), ms(30)));
        assert!(!is_starved(ms(900), ms(600)));
        assert!(!is_starved(ms(20), ms(1)));
    }

    #[test]
    fn verification_gives_the_same_result_after_a_timeout() {
        let hasher = Hasher::start(0, Arc::default()).expect("startup succeeds");
        let slow = broker_access::hash_password(b"open", b"0123456789abcdef").expect("valid");
        for stored in [&slow, "$plain$open"] {
            let stored = Password::new(stored).expect("valid");
            hasher.retry_at.set(None);
            // A zero timeout forces the fallback, both while the thread is busy and after it has caught up.
            for timeout in [Duration::from_mins(5), Duration::ZERO, Duration::ZERO] {
                assert!(hasher.verify_within(timeout, Instant::now(), &stored, b"open"));
                assert!(!hasher.verify_within(timeout, Instant::now(), &stored, b"shut"));
            }
        }
    }
}
