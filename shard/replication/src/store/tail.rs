//! The unapplied end of a log, and the sending of entries to followers from there or from the disk.

use core::ops::Range;
use std::collections::VecDeque;

use cluster_link::link::Epoch;
use store_model::{BodyLink, LogEntry, Operation, Read, WriteLog};

use super::retention::Retention;
use crate::bodies::Bodies;
use crate::channel::{Channels, Service};
use crate::codec;
use crate::limits::APPEND_BYTES_MAX;
use crate::log::{Entry, LogId};
use crate::log_index::LogIndex;
use crate::map::{Member, PartitionId};
use crate::protocol::{AppendHeader, Message};

#[derive(Debug)]
pub(super) struct Tail {
    partition: PartitionId,
    applied: LogIndex,
    entries: VecDeque<LogEntry>,
    /// At most one per follower.
    transfers: Vec<Transfer>,
    is_reading: bool,
    retention: Retention,
}

/// Entries that are due to a follower: those after `header.previous`, and before `end`.
#[derive(Debug)]
struct Transfer {
    to: Member,
    header: AppendHeader,
    end: LogIndex,
}

impl Tail {
    pub(super) fn new(
        partition: PartitionId,
        applied: LogIndex,
        entries: Vec<LogEntry>,
        retention: Retention,
    ) -> Self {
        Self {
            partition,
            applied,
            entries: entries.into(),
            transfers: Vec::new(),
            is_reading: false,
            retention,
        }
    }

    pub(super) const fn applied(&self) -> LogIndex {
        self.applied
    }

    pub(super) fn unapplied(&self) -> impl Iterator<Item = &LogEntry> {
        self.entries.iter()
    }

    pub(super) fn last(&self) -> LogIndex {
        self.applied + self.entries.len() as u64
    }

    /// Replaces the entries after an index, and returns the operation that does the same on the disk. `pooled` has their messages.
    pub(super) fn write(
        &mut self,
        after: LogIndex,
        entries: Vec<Entry>,
        pooled: &Bodies,
    ) -> Operation {
        let previous_last = self.last();
        let stored = |Entry { epoch, data }| LogEntry {
            epoch: epoch.0,
            bodies: BodyLink::all_in(&data)
                .map(|(_, it)| pooled[&it.digest].clone())
                .collect(),
            data,
        };
        let entries: Vec<_> = entries.into_iter().map(stored).collect();
        self.entries.truncate(count(after - self.applied));
        self.entries.extend(entries.iter().cloned());
        Operation::WriteLog(Box::new(WriteLog {
            partition: self.partition.0,
            after: after.0,
            previous_last: previous_last.0,
            entries,
        }))
    }

    /// Takes the next entry, which counts as applied from here on.
    pub(super) fn apply(&mut self) -> LogEntry {
        let entry = self
            .entries
            .pop_front()
            .expect("committed entries are in the log");
        self.applied = self.applied + 1;
        self.retention.push(entry.size_bytes() as u64);
        entry
    }

    /// Forgets all entries. The log continues after `applied`.
    pub(super) fn reset(&mut self, applied: LogIndex) {
        self.applied = applied;
        self.entries.clear();
        self.transfers.clear();
        self.retention.clear();
    }

    pub(super) const fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Trimming waits for a read, which would otherwise fail.
    pub(super) const fn is_trim_due(&self) -> bool {
        self.retention.is_exceeded() && !self.is_reading
    }

    pub(super) const fn limit_applied(&mut self, bytes_max: u64) {
        self.retention.set_limit(bytes_max);
    }

    pub(super) const fn applied_bytes(&self) -> u64 {
        self.retention.bytes()
    }

    /// The index through which to trim, at most `limit`. Cancels the transfers of those entries.
    pub(super) fn trim(&mut self, after: LogIndex, limit: Option<LogIndex>) -> Option<LogIndex> {
        let most = limit.map_or(u64::MAX, |it| it.saturating_sub(after));
        let through = after + self.retention.trim(most);
        self.transfers
            .retain(|it| it.first() > through || it.first() == it.end);
        (through > after).then_some(through)
    }

