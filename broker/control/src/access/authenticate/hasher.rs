//! Passwords compared while nobody else wants the processor.
//!
//! A hash that is slow on purpose takes a processor for tens of milliseconds, in which clients that are connected would wait
//! for their messages. So a thread makes it that steps back for everybody. On a machine that is busy all the time it would
//! never end: then whoever waits for it makes it himself.

use core::cell::Cell;
use core::time::Duration;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};

use broker_access::{HashMemory, Password};
use shard_uring::run_when_idle;

/// Time that a hash may take in the background, some fifty times as long as one does on a quiet machine.
const PATIENCE: Duration = Duration::from_secs(1);

/// Time without a password after which the thread gives back the memory that it keeps for the next one.
const MEMORY_KEPT: Duration = Duration::from_secs(10);

/// One thread's way to another that compares for it.
pub(super) struct Hasher {
    jobs: SyncSender<Job>,
    /// The answer that was not waited for, while there is none.
    owed: Cell<Option<Receiver<bool>>>,
}

struct Job {
    kept: Password,
    password: Box<[u8]>,
    told: SyncSender<bool>,
}

impl Hasher {
    /// Starts the thread in the background; it ends with this.
    pub(super) fn start(number: usize) -> io::Result<Self> {
        let (jobs, waiting) = sync_channel::<Job>(1);
        std::thread::Builder::new()
            .name(format!("hash-{number}"))
            .spawn(move || {
                // Where that is not allowed, it is a thread as others are.
                _ = run_when_idle();
                compare_all(&waiting);
            })?;
        Ok(Self {
            jobs,
            owed: Cell::new(None),
        })
    }

    /// The same as [`Password::is`].
    pub(super) fn compare(&self, kept: &Password, password: &[u8]) -> bool {
        self.compare_within(PATIENCE, kept, password)
    }

    fn compare_within(&self, patience: Duration, kept: &Password, password: &[u8]) -> bool {
        if !kept.is_slow() || self.is_behind() {
            return kept.is(password);
        }
        let (told, answer) = sync_channel(1);
        let job = Job {
            kept: kept.clone(),
            password: password.into(),
            told,
        };
        if self.jobs.try_send(job).is_err() {
            return kept.is(password);
        }
        answer.recv_timeout(patience).unwrap_or_else(|_| {
            self.owed.set(Some(answer));
            kept.is(password)
        })
    }

    /// Whether the thread is still at something that took too long.
    fn is_behind(&self) -> bool {
        let owed = self.owed.take();
        let owed = owed.filter(|owed| owed.try_recv() == Err(TryRecvError::Empty));
        let is_behind = owed.is_some();
        self.owed.set(owed);
        is_behind
    }
}

/// The work of the thread in the background.
fn compare_all(waiting: &Receiver<Job>) {
    let mut memory = HashMemory::default();
    loop {
        let job = if memory.is_empty() {
            waiting.recv().map_err(RecvTimeoutError::from)
        } else {
            waiting.recv_timeout(MEMORY_KEPT)
        };
        match job {
            Ok(job) => {
                let is_right = job.kept.is_with(&mut memory, &job.password);
                // Nobody may wait for it any more.
                _ = job.told.try_send(is_right);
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
    fn passwords_are_compared_wherever_there_is_time() {
        let hasher = Hasher::start(0).expect("it starts");
        let slow = broker_access::hash_password(b"open", b"0123456789abcdef").expect("valid");
        for kept in [&slow, "$plain$open"] {
            let kept = Password::new(kept).expect("valid");
            // Without patience the thread is behind from the first one on, and again when it has caught up.
            for patience in [Duration::from_mins(5), Duration::ZERO, Duration::ZERO] {
                assert!(hasher.compare_within(patience, &kept, b"open"));
                assert!(!hasher.compare_within(patience, &kept, b"shut"));
            }
        }
    }
}
