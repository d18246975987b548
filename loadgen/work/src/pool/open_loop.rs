//! Open-loop publishing: messages follow a fixed schedule, and are sent late rather than skipped.

use core::iter::repeat_n;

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
                let burst = self.groups[at].burst;
                left = left.saturating_sub(burst);
                if self.groups[at].online == 0 {
                    self.counters.tally.messages.scheduled += u64::from(burst);
                    let held = self.reserve_backlog(burst);
                    self.groups[at].backlog.extend(repeat_n(due, held));
                } else if let Some((publisher, remaining)) = self.next_publisher(at) {
                    self.send_burst(publisher, burst.min(remaining), due, now, out);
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
            let overdue = pacer.overdue(now) * u64::from(self.groups[group].burst);
            // They belong to the stage in which the first was due, which may have ended.
            let tally = self.counters.tally_of(pacer.next());
            tally.messages.scheduled += overdue;
        }
    }

    /// The next ready publisher in round-robin order, and the messages left until its limit.
    fn next_publisher(&mut self, group: usize) -> Option<(usize, u32)> {
        let state = &mut self.groups[group];
        let limit = state.settings.as_ref()?.limit;
        for _ in 0..state.share {
            let offset = state.publish_cursor;
            state.publish_cursor = if offset + 1 == state.share {
                0
            } else {
                offset + 1
            };
            let at = (state.publishers + offset) as usize;
            let publisher = &self.publishers[at];
            let backlog_len = u32::try_from(publisher.backlog.len()).unwrap_or(u32::MAX);
            let ready = self.members[publisher.member as usize].phase == Phase::Ready;
            let remaining = limit.saturating_sub(publisher.sequence.saturating_add(backlog_len));
            if ready && remaining > 0 {
                return Some((at, remaining));
            }
        }
        None
    }

    /// Sends `count` messages in one write, and backlogs those that flow control blocks.
    fn send_burst(&mut self, at: usize, count: u32, due: Instant, now: Instant, out: &mut Out) {
        self.counters.tally.messages.scheduled += u64::from(count);
        let mut sent = 0;
        if self.publishers[at].backlog.is_empty() && self.can_send(at) {
            sent = self.send(at, count, due, now, out);
            let lag = now.as_nanos().saturating_sub(due.as_nanos());
            self.counters
                .tally
                .lag
                .saturating_record_n(lag, sent.into());
            self.emit_send(self.publishers[at].member, now, out);
        }
        if sent < count {
            let held = self.reserve_backlog(count - sent);
            self.publishers[at].backlog.extend(repeat_n(due, held));
        }
    }

    /// Counts `count` delayed messages, and returns how many of them fit in the backlog.
    fn reserve_backlog(&mut self, count: u32) -> usize {
        self.counters.tally.messages.held += u64::from(count);
        let reserved = (BACKLOG_MAX as u64 - self.counters.backlog).min(count.into());
        self.counters.backlog += reserved;
        usize::try_from(reserved).expect("the backlog is bounded")
    }

    /// Moves the backlog that built up while the whole group was offline to this publisher.
    pub(super) fn take_group_backlog(&mut self, publisher: u32) {
        let publisher = &mut self.publishers[publisher as usize];
        let group = &mut self.groups[usize::from(publisher.group)];
        if !group.backlog.is_empty() {
            publisher.backlog.append(&mut group.backlog);
        }
    }
}