    /// Schedules entries for a follower; an empty range is a probe.
    pub(super) fn schedule(&mut self, to: Member, header: AppendHeader, indexes: Range<LogIndex>) {
        let end = indexes.end;
        match self.transfers.iter_mut().find(|it| it.to == to) {
            Some(open) if open.end == indexes.start => {
                (open.end, open.header.committed) = (end, header.committed);
            }
            Some(open) => *open = Transfer { to, header, end },
            None => self.transfers.push(Transfer { to, header, end }),
        }
    }

    /// Cancels the transfers of other leader epochs, whose entries may be truncated.
    pub(super) fn keep_epoch(&mut self, epoch: Option<Epoch>) {
        self.transfers.retain(|it| Some(it.header.epoch) == epoch);
    }

    pub(super) const fn is_sending(&self) -> bool {
        !self.transfers.is_empty()
    }

    /// Sends what the channels take. Returns a read, with its first index, if a follower needs applied entries.
    pub(super) fn send(&mut self, channels: &mut Channels) -> Option<(LogIndex, Read)> {
        let (partition, applied, mut needed) = (self.partition, self.applied, None);
        self.transfers.retain_mut(|transfer| {
            // The replica probes again once there is a channel.
            let Some(to) = channels.route(transfer.to, partition) else {
                return false;
            };
            while channels.has_room(to) {
                let first = transfer.first();
                if first <= applied && first < transfer.end {
                    needed = Some((first, transfer.end.min(applied + 1)));
                    break;
                }
                let entries = self
                    .entries
                    .range(count(first.saturating_sub(applied + 1))..);
                if !transfer.send(partition, entries, channels) {
                    return false;
                }
            }
            true
        });
        let (first, end) = needed.filter(|_| !self.is_reading)?;
        self.is_reading = true;
        Some((
            first,
            Read::Log {
                partition: partition.0,
                first: first.0,
                end: end.0,
            },
        ))
    }

    /// Sends entries that were read from index `first` on. After a failed read there are none, and the replica tries again.
    pub(super) fn send_read(
        &mut self,
        first: LogIndex,
        entries: &[LogEntry],
        channels: &mut Channels,
    ) {
        self.is_reading = false;
        self.transfers.retain_mut(|it| {
            it.first() != first
                || !entries.is_empty() && it.send(self.partition, entries.iter(), channels)
        });
    }
}

impl Transfer {
    fn first(&self) -> LogIndex {
        self.header.previous.index + 1
    }

    /// Sends one message with a prefix of `available`. Returns whether entries remain to be sent.
    fn send<'a>(
        &mut self,
        partition: PartitionId,
        available: impl Iterator<Item = &'a LogEntry>,
        channels: &mut Channels,
    ) -> bool {
        let (header, mut entries, mut bytes) = (self.header, Vec::new(), 0);
        let mut bodies = Vec::new();
        for (index, entry) in (self.first().0..self.end.0).map(LogIndex).zip(available) {
            let (epoch, data) = (Epoch(entry.epoch), entry.data.clone());
            bytes += entry.size_bytes();
            bodies.extend_from_slice(&entry.bodies);
            entries.push(Entry { epoch, data });
            self.header.previous = LogId { epoch, index };
            if bytes >= APPEND_BYTES_MAX {
                break;
            }
        }
        if !bodies.is_empty()
            && let Some(to) = channels.route(self.to, partition)
        {
            channels.send_bodies(to, &bodies);
        }
        send_message(
            self.to,
            partition,
            &Message::Append(header, entries),
            channels,
        );
        self.first() < self.end
    }
}

pub(super) fn send_message(
    to: Member,
    partition: PartitionId,
    message: &Message,
    channels: &mut Channels,
) {
    if let Some(to) = channels.route(to, partition) {
        channels.send(to, Service::Log, |out| {
            codec::encode(partition, message, out);
        });
    }
}

fn count(entries: u64) -> usize {
    usize::try_from(entries).expect("the entries are in memory")
}
