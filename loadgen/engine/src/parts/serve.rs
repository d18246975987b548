//! A generator other than part 0, which executes the runs of the coordinator.

use std::io::{self, ErrorKind};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use loadgen_plan::{Audience, Plan};

use super::connection::Connection;
use super::protocol::{Hello, Reply, Request, unexpected, with_local_settings};
use super::{Part, retry};
use crate::execution::Execution;
use crate::limits::HELLO_TIMEOUT;
use crate::message::{Command, Notice, Setup};
use crate::packet_drops::packet_drops;
use crate::run_error::RunError;
use crate::worker_set::Hosting;
use crate::{capacity, clock};

/// Joins the coordinator, and drives this part of each run with the addresses and logins of `own`.
///
/// # Errors
///
/// [`RunError`] if the coordinator is unreachable, refuses the part or vanishes, or if the workers
/// cannot start.
pub fn serve_coordinator(part: &Part, own: &Plan, execution: &Execution) -> Result<(), RunError> {
    let failed = |error| failed(part, &error);
    let deadline = clock::now() + part.join_timeout;
    let mut connection = retry(deadline, || connect(&part.coordinator)).map_err(failed)?;
    connection
        .send(&Hello::new(part, own, execution))
        .map_err(failed)?;
    loop {
        match connection.receive().map_err(failed)? {
            Request::Abort(reason) => return Err(RunError::Parts(reason)),
            Request::Clock => connection
                .send(&Reply::Clock(clock::monotonic_ns()))
                .map_err(failed)?,
            Request::Command(_) => return Err(failed(unexpected())),
            Request::Exit => return Ok(()),
            Request::Start {
                plan,
                run,
                clock_offset_ns,
            } => {
                clock::set_offset(clock_offset_ns);
                let plan = with_local_settings(Arc::unwrap_or_clone(plan), own);
                let setup = Setup {
                    clock_offset_ns,
                    ..Setup::new(plan, run, execution, part.index, part.count)?
                };
                serve_run(part, &setup, execution.processes, &mut connection)?;
            }
        }
    }
}

fn connect(coordinator: &str) -> io::Result<Connection> {
    let mut stream = Err(ErrorKind::NotFound.into());
    for address in coordinator.to_socket_addrs()? {
        stream = stream.or_else(|_: io::Error| TcpStream::connect_timeout(&address, HELLO_TIMEOUT));
    }
    Connection::new(stream?)
}

fn serve_run(
    part: &Part,
    setup: &Setup,
    processes: u16,
    connection: &mut Connection,
) -> Result<(), RunError> {
    let failed = |error| failed(part, &error);
    let (drops, (sender, notices)) = (packet_drops(), channel());
    let (index, writer) = (part.index, connection.try_clone().map_err(failed)?);
    let mut hosting = start_workers(part, setup, processes, &sender).inspect_err(|error| {
        let notice = Notice::Failed(format!("part {index}: {error}"));
        _ = writer.send(&Reply::Notice(setup.first, notice));
    })?;
    drop(sender);
    let builder = thread::Builder::new().name("notices".to_owned());
    let forwarder = builder
        .spawn(move || forward_notices(index, notices, &writer))
        .map_err(failed)?;
    let ended = loop {
        match connection.receive() {
            Ok(Request::Command(Command::End)) => break Ok(()),
            Ok(Request::Command(command)) => hosting.broadcast(&command)?,
            Ok(_) => break Err(io::Error::other("the run failed; see the output of part 0")),
            Err(error) => break Err(error),
        }
    };
    hosting.end();
    ended.map_err(failed)?;
    // A panic has already been printed.
    _ = forwarder.join();
    let drops = packet_drops().saturating_sub(drops);
    connection.send(&Reply::Ended { drops }).map_err(failed)
}

fn start_workers(
    part: &Part,
    setup: &Setup,
    processes: u16,
    notices: &Sender<(u16, Notice)>,
) -> Result<Hosting, RunError> {
    capacity::check(&setup.plan, processes, part.count)?;
    let audience = Arc::new(Audience::new(&setup.plan, setup.run)?);
    Hosting::start(setup, &audience, processes, notices)
}

fn forward_notices(index: u16, notices: Receiver<(u16, Notice)>, connection: &Connection) {
    for (worker, mut notice) in notices {
        if let Notice::Failed(reason) = &mut notice {
            *reason = format!("part {index}: {reason}");
        } else if let Notice::WorkerTotals(totals) = &mut notice {
            // Each part has its own addresses and certificates, so the fault may be local.
            for (error, _) in &mut totals.errors {
                *error = format!("part {index}: {error}");
            }
        }
        // The main thread notices a broken connection when it reads.
        _ = connection.send(&Reply::Notice(worker, notice));
    }
}

fn failed(part: &Part, error: &io::Error) -> RunError {
    RunError::Parts(format!("the coordinator at {}: {error}", part.coordinator))
}
