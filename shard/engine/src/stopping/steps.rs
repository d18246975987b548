//! The steps of each phase of a shutdown.

use core::time::Duration;

use wire_message::Instant;

use super::{Phase, Stopping};
use crate::clients::{Connection, Connections, Session, Sessions};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{DRAINED_PER_TURN_MAX, STOP_BACKLOG_MAX, STOP_SESSIONS_PER_TURN_MAX};

/// The time without progress after which a cluster's last commits are no longer awaited.
const CONFIRMING_MAX: Duration = Duration::from_secs(2);

/// The interval at which a shutdown checks what it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The shard's unfinished work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// The broker's own publishes.
    pub(crate) publishes: usize,
    /// The undelivered copies of broadcasts, and the writes that are not durable.
    pub(crate) copies_and_writes: u64,
    /// The messages in all queues.
    pub(crate) queued: u64,
    /// Whether every message has been routed, and is durable.
    pub(crate) is_durable: bool,
    /// Whether every message has been delivered here, and the store has been given all writes.
    pub(crate) is_submitted: bool,
    /// Whether the leaders of partitions have confirmed all that was sent to them.
    pub(crate) is_confirmed: bool,
}

/// What the engine must do before it calls [`Stopping::end_step`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StopStep {
    Nothing,
    /// These sessions have wills.
    PublishWills(Vec<SessionKey>),
    /// Disconnect clients. While `can_wait`, offer each to [`Stopping::spare`] first.
    Disconnect {
        keys: Vec<ConnectionKey>,
        can_wait: bool,
    },
}

/// When the next step is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterStep {
    Now,
    /// When [`Stopping::take_turn`] says so.
    NextTurn,
    At(Instant),
    /// The shard has stopped.
    Never,
}

impl Stopping {
    /// Begins the next step.
    pub(crate) fn step(
        &mut self,
        load: &Workload,
        sessions: &Sessions,
        connections: &Connections,
        now: Instant,
    ) -> StopStep {
        assert!(self.next.is_none(), "the previous step has ended");
        if self.has_work_to_await(load) && self.keeps_waiting(now) {
            return StopStep::Nothing;
        }
        self.next = match self.phase {
            Phase::Running | Phase::Over => None,
            Phase::Publishing(index) => return self.wills_from(index, sessions),
            Phase::Routing => Some(Phase::Held),
            Phase::Held => (!self.is_held).then_some(Phase::Delivering),
            Phase::Delivering => Some(Phase::Disconnecting(0)),
            Phase::Disconnecting(index) => return self.connections_from(index, connections, now),
            Phase::Draining(deadline) => return self.drain(deadline, now),
            Phase::Confirming => {
                let is_late = self.time_without_progress(now) >= CONFIRMING_MAX;
                (load.is_confirmed || is_late).then_some(Phase::Over)
            }
        };
        StopStep::Nothing
    }

    /// Keeps a client for a later step, and returns true, if it has a queue that would be lost with the process.
    pub(crate) fn spare(
        &mut self,
        key: ConnectionKey,
        connection: &Connection,
        session: &Session,
    ) -> bool {
        let is_behind = !session.is_stored() && (connection.congested || !session.is_drained());
        self.behind.extend(is_behind.then_some(key));
        is_behind
    }

    /// Whether the current step has disconnected the last client. The engine then publishes their events, before it ends the step.
    pub(crate) fn has_drained(&self) -> bool {
        matches!(self.phase, Phase::Draining(_)) && self.behind.is_empty()
    }

    /// Ends a step, given the work that is left after it.
    pub(crate) fn end_step(&mut self, load: &Workload, now: Instant) -> AfterStep {
        if self.has_drained() {
            (self.next, self.wants_turn) = (Some(Phase::Confirming), false);
        }
        let Some(next) = self.next.take() else {
            return AfterStep::At(now + POLL_INTERVAL);
        };
        self.enter(next, load, now);
        if next == Phase::Over {
            AfterStep::Never
        } else if self.wants_turn {
            AfterStep::NextTurn
        } else if next == Phase::Routing {
            // What other shards and nodes have sent needs a moment to arrive.
            AfterStep::At(now + POLL_INTERVAL)
        } else {
            AfterStep::Now
        }
    }

    const fn has_work_to_await(&self, load: &Workload) -> bool {
        match self.phase {
            Phase::Publishing(_) | Phase::Disconnecting(_) => load.publishes >= STOP_BACKLOG_MAX,
            Phase::Routing | Phase::Delivering => !load.is_durable,
            Phase::Confirming => !load.is_submitted,
            Phase::Running | Phase::Held | Phase::Draining(_) | Phase::Over => false,
        }
    }

    fn wills_from(&mut self, mut index: u32, sessions: &Sessions) -> StopStep {
        let mut keys = Vec::new();
        for _ in 0..STOP_SESSIONS_PER_TURN_MAX {
            let Some(key) = sessions.key_from(index) else {
                self.next = Some(Phase::Routing);
                return StopStep::PublishWills(keys);
            };
            index = key.index() + 1;
            keys.extend(sessions.get(key).and_then(Session::will).map(|_| key));
            if keys.len() == DRAINED_PER_TURN_MAX {
                break;
            }
        }
        (self.next, self.wants_turn) = (Some(Phase::Publishing(index)), true);
        StopStep::PublishWills(keys)
    }

    fn connections_from(
        &mut self,
        mut index: u32,
        connections: &Connections,
        now: Instant,
    ) -> StopStep {
        let mut keys = Vec::new();
        while keys.len() < DRAINED_PER_TURN_MAX {
            let Some(key) = connections.key_from(index) else {
                self.next = Some(Phase::Draining(self.drain_deadline(now)));
                return StopStep::Disconnect {
                    keys,
                    can_wait: true,
                };
            };
            index = key.index() + 1;
            keys.push(key);
        }
        (self.next, self.wants_turn) = (Some(Phase::Disconnecting(index)), true);
        StopStep::Disconnect {
            keys,
            can_wait: true,
        }
    }

    /// The next clients that were behind, which are spared until their time is over.
    fn drain(&mut self, deadline: Instant, now: Instant) -> StopStep {
        let can_wait = now < deadline && self.time_without_progress(now) < self.stall_timeout;
        (self.next, self.wants_turn) = ((!can_wait).then_some(Phase::Draining(now)), !can_wait);
        let count = self.behind.len().min(DRAINED_PER_TURN_MAX);
        let keys = self.behind.drain(..count).collect();
        StopStep::Disconnect { keys, can_wait }
    }
}
