//! A follower: copies the log of one leader epoch.

use crate::log::{Log, LogId};
use crate::map::{Leader, Member};
use crate::protocol::{Message, Output};

#[derive(Debug)]
pub(super) struct Follower {
    leader: Leader,
    /// The log is known to equal the leader's up to here. Later entries may be a deposed leader's.
    matched: u64,
}

impl Follower {
    pub(super) const fn new(leader: Leader) -> Self {
        Self { leader, matched: 0 }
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
        self.matched = self.matched.max(previous + entries.len() as u64);
        // Only a conflict truncates: a repeated append must not remove the acknowledged entries after it.
        let ids = (previous + 1..).zip(&entries).map(|(index, entry)| LogId {
            epoch: entry.epoch,
            index,
        });
        let known = ids.take_while(|id| log.contains(*id)).count();
        entries.drain(..known);
        let has_new_entries = !entries.is_empty();
        if has_new_entries {
            log.write(previous + known as u64, entries, out);
        }
        log.commit(header.committed.min(self.matched), out);
        // New entries are acknowledged when they are synced.
        if !has_new_entries {
            self.acknowledge(log, out);
        }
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
