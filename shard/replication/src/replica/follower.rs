//! A follower: copies the log of one leader epoch.

use crate::log::{Log, LogId};
use crate::log_index::LogIndex;
use crate::map::{Leader, Member};
use crate::protocol::{ChunkHeader, Message, Output, SnapshotId};

#[derive(Debug)]
pub(super) struct Follower {
    leader: Leader,
    /// The log is known to equal the leader's up to here. Later entries may be a deposed leader's.
    matched: LogIndex,
    /// The latest snapshot that was accepted.
    snapshot: SnapshotId,
    next_chunk: u64,
}

impl Follower {
    pub(super) const fn new(leader: Leader) -> Self {
        Self {
            leader,
            matched: LogIndex::ORIGIN,
            snapshot: SnapshotId(0),
            next_chunk: 0,
        }
    }

    pub(super) fn handle_message(
        &mut self,
        from: Member,
        message: Message,
        log: &mut Log,
        out: &mut Vec<Output>,
    ) {
        let Message::Append(header, mut entries) = message else {
            return;
        };
        let Leader { member, epoch } = self.leader;
        // This fences a deposed leader. A newer one retransmits until its map has arrived here.
        if (from, header.epoch) != (member, epoch) {
            return;
        }
        let previous = header.previous.index;
        if !log.contains(header.previous) {
            let hint = if previous > log.last() {
                log.last()
            } else {
                log.committed()
            };
            out.push(Output::Send(member, Message::Reject { epoch, hint }));
            return;
        }
        // Only a conflict truncates: a repeated append must not remove the acknowledged entries after it.
        let ids = previous
            .following()
            .zip(&entries)
            .map(|(index, entry)| LogId {
                epoch: entry.epoch,
                index,
            });
        let known = ids.take_while(|id| log.contains(*id)).count();
        let (after, has_new_entries) = (previous + known as u64, known < entries.len());
        // No correct leader replaces a committed entry, or one that it has sent itself.
        if has_new_entries && after < self.matched.max(log.committed()) {
            return;
        }
        self.matched = self.matched.max(previous + entries.len() as u64);
        entries.drain(..known);
        if has_new_entries {
            log.write(after, entries, out);
        }
        log.commit(header.committed.min(self.matched), out);
        // New entries are acknowledged when they are synced.
        if !has_new_entries {
            self.acknowledge(log, out);
        }
    }

    pub(super) fn accept_chunk(
        &mut self,
        from: Member,
        header: ChunkHeader,
        log: &mut Log,
        out: &mut Vec<Output>,
    ) -> bool {
        let is_next = if header.chunk == 0 {
            // A replica without the trimmed entry lacks a committed one, so it is in no ISR. Nothing that it has
            // acknowledged is still in the leader's log either.
            header.snapshot > self.snapshot && !log.contains(header.trimmed)
        } else {
            // A delayed append may have restarted the log from its first entry.
            (header.snapshot, header.chunk) == (self.snapshot, self.next_chunk)
                && log.last() == LogIndex::ORIGIN
        };
        let is_from_leader = (from, header.epoch) == (self.leader.member, self.leader.epoch);
        // The indexes of later entries must not overflow.
        let indexes = header.trimmed.index..=LogIndex(u64::MAX / 2);
        if !is_from_leader || !is_next || !indexes.contains(&header.applied.index) {
            return false;
        }
        (self.snapshot, self.next_chunk) = (header.snapshot, header.chunk + 1);
        if header.is_last {
            log.reset(header.applied);
            // The sync of this write acknowledges the snapshot's entries.
            log.write(log.last(), Vec::new(), out);
        } else {
            log.reset(LogId::default());
        }
        self.matched = log.last();
        true
    }

    pub(super) fn acknowledge(&self, log: &Log, out: &mut Vec<Output>) {
        let ack = Message::Ack {
            epoch: self.leader.epoch,
            matched: self.matched,
            synced: self.matched.min(log.synced()),
            committed: log.committed(),
        };
        out.push(Output::Send(self.leader.member, ack));
    }
}
