//! Runs that span several machines, as seen by the coordinator.
//!
//! Each machine drives a *part*: an equal, contiguous range of the workers. Part 0 has the
//! coordinator, and the others relay its commands and their workers' notices over TCP. Stages,
//! verification and the sum of the histograms therefore work as they do between processes.

mod connection;
mod protocol;
mod remote;
mod serve;

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

use loadgen_plan::Plan;
use wire_message::Instant;

use crate::clock;
use crate::execution::Execution;
use crate::limits::{HELLO_BYTES_MAX, HELLO_TIMEOUT, JOIN_POLL};
use crate::message::{Command, Notice, Setup};
use crate::run_error::RunError;
use connection::Connection;
use protocol::{Hello, Request};
use remote::RemotePart;

pub use serve::serve_coordinator;

/// The place of this generator among those that share a scenario.
#[derive(Clone, Debug)]
pub struct Part {
    /// Its number, below `count`.
    pub index: u16,
    /// The number of generators.
    pub count: u16,
    /// The host and port at which part 0 listens.
    pub coordinator: String,
    /// How long the generators wait for each other.
    pub join_timeout: Duration,
}

/// The generators on other machines, which exit when this is dropped. By default there are none.
#[derive(Debug, Default)]
pub struct RemoteParts(Vec<RemotePart>);

/// What the other machines add to the report of a run.
#[derive(Debug)]
pub(crate) struct RemoteFindings {
    /// The most by which the clocks of two parts may have differed.
    pub(crate) clock_error_ns: u64,
    /// Packets dropped from their input backlogs.
    pub(crate) drops: u64,
}

impl RemoteParts {
    /// Listens until all other parts have joined.
    ///
    /// # Errors
    ///
    /// [`RunError::Parts`] if one is missing, appears twice, or was started with other options.
    pub fn accept(part: &Part, plan: &Plan, execution: &Execution) -> Result<Self, RunError> {
        let mut joined = BTreeMap::new();
        let own = Hello::new(part, plan, execution);
        if let Err(error) = gather(part, &own, &mut joined) {
            for connection in joined.values() {
                // The part may be gone, and the error is reported here too.
                _ = connection.send(&Request::Abort(error.to_string()));
            }
            let address = &part.coordinator;
            return Err(RunError::Parts(format!(
                "wait for the parts at {address}: {error}"
            )));
        }
        let parts = joined
            .into_iter()
            .map(|(index, it)| RemotePart::new(index, it));
        Ok(Self(parts.collect()))
    }

    pub(crate) fn count(&self) -> u16 {
        u16::try_from(self.0.len()).expect("parts have distinct 16-bit indices")
    }

    /// Starts the workers of each part, which then report to `notices`.
    pub(crate) fn start(
        &mut self,
        setup: &Setup,
        notices: &Sender<(u16, Notice)>,
    ) -> Result<(), RunError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let plan = Arc::new(protocol::without_local_settings(&setup.plan));
        self.0
            .iter_mut()
            .try_for_each(|it| it.start(&plan, setup.run, notices.clone()))
    }

    pub(crate) fn broadcast(&self, command: &Command) {
        for part in &self.0 {
            part.command(command);
        }
    }

    /// Waits for the end of the run on each part, after [`Command::End`].
    pub(crate) fn finish(&mut self) -> Result<RemoteFindings, RunError> {
        let ends = self.0.iter_mut().map(RemotePart::finish);
        let mut ends = ends.collect::<Result<Vec<_>, _>>()?;
        ends.sort_by_key(|it| it.clock_error_ns);
        Ok(RemoteFindings {
            // The clocks of a publisher and its subscriber can err in opposite directions.
            clock_error_ns: ends.iter().rev().take(2).map(|it| it.clock_error_ns).sum(),
            drops: ends.iter().map(|it| it.drops).sum(),
        })
    }
}

fn gather(part: &Part, own: &Hello, joined: &mut BTreeMap<u16, Connection>) -> io::Result<()> {
    let deadline = clock::now() + part.join_timeout;
    let listener = retry(deadline, || TcpListener::bind(&part.coordinator))?;
    listener.set_nonblocking(true)?;
    while let Some(missing) = (1..part.count).find(|it| !joined.contains_key(it)) {
        if clock::now() >= deadline {
            let timeout = part.join_timeout;
            return Err(io::Error::other(format!(
                "part {missing} did not join within {timeout:?}"
            )));
        }
        let mut connection = match listener.accept() {
            Ok((stream, _)) => Connection::new(stream)?,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                thread::sleep(JOIN_POLL);
                continue;
            }
            Err(error) => return Err(error),
        };
        connection.set_timeout(Some(HELLO_TIMEOUT))?;
        // A health check or a misdirected client must not end the wait.
        let Ok(hello) = connection.receive_at_most::<Hello>(HELLO_BYTES_MAX) else {
            continue;
        };
        let index = hello.index;
        let is_free = (1..part.count).contains(&index) && !joined.contains_key(&index);
        let taken = (!is_free).then(|| format!("part {index} was started twice"));
        if let Some(reason) = hello.difference(own).or(taken) {
            _ = connection.send(&Request::Abort(reason.clone()));
            return Err(io::Error::other(reason));
        }
        joined.insert(index, connection);
    }
    Ok(())
}

/// Repeats `attempt` until `deadline`, because parts start in any order, and the name of a new
/// machine may not resolve at once. Errors that waiting does not cure are returned immediately.
fn retry<T>(deadline: Instant, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    const PERMANENT: [ErrorKind; 4] = [
        ErrorKind::AddrInUse,
        ErrorKind::AddrNotAvailable,
        ErrorKind::InvalidInput,
        ErrorKind::PermissionDenied,
    ];
    loop {
        match attempt() {
            Err(error) if clock::now() < deadline && !PERMANENT.contains(&error.kind()) => {
                thread::sleep(JOIN_POLL);
            }
            result => return result,
        }
    }
}
