//! Starts, controls and stops the workers of a run.

mod children;
mod threads;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};

use loadgen_plan::Audience;
use wire_message::Instant;

use crate::clock;
use crate::limits::{START_MAX, TIMEOUT_PER_CLIENT};
use crate::message::{Command, Notice, Setup};
use crate::parts::{RemoteFindings, RemoteParts};
use crate::run_error::RunError;

use children::Children;
pub(crate) use threads::Threads;

/// The workers of a run, in this process, in children of it, or on other machines.
pub(crate) struct WorkerSet<'a> {
    parts: &'a mut RemoteParts,
    hosting: Hosting,
    notices: Receiver<(u16, Notice)>,
    workers: u16,
}

/// The workers of this machine.
pub(crate) enum Hosting {
    Children(Children),
    Threads(Threads),
}

impl<'a> WorkerSet<'a> {
    /// Starts `processes` with the threads of `setup` each, here and in the other `parts`, and
    /// waits until all are ready.
    pub(crate) fn start(
        setup: &Setup,
        audience: &Arc<Audience>,
        processes: u16,
        parts: &'a mut RemoteParts,
    ) -> Result<Self, RunError> {
        let (sender, notices) = channel();
        parts.start(setup, &sender)?;
        let hosting = Hosting::start(setup, audience, processes, &sender)?;
        let mut worker_set = Self {
            parts,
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
        self.parts.broadcast(command);
        self.hosting.broadcast(command)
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
    pub(crate) fn end(self) -> Result<RemoteFindings, RunError> {
        self.parts.broadcast(&Command::End);
        self.hosting.end();
        self.parts.finish()
    }

    /// Ends the workers of this machine after a failure. The other parts exit with this process.
    pub(crate) fn abort(self) {
        self.hosting.end();
    }
}

impl Hosting {
    pub(crate) fn start(
        setup: &Setup,
        audience: &Arc<Audience>,
        processes: u16,
        notices: &Sender<(u16, Notice)>,
    ) -> Result<Self, RunError> {
        if processes > 1 {
            Children::start(setup, processes, notices).map(Self::Children)
        } else {
            Threads::start(setup, audience, notices).map(Self::Threads)
        }
    }

    pub(crate) fn broadcast(&mut self, command: &Command) -> Result<(), RunError> {
        match self {
            Self::Children(children) => children.broadcast(command),
            Self::Threads(threads) => {
                threads.broadcast(command);
                Ok(())
            }
        }
    }

    /// Ends the workers and waits for them.
    pub(crate) fn end(mut self) {
        // Sending fails only if a worker has already exited.
        _ = self.broadcast(&Command::End);
        match self {
            Self::Children(children) => children.join(),
            Self::Threads(threads) => threads.join(),
        }
    }
}
