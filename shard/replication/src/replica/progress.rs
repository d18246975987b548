//! A leader's view of one follower: its position, its lag, and what to send next.

use core::mem;
use core::ops::Range;
use core::time::Duration;

use wire_message::Instant;

use crate::limits::{BATCH_ENTRIES_MAX, COMMIT_NOTICE_TIMEOUT, IN_FLIGHT_ENTRIES_MAX};
use crate::log::Log;
use crate::log_index::LogIndex;
use crate::map::Member;

#[derive(Debug)]
pub(super) struct Progress {
    pub(super) member: Member,
    /// Whether it has rejected a probe for the last trimmed entry. The probes go on meanwhile.
    pub(super) needs_snapshot: bool,
    state: State,
    /// The last index sent, or the one being probed.
    sent: LogIndex,
    synced: LogIndex,
    committed: LogIndex,
    /// The last commit index that was sent without entries, and when.
    notice: (LogIndex, Instant),
    /// Whether `synced` has grown since the last retry.
    has_advanced: bool,
    /// An index that the follower has yet to sync, and when it was the leader's last.
    awaited: Option<(LogIndex, Instant)>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    ProbeDue,
    /// No entries are sent until the follower confirms that it has the one at `sent`.
    Probing,
    Streaming,
}

impl Progress {
    pub(super) const fn new(member: Member, log: &Log) -> Self {
        Self {
            member,
            needs_snapshot: false,
            state: State::ProbeDue,
            sent: log.last(),
            synced: LogIndex::ORIGIN,
            committed: LogIndex::ORIGIN,
            notice: (LogIndex::ORIGIN, Instant::ZERO),
            has_advanced: false,
            awaited: None,
        }
    }

    pub(super) const fn synced(&self) -> LogIndex {
        self.synced
    }

    /// Whether the follower has all entries and knows the commit index.
    pub(super) fn is_current(&self, log: &Log) -> bool {
        self.synced == log.last() && self.committed >= log.committed()
    }

    pub(super) fn lag(&self, now: Instant) -> Duration {
        self.awaited
            .map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    pub(super) fn track_lag(&mut self, log: &Log, now: Instant) {
        if self.awaited.is_none_or(|(index, _)| index <= self.synced) {
            self.awaited = (self.synced < log.last()).then_some((log.last(), now));
        }
    }

    pub(super) fn handle_ack(&mut self, matched: LogIndex, synced: LogIndex, committed: LogIndex) {
        self.has_advanced |= synced > self.synced;
        self.synced = self.synced.max(synced);
        self.committed = self.committed.max(committed);
        if matched >= self.sent {
            self.sent = matched;
            self.needs_snapshot = false;
            self.state = State::Streaming;
        }
    }

    pub(super) fn handle_reject(&mut self, hint: LogIndex, log: &Log) {
        let hint = hint.max(self.synced);
        self.needs_snapshot |= hint < log.trimmed() && self.sent <= log.trimmed();
        let hint = hint.max(log.trimmed());
        if hint < self.sent {
            self.sent = hint;
            self.state = State::ProbeDue;
        }
    }

    /// Schedules a probe if the follower is behind and has made no progress since the last call. Returns true instead if it
    /// lacks only the commit index, which is to be sent without a probe, because that would hold up new entries.
    pub(super) fn retry(&mut self, log: &Log, now: Instant) -> bool {
        let has_advanced = mem::take(&mut self.has_advanced);
        if self.is_current(log) {
            return false;
        }
        if self.synced == log.last() && matches!(self.state, State::Streaming) {
            if self.notice.0 < log.committed() {
                self.notice = (log.committed(), now);
                return true;
            }
            if now.since(self.notice.1) < COMMIT_NOTICE_TIMEOUT {
                return false;
            }
        }
        if !has_advanced {
            self.state = State::ProbeDue;
        }
        false
    }

    /// The indexes to send next; an empty range for a probe.
    pub(super) fn next_batch(&mut self, log: &Log) -> Option<Range<LogIndex>> {
        if self.sent < log.trimmed() {
            self.sent = log.trimmed();
            // One probe per retry is enough, however often the log is trimmed.
            if matches!(self.state, State::Streaming) {
                self.state = State::ProbeDue;
            }
        }
        let first = self.sent + 1;
        match self.state {
            State::ProbeDue => {
                self.state = State::Probing;
                Some(first..first)
            }
            State::Probing => None,
            State::Streaming => {
                let window_end = log.last().min(self.synced + IN_FLIGHT_ENTRIES_MAX);
                self.sent = window_end.clamp(self.sent, self.sent + BATCH_ENTRIES_MAX);
                (self.sent >= first).then_some(first..self.sent + 1)
            }
        }
    }
}
