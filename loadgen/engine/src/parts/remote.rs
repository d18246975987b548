//! The coordinator's handle of one part.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use loadgen_plan::{Plan, RunId};

use super::RemoteFindings;
use super::connection::Connection;
use super::protocol::{Reply, Request, unexpected};
use crate::clock;
use crate::limits::{CLOCK_PROBES, REPLY_TIMEOUT};
use crate::message::{Command, Notice};
use crate::run_error::RunError;

/// A generator on another machine.
#[derive(Debug)]
pub(super) struct RemotePart {
    index: u16,
    connection: Connection,
    /// Remains set if the run fails, because its reader may still use the connection.
    run: Option<ActiveRun>,
}

#[derive(Debug)]
struct ActiveRun {
    /// The offset that the part applies.
    offset: ClockOffset,
    /// Receives the part's packet drops when the reader is done.
    ended: Receiver<u64>,
}

/// What a part must add to its clock to get the coordinator's, by Cristian's algorithm.
#[derive(Clone, Copy, Debug)]
struct ClockOffset {
    offset_ns: i64,
    /// Half the round trip, during which the part read its clock.
    error_ns: u64,
}

impl RemotePart {
    pub(super) const fn new(index: u16, connection: Connection) -> Self {
        Self {
            index,
            connection,
            run: None,
        }
    }

    pub(super) fn start(
        &mut self,
        plan: &Arc<Plan>,
        run: RunId,
        notices: Sender<(u16, Notice)>,
    ) -> Result<(), RunError> {
        self.try_start(plan, run, notices)
            .map_err(|error| self.failed(&error))
    }

    pub(super) fn command(&self, command: &Command) {
        // The reader reports a broken connection, with the part's own reason if it gave one.
        _ = self.connection.send(&Request::Command(command.clone()));
    }

    pub(super) fn finish(&mut self) -> Result<RemoteFindings, RunError> {
        self.try_finish().map_err(|error| self.failed(&error))
    }

    fn try_start(
        &mut self,
        plan: &Arc<Plan>,
        run: RunId,
        notices: Sender<(u16, Notice)>,
    ) -> io::Result<()> {
        if self.run.is_some() {
            return Err(io::Error::other("its previous run did not end"));
        }
        let offset = self.measure_clock()?;
        let (plan, clock_offset_ns) = (Arc::clone(plan), offset.offset_ns);
        self.connection.send(&Request::Start {
            plan,
            run,
            clock_offset_ns,
        })?;
        let (index, reader, (end, ended)) = (self.index, self.connection.try_clone()?, channel());
        let listen = move || match forward_notices(reader, &notices) {
            Ok(drops) => _ = end.send(drops),
            Err(error) => _ = notices.send((0, Notice::Failed(format!("part {index}: {error}")))),
        };
        thread::Builder::new()
            .name(format!("part-{index}"))
            .spawn(listen)?;
        self.run = Some(ActiveRun { offset, ended });
        Ok(())
    }

    fn try_finish(&mut self) -> io::Result<RemoteFindings> {
        let run = self.run.as_ref().expect("a run finishes after it started");
        let (before, drops) = (run.offset, run.ended.recv_timeout(REPLY_TIMEOUT));
        let drops = drops.map_err(|_| io::Error::other("it did not confirm the end of the run"))?;
        self.run = None;
        let clock_error_ns = before.error_until(self.measure_clock()?);
        Ok(RemoteFindings {
            clock_error_ns,
            drops,
        })
    }

    /// Uses the shortest of several round trips.
    fn measure_clock(&mut self) -> io::Result<ClockOffset> {
        self.connection.set_timeout(Some(REPLY_TIMEOUT))?;
        let mut best = self.probe_clock()?;
        for _ in 1..CLOCK_PROBES {
            best = std::cmp::min_by_key(best, self.probe_clock()?, |it| it.error_ns);
        }
        // During a run, the coordinator has its own deadline for each answer.
        self.connection.set_timeout(None)?;
        Ok(best)
    }

    fn probe_clock(&mut self) -> io::Result<ClockOffset> {
        let sent = clock::monotonic_ns();
        self.connection.send(&Request::Clock)?;
        let Reply::Clock(remote) = self.connection.receive()? else {
            return Err(unexpected());
        };
        Ok(ClockOffset::new(sent, remote, clock::monotonic_ns()))
    }

    fn failed(&self, error: &io::Error) -> RunError {
        RunError::Parts(format!("part {}: {error}", self.index))
    }
}

impl Drop for RemotePart {
    fn drop(&mut self) {
        // The part may have exited already.
        _ = self.connection.send(&Request::Exit);
    }
}

impl ClockOffset {
    const fn new(sent: u64, remote: u64, received: u64) -> Self {
        Self {
            offset_ns: sent.midpoint(received).wrapping_sub(remote).cast_signed(),
            error_ns: (received - sent).div_ceil(2),
        }
    }

    /// The error of using this offset until `later` was measured, if the clocks drift steadily.
    fn error_until(self, later: Self) -> u64 {
        let drift = self.offset_ns.abs_diff(later.offset_ns);
        self.error_ns.max(drift + later.error_ns)
    }
}

/// Returns the part's packet drops at the end of the run.
fn forward_notices(mut connection: Connection, notices: &Sender<(u16, Notice)>) -> io::Result<u64> {
    loop {
        match connection.receive()? {
            Reply::Notice(worker, notice) => _ = notices.send((worker, notice)),
            Reply::Ended { drops } => return Ok(drops),
            Reply::Clock(_) => return Err(unexpected()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_error_covers_half_the_round_trip_and_the_drift() {
        let before = ClockOffset::new(1_000, 9_000, 1_200);
        assert_eq!((before.offset_ns, before.error_ns), (-7_900, 100));
        assert_eq!(
            before.error_until(ClockOffset::new(2_090, 10_000, 2_110)),
            100
        );
        assert_eq!(
            before.error_until(ClockOffset::new(2_090, 10_500, 2_110)),
            510
        );
    }
}
