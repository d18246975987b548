//! Starts, controls and stops the workers of a run.

mod children;
mod threads;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};

use loadgen_plan::Audience;
use wire_message::Instant;

use crate::clock;
use crate::limits::{START_MAX, TIMEOUT_PER_CLIENT};
use crate::message::{Command, Notice, Setup};
use crate::run_error::RunError;

use children::Children;
pub(crate) use threads::Threads;

/// The workers of a run, in this process or in children of it.
pub(crate) struct WorkerSet {
    hosting: Hosting,
    notices: Receiver<(u16, Notice)>,
    workers: u16,
}

enum Hosting {
    Children(Children),
    Threads(Threads),
}

impl WorkerSet {
    /// Starts `processes` with the threads of `setup` each, and waits until all are ready.
    pub(crate) fn start(
        setup: &Setup,
        audience: &Arc<Audience>,
        processes: u16,
    ) -> Result<Self, RunError> {
        let (sender, notices) = channel();
        let hosting = if processes > 1 {
            Hosting::Children(Children::start(setup, processes, &sender)?)
        } else {
            Hosting::Threads(Threads::start(setup, audience, &sender)?)
        };
        let mut worker_set = Self {
            hosting,
            notices,
            workers: setup.workers,
        };
        let deadline = clock::now() + START_MAX + TIMEOUT_PER_CLIENT * setup.plan.clients();
        for _ in 0..worker_set.workers {
            match worker_set.next_notice(deadline)? {
                Some((_, Notice::Ready)) => {}
                other => {
                    let what = format!("expected a ready worker, got {other:?}");
                    return Err(RunError::Worker(what));
                }
            }
        }
        Ok(worker_set)
    }

    /// Number of all workers.
    pub(crate) fn workers(&self) -> u16 {
        self.workers
    }

    /// Sends `command` to every worker.
    pub(crate) fn broadcast(&mut self, command: &Command) -> Result<(), RunError> {
        match &mut self.hosting {
            Hosting::Children(children) => children.broadcast(command),
            Hosting::Threads(threads) => {
                threads.broadcast(command);
                Ok(())
            }
        }
    }

    /// Waits for the next notice; `None` if `deadline` passes first.
    ///
    /// # Errors
    ///
    /// If a worker has failed, which ends the run.
    pub(crate) fn next_notice(
        &mut self,
        deadline: Instant,
    ) -> Result<Option<(u16, Notice)>, RunError> {
        let rest = deadline.since(clock::now());
        let notice = match self.notices.recv_timeout(rest) {
            Ok(notice) => notice,
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Err(RecvTimeoutError::Disconnected) => {
                return Err(RunError::Worker("all workers are gone".to_owned()));
            }
        };
        match notice {
            (_, Notice::Failed(reason)) if matches!(self.hosting, Hosting::Children(_)) => {
                Err(RunError::Process(reason))
            }
            (_, Notice::Failed(reason)) => Err(RunError::Worker(reason)),
            notice => Ok(Some(notice)),
        }
    }

    /// Ends all workers and waits for them.
    pub(crate) fn end(mut self) {
        // Sending fails only if a worker has already exited.
        _ = self.broadcast(&Command::End);
        match self.hosting {
            Hosting::Children(children) => children.join(),
            Hosting::Threads(threads) => threads.join(),
        }
    }
}
