//! Tracks the synced log of every disk, and checks that replicas agree.

use core::ops::Bound;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use shard_replication::PartitionId;
use store_memory::Image;
use store_model::{
    Answer, Family, LogEntry, Number, Operation, Read, Reader, UnixMillis, WallClock, check,
};

use super::action::outputs_in;
use super::context::{PARTITIONS, label};
use super::effect::Effect;
use crate::history::{MARKER, PublishId, marked_in};
use crate::violation::{Checked, Violation, ensure};

#[derive(Default)]
struct SyncedLog {
    /// From index 1, including those that are trimmed or covered by a snapshot.
    entries: Vec<LogEntry>,
    applied: usize,
    /// Of the applied entries.
    effect: Effect,
    trimmed: u64,
    /// Whether the disk holds part of a snapshot.
    is_incomplete: bool,
    /// The position of the first entry that holds each item, among the first `scanned`.
    positions: BTreeMap<Item, usize>,
    scanned: usize,
}

/// What an entry can hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Message(PublishId),
    /// A rule's output for a message.
    Output(PublishId),
}

impl SyncedLog {
    fn holds(&mut self, item: Item) -> bool {
        for (position, entry) in self.entries.iter().enumerate().skip(self.scanned) {
            let bodies = entry.bodies.iter().map(|it| &it.record);
            let messages = bodies
                .chain([&entry.data])
                .flat_map(|it| marked_in(it, MARKER));
            let outputs = outputs_in(&entry.data).map(Item::Output);
            for item in messages.map(Item::Message).chain(outputs) {
                self.positions.entry(item).or_insert(position);
            }
        }
        self.scanned = self.entries.len();
        self.positions.contains_key(&item)
    }

    fn truncate(&mut self, length: usize) {
        self.entries.truncate(length);
        if length < self.scanned {
            self.positions.retain(|_, position| *position < length);
            self.scanned = length;
        }
    }

    /// Whether `data` has the effect of the unapplied entries through `index`.
    fn is_next(&self, index: u64, data: &[u8]) -> bool {
        let entries = self.entries.get(self.applied..length(index));
        entries.is_some_and(|entries| {
            let all = Effect::of(entries.iter().map(|it| &*it.data));
            // Its next free number covers these entries, and may be that of an earlier one.
            let next = |it: &LogEntry| LogEntry::next_number(&it.data);
            let least = entries.iter().filter_map(next).max();
            let own = LogEntry::next_number(data);
            let mut earlier = self.entries[..length(index)].iter().rev();
            least.is_some()
                && least <= own
                && earlier.any(|it| next(it) >= own)
                && Effect::of([data]).is_net_of(&all, &self.effect)
        })
    }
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
    /// The number of disks that have synced a message in the log or a snapshot of a partition.
    pub(super) fn copies(&mut self, partition: PartitionId, id: PublishId) -> usize {
        let logs = self.0[usize::from(partition.0)].disks.values_mut();
        logs.map(|it| usize::from(it.holds(Item::Message(id))))
            .sum()
    }

    /// The number of disks that have synced a rule's output for a message.
    pub(super) fn output_copies(&mut self, id: PublishId) -> usize {
        let logs = self.0.iter_mut().flat_map(|it| it.disks.values_mut());
        logs.map(|it| usize::from(it.holds(Item::Output(id)))).sum()
    }

    pub(super) fn is_incomplete(&self, node: NodeId, partition: u16) -> bool {
        self.0[usize::from(partition)].disks[&node].is_incomplete
    }

    pub(super) fn rename(&mut self, node: NodeId, name: NodeId) {
        for Replicas { disks, .. } in &mut self.0 {
            if let Some(log) = disks.remove(&node) {
                disks.insert(name, log);
            }
        }
    }

    pub(super) fn clear(&mut self, node: NodeId, partition: u16) {
        *self.log(node, partition) = SyncedLog::default();
    }

