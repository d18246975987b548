//! How the process tells its shards to end.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use shard_uring::Waker;
use store_model::StoreState;

/// What the shards are to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Command {
    Run,
    /// Take leave of the clients, then end.
    Stop,
    /// End at once.
    Halt,
}

/// What all shards of a process know about its end.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    command: AtomicU8,
    /// Shards that have nothing left to say to the others.
    finished: AtomicUsize,
    /// Those among them whose clients have all gone.
    without_clients: AtomicUsize,
}

impl Ending {
    pub(crate) fn command(&self) -> Command {
        match self.command.load(Ordering::Relaxed) {
            0 => Command::Run,
            1 => Command::Stop,
            _ => Command::Halt,
        }
    }

    pub(crate) fn finish(&self) {
        self.finished.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn clients_gone(&self) {
        self.without_clients.fetch_add(1, Ordering::AcqRel);
    }

    /// A shard ends although nobody told it to. The others do not go on without it: they would serve clients and
    /// lose what its part of them should get.
    pub(crate) fn break_off(&self) {
        let (run, halt) = (Command::Run as u8, Command::Halt as u8);
        // Fails if they are told to end already. Whoever sleeps sees it at his next heartbeat.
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

/// Ends the shards of a process, from any thread.
#[derive(Clone, Debug)]
pub struct StopSignal {
    pub(crate) ending: Arc<Ending>,
    pub(crate) wakers: Arc<[Waker]>,
}

impl StopSignal {
    /// Lets the shards take leave of their clients and end within their grace.
    pub fn stop(&self) {
        self.tell(Command::Stop);
    }

    /// Ends the shards at once, whatever is under way.
    pub fn halt(&self) {
        self.tell(Command::Halt);
    }

    /// Whether every shard has told its clients to go, and has nothing more to say.
    #[must_use]
    pub fn are_clients_gone(&self) -> bool {
        self.ending.finished() >= self.wakers.len()
    }

    fn tell(&self, command: Command) {
        self.ending
            .command
            .fetch_max(command as u8, Ordering::Relaxed);
        for waker in self.wakers.iter() {
            waker.wake();
        }
    }
}

/// What went wrong with shards that have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndError {
    /// So many threads panicked.
    #[error("{0} of the shards ended in a panic")]
    Panicked(NonZeroUsize),
    /// The store did not take everything. What was acknowledged is on the disk all the same.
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
    fn a_shard_that_breaks_off_takes_the_others_along() {
        let ending = Ending::default();
        ending.break_off();
        assert_eq!((ending.command(), ending.finished()), (Command::Halt, 1));
    }

    #[test]
    fn a_shard_that_breaks_off_during_the_end_leaves_the_others_their_time() {
        let ending = Ending::default();
        ending.command.store(Command::Stop as u8, Ordering::Relaxed);
        ending.break_off();
        assert_eq!((ending.command(), ending.finished()), (Command::Stop, 1));
        assert_eq!(ending.without_clients(), 1, "nobody waits for its clients");
    }
}
