//! Shutdown coordination between the process and its shards.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};

use shard_uring::Waker;
use store_model::StoreState;

/// The requested state of the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Command {
    Run,
    /// Disconnect the clients gracefully, then exit.
    Stop,
    /// Exit immediately.
    Halt,
}

/// The shutdown state that all shards share.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    command: AtomicU8,
    /// Grows whenever the shutdown of any shard makes progress.
    progress: AtomicU64,
    /// The number of shards that have routed their wills.
    without_wills: AtomicUsize,
    /// The number of shards that have no more messages for other shards.
    finished: AtomicUsize,
    /// The number of finished shards whose connections are all closed.
    without_clients: AtomicUsize,
}

impl Shutdown {
    pub(crate) fn command(&self) -> Command {
        match self.command.load(Ordering::Relaxed) {
            0 => Command::Run,
            1 => Command::Stop,
            _ => Command::Halt,
        }
    }

    pub(crate) fn count_progress(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    /// Counts a shard whose wills are all in the rings, or beyond.
    pub(crate) fn wills_published(&self) {
        self.without_wills.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn without_wills(&self) -> usize {
        self.without_wills.load(Ordering::Acquire)
    }

    /// Counts a shard that has no more messages for other shards.
    pub(crate) fn finish(&self) {
        self.finished.fetch_add(1, Ordering::AcqRel);
    }

    /// Counts a finished shard whose connections are all closed.
    pub(crate) fn clients_gone(&self) {
        self.without_clients.fetch_add(1, Ordering::AcqRel);
    }

    /// Records that a shard has failed, and halts the others. If they kept running, messages for the failed shard's
    /// sessions would be lost.
    pub(crate) fn abort(&self) {
        let (run, halt) = (Command::Run as u8, Command::Halt as u8);
        // Fails if shutdown has already begun. Sleeping shards notice the halt at their next heartbeat.
        _ = self
            .command
            .compare_exchange(run, halt, Ordering::Relaxed, Ordering::Relaxed);
        self.finish();
        self.clients_gone();
    }

    pub(crate) fn finished(&self) -> usize {
        self.finished.load(Ordering::Acquire)
    }

    pub(crate) fn without_clients(&self) -> usize {
        self.without_clients.load(Ordering::Acquire)
    }
}

/// Stops the shards from any thread.
#[derive(Clone, Debug)]
pub struct StopSignal {
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) wakers: Arc<[Waker]>,
}

impl StopSignal {
    /// Starts a graceful shutdown, which is abandoned after a grace period without progress.
    pub fn stop(&self) {
        self.signal(Command::Stop);
    }

    /// Stops the shards immediately, abandoning work in progress.
    pub fn halt(&self) {
        self.signal(Command::Halt);
    }

    /// A number that grows while the shutdown of any shard makes progress.
    #[must_use]
    pub fn progress(&self) -> u64 {
        self.shutdown.progress()
    }

    /// Whether every shard has disconnected its clients and has no more messages to send.
    #[must_use]
    pub fn are_clients_gone(&self) -> bool {
        self.shutdown.finished() >= self.wakers.len()
    }

    fn signal(&self, command: Command) {
        self.shutdown
            .command
            .fetch_max(command as u8, Ordering::Relaxed);
        for waker in self.wakers.iter() {
            waker.wake();
        }
    }
}

/// An error found when joining the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndError {
    /// This number of shard threads panicked.
    #[error("{0} of the shards ended in a panic")]
    Panicked(NonZeroUsize),
    /// The last writes were not stored. Acknowledged data is still durable.
    #[error("the last writes were not stored: {}", reason(*.0))]
    NotStored(StoreState),
}

const fn reason(state: StoreState) -> &'static str {
    match state {
        StoreState::Failed => "the disk has failed",
        StoreState::Full => "the disk is full",
        StoreState::Healthy => "the disk is healthy",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aborting_shard_halts_the_others() {
        let shutdown = Shutdown::default();
        shutdown.abort();
        assert_eq!(
            (shutdown.command(), shutdown.finished()),
            (Command::Halt, 1)
        );
    }

    #[test]
    fn an_abort_during_shutdown_preserves_the_grace_period() {
        let shutdown = Shutdown::default();
        shutdown
            .command
            .store(Command::Stop as u8, Ordering::Relaxed);
        shutdown.abort();
        assert_eq!(
            (shutdown.command(), shutdown.finished()),
            (Command::Stop, 1)
        );
        assert_eq!(shutdown.without_clients(), 1, "the shard counts as drained");
    }
}
