//! Graceful shutdown: wills are published first, then all clients are disconnected, both over several turns.
//!
//! Meanwhile no more requests are read from connected clients, and accepted ones are acknowledged.
//! Publishers resend the rest after the restart, or to another node.

mod steps;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::{Frame, PacketType, frame};

use crate::key::ConnectionKey;

pub(crate) use self::steps::{AfterStep, StopStep, Workload};

/// How long a shard without connections waits for work that makes no progress.
const STALL_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The phases of a shutdown, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// It has not begun.
    Running,
    /// Publishing wills, from this session index on.
    Publishing(u32),
    /// Waiting until they are routed and durable.
    Routing,
    /// Waiting until the other shards have got as far.
    Held,
    /// Waiting until their wills are delivered here.
    Delivering,
    /// Disconnecting clients, from this connection index on.
    Disconnecting(u32),
    /// Waiting for the clients that are behind, at most until this time.
    Draining(Instant),
    /// Waiting for the writes and messages that the disconnects have caused.
    Confirming,
    Over,
}

/// The state of a shard's shutdown.
#[derive(Debug)]
pub(crate) struct Stopping {
    phase: Phase,
    /// The phase that follows the step that the engine is performing, if that ends this one.
    next: Option<Phase>,
    /// Whether the driver has yet to allow disconnects.
    is_held: bool,
    /// Whether the next step is due in the next turn, without a timer.
    wants_turn: bool,
    /// Clients whose queues would be lost with the process, each at most once.
    behind: VecDeque<ConnectionKey>,
    stall_timeout: Duration,
    began_at: Instant,
    progress: u64,
    progressed_at: Instant,
    /// The lowest backlog since the phase last changed. Only a new low is progress, so other traffic cannot prolong a shutdown forever.
    lowest_backlog: u64,
    /// Whether a wait has timed out, and the backlog has not shrunk since.
    is_stalled: bool,
}

impl Stopping {
    pub(crate) const fn new() -> Self {
        Self {
            phase: Phase::Running,
            next: None,
            is_held: false,
            wants_turn: false,
            behind: VecDeque::new(),
            stall_timeout: STALL_TIMEOUT_MIN,
            began_at: Instant::ZERO,
            progress: 0,
            progressed_at: Instant::ZERO,
            lowest_backlog: 0,
            is_stalled: false,
        }
    }

    pub(crate) const fn has_begun(&self) -> bool {
        !matches!(self.phase, Phase::Running)
    }

    /// Keeps clients connected until [`Self::release`], and limits the wait for work that makes no progress.
    pub(crate) const fn hold(&mut self, stall_timeout_max: Duration) {
        (self.is_held, self.stall_timeout) = (true, stall_timeout_max);
    }

    pub(crate) const fn release(&mut self) {
        self.is_held = false;
    }

    pub(crate) fn has_published_wills(&self) -> bool {
        self.phase >= Phase::Held
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Whether the shutdown has begun to disconnect clients.
    pub(crate) fn disconnects(&self) -> bool {
        self.phase >= Phase::Disconnecting(0)
    }

    /// Whether a step is due in this turn.
    pub(crate) const fn take_turn(&mut self) -> bool {
        core::mem::replace(&mut self.wants_turn, false)
    }

    /// The part of a connected client's input that may be read.
    ///
    /// A shutdown could cut off the acknowledgement of a request, and the client would send a duplicate. It reads only what keeps
    /// deliveries going, and DISCONNECT, which withdraws a will.
    pub(crate) fn readable<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        use PacketType::{Disconnect, Pingreq, Puback, Pubcomp, Pubrec};
        let mut end = 0;
        while self.has_begun()
            && let Some(first) = bytes.get(end)
        {
            if !matches!(
                PacketType::of(*first),
                Some(Disconnect | Pingreq | Puback | Pubcomp | Pubrec)
            ) {
                return &bytes[..end];
            }
            let Ok(Frame::Whole { size }) = frame(&bytes[end..], u32::MAX) else {
                break;
            };
            end += size as usize;
        }
        bytes
    }

    /// Begins the shutdown. Each connection adds a millisecond to the stall timeout, up to the driver's limit: a large shutdown has longer pauses.
    pub(crate) fn begin(&mut self, connections: usize, load: &Workload, now: Instant) {
        assert!(!self.has_begun(), "a shard stops once");
        let wanted = STALL_TIMEOUT_MIN + Duration::from_millis(connections as u64);
        self.stall_timeout = self.stall_timeout.min(wanted);
        self.began_at = now;
        self.enter(Phase::Publishing(0), load, now);
    }

    pub(crate) const fn progress(&self) -> u64 {
        self.progress
    }

    fn enter(&mut self, phase: Phase, load: &Workload, now: Instant) {
        self.phase = phase;
        self.record_progress(self.backlog(load), now);
    }

    /// A measure of the work that the current phase waits for.
    const fn backlog(&self, load: &Workload) -> u64 {
        if matches!(self.phase, Phase::Draining(_)) {
            return load.queued;
        }
        // Routing a publish must lower the sum, although it can leave a batch and a deferred write.
        3 * load.publishes as u64 + load.copies_and_writes
    }

    const fn record_progress(&mut self, backlog: u64, now: Instant) {
        self.progress += 1;
        (self.lowest_backlog, self.progressed_at) = (backlog, now);
    }

    /// Records progress if the backlog has reached a new low.
    pub(crate) fn observe(&mut self, load: &Workload, now: Instant) {
        let backlog = self.backlog(load);
        if backlog < self.lowest_backlog {
            self.is_stalled = false;
            self.record_progress(backlog, now);
        }
    }

    fn time_without_progress(&self, now: Instant) -> Duration {
        now.since(self.progressed_at)
    }

    /// Whether to go on waiting for the backlog. Later phases do not wait for one that has stalled.
    fn keeps_waiting(&mut self, now: Instant) -> bool {
        self.is_stalled |= self.time_without_progress(now) >= self.stall_timeout;
        !self.is_stalled
    }

    /// Clients set their own pace, so they get only as long again as the shutdown has taken, plus the stall timeout.
    fn drain_deadline(&self, now: Instant) -> Instant {
        now + now.since(self.began_at) + self.stall_timeout
    }
}
