//! The phase of a shutdown, and whether it still makes progress.

use core::time::Duration;
use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::{Frame, PacketType, frame};

use crate::key::ConnectionKey;

/// How long a shard without connections waits for work that makes no progress.
const STALL_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The phases of a shutdown, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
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
    pub(super) phase: Phase,
    /// Whether the driver has yet to allow disconnects.
    pub(super) is_held: bool,
    /// Whether the next step is due in the next turn, without a timer.
    pub(super) wants_turn: bool,
    /// Clients whose queues would be lost with the process, each at most once.
    pub(super) behind: VecDeque<ConnectionKey>,
    pub(super) stall_timeout: Duration,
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

    #[inline]
    pub(crate) const fn has_begun(&self) -> bool {
        !matches!(self.phase, Phase::Running)
    }

    /// Whether the shutdown has begun to disconnect clients.
    #[inline]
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

    /// Each connection adds a millisecond to the stall timeout, up to the driver's limit: a large shutdown has longer pauses.
    pub(super) fn begin(&mut self, connections: usize, now: Instant) {
        let wanted = STALL_TIMEOUT_MIN + Duration::from_millis(connections as u64);
        self.stall_timeout = self.stall_timeout.min(wanted);
        self.began_at = now;
    }

    pub(super) const fn progress(&self) -> u64 {
        self.progress
    }

    pub(super) const fn record_progress(&mut self, backlog: u64, now: Instant) {
        self.progress += 1;
        (self.lowest_backlog, self.progressed_at) = (backlog, now);
    }

    pub(super) const fn observe(&mut self, backlog: u64, now: Instant) {
        if backlog < self.lowest_backlog {
            self.is_stalled = false;
            self.record_progress(backlog, now);
        }
    }

    pub(super) fn time_without_progress(&self, now: Instant) -> Duration {
        now.since(self.progressed_at)
    }

    /// Whether to go on waiting for the backlog. Later phases do not wait for one that has stalled.
    pub(super) fn keeps_waiting(&mut self, now: Instant) -> bool {
        self.is_stalled |= self.time_without_progress(now) >= self.stall_timeout;
        !self.is_stalled
    }

    /// Clients set their own pace, so they get only as long again as the shutdown has taken, plus the stall timeout.
    pub(super) fn drain_deadline(&self, now: Instant) -> Instant {
        now + now.since(self.began_at) + self.stall_timeout
    }
}