    fn log(&mut self, node: NodeId, partition: u16) -> &mut SyncedLog {
        self.0[usize::from(partition)]
            .disks
            .entry(node)
            .or_default()
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other operation changes a log"
    )]
    /// Applies an operation that a node has synced to the model of its log, and checks that it is valid there.
    pub(super) fn synced(&mut self, node: NodeId, operation: Operation) -> Checked {
        match operation {
            Operation::ApplyLog {
                partition,
                index,
                data,
            } => {
                let is_next = self.log(node, partition).is_next(index, &data);
                require(is_next, node, partition, index, "is applied out of turn")?;
                self.apply(node, partition, index)?;
            }
            Operation::BeginSnapshot { partition } => {
                *self.log(node, partition) = SyncedLog {
                    is_incomplete: true,
                    ..SyncedLog::default()
                };
            }
            Operation::ClearPartition { partition } => self.end_installation(node, partition)?,
            Operation::FinishSnapshot {
                partition,
                index,
                epoch,
            } => {
                self.end_installation(node, partition)?;
                self.start_after(node, partition, index, epoch)?;
            }
            Operation::TrimLog {
                partition,
                after,
                through,
                epoch,
            } => {
                let log = self.log(node, partition);
                let is_valid = after == log.trimmed
                    && through > after
                    && prefix(&log.entries[..log.applied], through, epoch).is_some();
                require(is_valid, node, partition, through, "ends an invalid trim")?;
                log.trimmed = through;
            }
            Operation::WriteLog(write) => {
                let (partition, first) = (write.partition, write.after + 1);
                let (log, after) = (self.log(node, partition), length(write.after));
                let problem = "is written over part of a snapshot";
                require(!log.is_incomplete, node, partition, first, problem)?;
                let fits = (log.applied..=log.entries.len()).contains(&after);
                let problem = "leaves a gap or replaces an applied entry";
                require(fits, node, partition, first, problem)?;
                log.truncate(after);
                log.entries.extend(write.entries);
            }
            _ => {}
        }
        Ok(())
    }

    fn end_installation(&mut self, node: NodeId, partition: u16) -> Checked {
        let log = core::mem::take(self.log(node, partition));
        ensure(log.is_incomplete, "replicas", || {
            format!(
                "n{} p{partition}: ends a snapshot that has not begun",
                label(node)
            )
        })
    }

    /// Resets a disk's log to start after `index`, as after a snapshot or trim. The model keeps the earlier entries.
    fn start_after(&mut self, node: NodeId, partition: u16, index: u64, epoch: u64) -> Checked {
        // They are committed, so some disk has synced them, though maybe not their application.
        let mut disks = self.0[usize::from(partition)].disks.values();
        let found = disks.find_map(|it| prefix(&it.entries, index, epoch));
        require(found.is_some(), node, partition, index, "was never synced")?;
        let entries = found.unwrap_or_default().to_vec();
        *self.log(node, partition) = SyncedLog {
            entries,
            trimmed: index,
            ..SyncedLog::default()
        };
        self.apply(node, partition, index)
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
            log.effect.push(&entry.data);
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
            if state.trimmed > 0 {
                self.start_after(node, partition, state.trimmed, state.epochs[0].0)?;
            } else {
                *self.log(node, partition) = SyncedLog {
                    is_incomplete: state.is_incomplete,
                    ..SyncedLog::default()
                };
            }
            let entries = &mut self.log(node, partition).entries;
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

            self.apply(node, partition, state.applied)?;
        }
        Ok(())
    }
}

fn length(index: u64) -> usize {
    usize::try_from(index).expect("logs are short")
}

/// The entries through `index`, if the last of them has `epoch`.
fn prefix(entries: &[LogEntry], index: u64, epoch: u64) -> Option<&[LogEntry]> {
    let entries = entries.get(..length(index))?;
    (entries.last()?.epoch == epoch).then_some(entries)
}

fn require(holds: bool, node: NodeId, partition: u16, index: u64, problem: &str) -> Checked {
    ensure(holds, "replicas", || {
        format!("n{} p{partition}: entry {index} {problem}", label(node))
    })
}

pub(super) fn check_store(node: NodeId, image: &Image) -> Checked {
    let result = check(image);
    ensure(result.is_sound(), "store", || {
        format!("n{}: {:?}", label(node), result.findings[0])
    })
}

/// A partition's records in one family.
pub(super) fn records(
    image: &Image,
    family: Family,
    partition: PartitionId,
) -> impl Iterator<Item = (&[u8], &[u8])> {
    let first = Number(0).in_partition(partition.0).0.to_be_bytes();
    let end = Number::partition_end(partition.0).0.to_be_bytes();
    let from = image.from(family, Bound::Included(first.to_vec()));
    from.take_while(move |(key, _)| *key < end.as_slice())
}

/// The records that are equal on all replicas at the same position.
pub(super) fn replicated_state(image: &Image, partition: PartitionId) -> Vec<(&[u8], &[u8])> {
    let of = |family: Family| records(image, family, partition);
    [
        Family::Sessions,
        Family::Queue,
        Family::Flight,
        Family::Receipts,
        Family::Streams,
    ]
    .into_iter()
    .flat_map(of)
    // Each store purges the records of ended sessions at its own pace.
    .filter(|(key, _)| image.prefixed(Family::Sessions, &key[..8]).next().is_some())
    .chain(of(Family::Outbox))
    .chain(of(Family::Producers))
    .chain(of(Family::PartitionBuffers))
    .collect()
}
