//! Tracks the synced log of every disk, and checks that replicas agree.

use core::ops::Bound;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use shard_replication::PartitionId;
use store_memory::Image;
use store_model::{
    Answer, Family, LogEntry, Number, Operation, Read, Reader, UnixMillis, WallClock,
};

use super::context::{PARTITIONS, label};
use crate::violation::{Checked, Violation, ensure};

/// The payload of a message, which can be recognized inside a log entry.
pub(super) fn payload(message: usize) -> String {
    format!("<message {message:06}")
}

/// The messages whose payloads occur in `bytes`.
pub(super) fn messages_in(bytes: &[u8]) -> impl Iterator<Item = usize> {
    bytes.split(|byte| *byte == b'<').filter_map(|part| {
        let digits = part.strip_prefix(b"message ")?.get(..6)?;
        str::from_utf8(digits).ok()?.parse::<usize>().ok()
    })
}

#[derive(Default)]
struct SyncedLog {
    entries: Vec<LogEntry>,
    applied: usize,
}

/// The logs of one partition.
#[derive(Default)]
struct Replicas {
    /// Includes lost disks.
    disks: BTreeMap<NodeId, SyncedLog>,
    /// The entries that any replica has applied.
    applied: Vec<LogEntry>,
}

#[derive(Default)]
pub(super) struct Logs([Replicas; PARTITIONS as usize]);

impl Logs {
    /// The number of disks that have synced a message in the log of a partition.
    pub(super) fn copies(&self, partition: PartitionId, message: usize) -> usize {
        let holds = |entry: &LogEntry| messages_in(&entry.data).any(|it| it == message);
        let disks = self.0[usize::from(partition.0)].disks.values();
        disks
            .filter(|log| log.entries.iter().rev().any(holds))
            .count()
    }

    fn log(&mut self, node: NodeId, partition: u16) -> &mut SyncedLog {
        self.0[usize::from(partition)]
            .disks
            .entry(node)
            .or_default()
    }

    pub(super) fn synced(&mut self, node: NodeId, operation: Operation) -> Checked {
        if let Operation::ApplyLog {
            partition,
            index,
            data,
        } = &operation
        {
            let log = self.log(node, *partition);
            let rest = log.entries.get(log.applied..length(*index));
            let is_next = rest
                .and_then(<[LogEntry]>::split_last)
                .is_some_and(|(last, skipped)| {
                    last.data == *data && skipped.iter().all(|it| it.data.is_empty())
                });
            ensure(is_next, "replicas", || {
                format!(
                    "n{} p{partition}: applied entry {index} is not the next in its log",
                    label(node)
                )
            })?;
            self.apply(node, *partition, *index)?;
        } else if let Operation::WriteLog(write) = operation {
            let (partition, after) = (write.partition, length(write.after));
            let log = self.log(node, partition);
            ensure(
                (log.applied..=log.entries.len()).contains(&after),
                "replicas",
                || {
                    format!(
                        "n{} p{partition}: a write after {after} leaves a gap or replaces applied entries",
                        label(node)
                    )
                },
            )?;
            log.entries.truncate(after);
            log.entries.extend(write.entries);
        }
        Ok(())
    }

    fn apply(&mut self, node: NodeId, partition: u16, through: u64) -> Checked {
        let Replicas { disks, applied } = &mut self.0[usize::from(partition)];
        let log = disks.entry(node).or_default();
        while log.applied < length(through) {
            let entry = &log.entries[log.applied];
            if applied.len() == log.applied {
                applied.push(entry.clone());
            }
            ensure(applied[log.applied] == *entry, "replicas", || {
                format!(
                    "n{} p{partition}: applied entry {} differs",
                    label(node),
                    log.applied + 1
                )
            })?;
            log.applied += 1;
        }
        Ok(())
    }

    /// Reads the logs from a store, since unsynced writes may have survived a crash.
    pub(super) fn reload(&mut self, node: NodeId, image: &Image) -> Checked {
        let mut reader = Reader::new(image, WallClock::new(UnixMillis(0)));
        for partition in 0..PARTITIONS {
            let unreadable = || {
                Violation::new(
                    "replicas",
                    format!("n{} p{partition}: unreadable log", label(node)),
                )
            };
            let Ok(Answer::LogState(state)) = reader.answer(&Read::LogState { partition }) else {
                return Err(unreadable());
            };
            let mut entries: Vec<LogEntry> = Vec::new();
            while entries.len() < length(state.applied) {
                let read = Read::Log {
                    partition,
                    first: entries.len() as u64 + 1,
                    end: state.applied + 1,
                };
                let Ok(Answer::Log(chunk)) = reader.answer(&read) else {
                    return Err(unreadable());
                };
                entries.extend(chunk);
            }
            entries.extend(state.unapplied);
            *self.log(node, partition) = SyncedLog {
                entries,
                applied: 0,
            };
            self.apply(node, partition, state.applied)?;
        }
        Ok(())
    }
}

fn length(index: u64) -> usize {
    usize::try_from(index).expect("logs are short")
}

/// The records of a partition's sessions, with their subscriptions and queues.
pub(super) fn sessions(image: &Image, partition: PartitionId) -> Vec<(&[u8], &[u8])> {
    let first = Number(0).in_partition(partition.0).0.to_be_bytes();
    let end = Number::partition_end(partition.0).0.to_be_bytes();
    let mut records = Vec::new();
    for family in [Family::Sessions, Family::Queue, Family::Flight] {
        let from = image.from(family, Bound::Included(first.to_vec()));
        let range = from.take_while(|(key, _)| *key < end.as_slice());
        // Each store purges the records of ended sessions at its own pace.
        records.extend(
            range.filter(|(key, _)| image.prefixed(Family::Sessions, &key[..8]).next().is_some()),
        );
    }
    records
}
