//! Open-loop publishing: messages follow a fixed schedule, and are sent late rather than skipped.

use wire_message::Instant;

use super::ClientPool;
use super::member::Phase;
use crate::Out;
use crate::limits::{BACKLOG_MAX, DUE_PER_TURN_MAX, TURN_BYTES_MAX};

impl ClientPool {
    /// Sends or backlogs the due messages, up to the per-call limits.
    pub(super) fn send_scheduled(&mut self, now: Instant, out: &mut Out) {
        let mut left = DUE_PER_TURN_MAX;
        for at in 0..self.groups.len() {
            while left > 0
                && out.bytes.len() < TURN_BYTES_MAX
                && let Some(pacer) = &mut self.groups[at].pacer
                && let Some(due) = pacer.take_due(now)
            {
                left -= 1;
                if self.groups[at].online == 0 {
                    self.counters.tally.messages.scheduled += 1;
                    self.counters.tally.messages.held += 1;
                    if self.reserve_backlog() {
                        self.groups[at].backlog.push_back(due);
                    }
                } else if let Some(publisher) = self.next_publisher(at) {
                    self.counters.tally.messages.scheduled += 1;
                    self.due(publisher, due, now, out);
                } else {
                    // Every publisher has reached its message limit.
                    self.groups[at].pacer = None;
                }
            }
        }
    }

    /// Counts due messages that were never processed because the generator cannot sustain the rate.
    pub(super) fn count_overdue(&mut self, group: usize, now: Instant) {
        if let Some(pacer) = &self.groups[group].pacer {
            let overdue = pacer.overdue(now);
            // They belong to the stage in which the first was due, which may have ended.
            let tally = self.counters.tally_of(pacer.next());
            tally.messages.scheduled += overdue;
        }
    }

    /// The next ready publisher in round-robin order; `None` if all have reached their limit.
    fn next_publisher(&mut self, group: usize) -> Option<usize> {
        let state = &mut self.groups[group];
        let limit = state.settings.as_ref()?.limit;
        for _ in 0..state.share {
            let place = state.turn;
            state.turn = if place + 1 == state.share {
                0
            } else {
                place + 1
            };
            let at = (state.publishers + place) as usize;
            let publisher = &self.publishers[at];
            let backlog_len = u32::try_from(publisher.backlog.len()).unwrap_or(u32::MAX);
            let ready = self.members[publisher.member as usize].phase == Phase::Ready;
            if ready && publisher.sequence.saturating_add(backlog_len) < limit {
                return Some(at);
            }
        }
        None
    }

    fn due(&mut self, at: usize, due: Instant, now: Instant, out: &mut Out) {
        if self.publishers[at].backlog.is_empty() && self.can_send(at) {
            let lag = now.as_nanos().saturating_sub(due.as_nanos());
            self.counters.tally.lag.saturating_record(lag);
            self.send(at, 1, due, now, out);
            let local = self.publishers[at].member;
            self.assign(local, now, out);
        } else {
            self.push_backlog(at, due);
        }
    }

    fn reserve_backlog(&mut self) -> bool {
        let room = self.counters.backlog < BACKLOG_MAX as u64;
        self.counters.backlog += u64::from(room);
        room
    }

    fn push_backlog(&mut self, at: usize, due: Instant) {
        self.counters.tally.messages.held += 1;
        if self.reserve_backlog() {
            self.publishers[at].backlog.push_back(due);
        }
    }

    /// Moves the backlog that built up while the whole group was offline to this publisher.
    pub(super) fn adopt_backlog(&mut self, publisher: u32) {
        let publisher = &mut self.publishers[publisher as usize];
        let group = &mut self.groups[usize::from(publisher.group)];
        if !group.backlog.is_empty() {
            publisher.backlog.append(&mut group.backlog);
        }
    }
}
