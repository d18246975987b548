//! Reads of the local store: a log's state at startup, a new leader's sessions, and entries for a lagging follower.

use cluster_link::link::{Epoch, MessageIdentity};
use store_model::limits::CHUNK_ENTRIES_MAX;
use store_model::{Answer, DelayedKey, Event, LogState, Number, Read, RequestId, Sequence};
use wire_message::Instant;

use super::active::Activity;
use super::retention::Retention;
use super::tail::Tail;
use super::{ReplicatedStore, Slot, StoreEvent};
use crate::channel::Channels;
use crate::log::{Log, LogId};
use crate::log_index::LogIndex;
use crate::map::{PartitionId, Version};
use crate::protocol::{Input, SnapshotId};

use crate::replica::Replica;

/// What a read is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Entries from an index on.
    Entries(PartitionId, LogIndex),
    /// In a leader epoch, the sessions of a suspended partition after a number.
    Filters(PartitionId, Epoch, Number),
    Journal(RequestId),
    /// In a leader epoch, a page of the partition.
    Load(PartitionId, Epoch, Cursor),
    /// A chunk of the snapshot with this ID, or its release.
    Snapshot(SnapshotId),
    State(PartitionId),
}

/// What a new leader has read last.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cursor {
    Sequences(Option<u64>),
    Outbox(Option<DelayedKey>),
    Sessions(Number),
}

impl ReplicatedStore {
    /// Begins to load a partition, whose writes come in batches after `after`. Returns the lowest
    /// session or message ID that those writes may allocate.
    pub fn load(&mut self, id: PartitionId, after: Sequence) -> Number {
        if let Some(term) = self.slots.get_mut(&id).and_then(|it| it.term.as_mut()) {
            term.after = Some(after);
            let first = Purpose::Load(id, term.epoch, Cursor::Sequences(None));
            self.begin_read(first);
        }
        self.next_number
    }

    /// Begins to read this shard's logs among the first `partitions`, each only once.
    pub(super) fn open_logs(&mut self, partitions: u16) {
        while let Some(id) = self.unopened.next_if(|id| *id < partitions) {
            self.begin_read(Purpose::State(PartitionId(id)));
            self.unread += 1;
        }
    }

    pub(super) fn begin_read(&mut self, purpose: Purpose) {
        let read = match purpose {
            Purpose::Load(id, _, Cursor::Sequences(after)) => Read::Sequences {
                partition: id.0,
                after,
            },
            Purpose::Load(id, _, Cursor::Outbox(after)) => Read::Outbox {
                partition: id.0,
                after,
            },
            Purpose::Load(id, _, Cursor::Sessions(after)) | Purpose::Filters(id, _, after) => {
                Read::Sessions {
                    after: Some(after),
                    until: Some(Number::partition_end(id.0)),
                }
            }
            Purpose::State(id) => Read::LogState { partition: id.0 },
            Purpose::Entries(..) | Purpose::Journal(_) | Purpose::Snapshot(_) => {
                unreachable!("callers submit these reads directly")
            }
        };
        self.disk.read(purpose, read);
    }

    pub(super) fn handle_answer(
        &mut self,
        id: RequestId,
        answer: Answer,
        now: Instant,
        channels: &mut Channels,
    ) {
        let Some(purpose) = self.disk.complete_read(id) else {
            return;
        };
        if let Purpose::Load(id, ..) = purpose
            && let Some(slot) = self.slots.get_mut(&id)
        {
            slot.has_failed_load = !matches!(
                answer,
                Answer::Sequences(_) | Answer::Delayed(_) | Answer::Sessions(_)
            );
            self.active.insert(id, slot);
        }
        match (purpose, answer) {
            (Purpose::Journal(id), answer) => self
                .events
                .push_back(StoreEvent::Journal(Event::Answer(id, answer))),
            (Purpose::Entries(id, first), answer) => {
                let entries = if let Answer::Log(entries) = answer {
                    entries
                } else {
                    Vec::new()
                };
                if let Some(slot) = self.slots.get_mut(&id) {
                    slot.tail.send_read(first, &entries, channels);
                    slot.trim(id, &self.snapshots, &mut self.disk);
                    self.active.insert(id, slot);
                }
            }
            (Purpose::Load(id, epoch, _), Answer::Sequences(page)) => {
                let last = page.get(CHUNK_ENTRIES_MAX - 1);
                let next = last.map_or(Cursor::Outbox(None), |it| Cursor::Sequences(Some(it.0)));
                let page = page
                    .into_iter()
                    .filter_map(|(producer, number)| MessageIdentity::from_bits(producer, number))
                    .collect();
                self.handle_page(id, epoch, StoreEvent::Sequences(id, page), Some(next));
            }
            (Purpose::Load(id, epoch, _), Answer::Delayed(page)) => {
                let next = match page.after {
                    Some(_) => Cursor::Outbox(page.after),
                    None => Cursor::Sessions(Number(0).in_partition(id.0)),
                };
                self.handle_page(id, epoch, StoreEvent::Outbox(page.messages), Some(next));
            }
            (Purpose::Load(id, epoch, _), Answer::Sessions(page)) => {
                let next = page.after.map(Cursor::Sessions);
                self.handle_page(id, epoch, StoreEvent::Sessions(page.sessions), next);
            }
            (Purpose::Filters(id, epoch, _), Answer::Sessions(page)) => {
                self.handle_filters(id, epoch, page);
            }
            (Purpose::Snapshot(id), answer) => {
                let chunk = if let Answer::Snapshot(Some(chunk)) = answer {
                    Some(*chunk)
                } else {
                    None
                };
                self.snapshots
                    .handle_read(id, chunk, now, &mut self.disk, channels);
            }
            (Purpose::State(id), Answer::LogState(state)) => {
                self.handle_state(id, state, now, channels);
            }
            (Purpose::Filters(..) | Purpose::Load(..) | Purpose::State(_), _) => {
                self.failed_reads.push(purpose);
            }
        }
    }

    fn handle_state(
        &mut self,
        id: PartitionId,
        state: LogState,
        now: Instant,
        channels: &mut Channels,
    ) {
        self.create_replica(id, state);
        self.unread -= 1;
        if let Some(map) = self.map.clone() {
            self.follow_suspension(id, &map);
            self.step(id, Input::Map(&map), now, channels);
        }
    }

    fn handle_page(
        &mut self,
        id: PartitionId,
        epoch: Epoch,
        page: StoreEvent,
        next: Option<Cursor>,
    ) {
        let term = self.slots.get_mut(&id).and_then(|it| it.term.as_mut());
        let Some(term) = term.filter(|it| it.epoch == epoch) else {
            return;
        };
        self.events.push_back(page);
        match next {
            Some(next) => self.begin_read(Purpose::Load(id, epoch, next)),
            None => term.is_loaded = true,
        }
    }

    fn create_replica(&mut self, id: PartitionId, mut state: LogState) {
        for body in state.unapplied.iter_mut().flat_map(|it| &mut it.bodies) {
            *body = self
                .pooled
                .entry(body.digest)
                .or_insert_with(|| body.clone())
                .clone();
        }
        let stored = state.applied - state.trimmed;
        let bytes_max = self.log_limit.of_partition(id, self.map());
        let retention = Retention::new(bytes_max, stored, state.entry_bytes);
        let applied = LogIndex(state.applied);
        let tail = Tail::new(id, applied, state.unapplied, retention);
        let start = |(epoch, index)| LogId {
            epoch: Epoch(epoch),
            index: LogIndex(index),
        };
        let epochs = state.epochs.into_iter().map(start).collect();
        let mut log = Log::recover(epochs, tail.last(), applied);
        log.trim(LogIndex(state.trimmed));
        let replica = Replica::new(self.member, id, self.lag_timeout, log);
        let mut slot = Slot {
            replica,
            tail,
            activity: Activity::default(),
            term: None,
            suspended: None,
            is_incomplete: state.is_incomplete,
            has_failed_load: false,
            history: Version(0),
        };
        self.active.insert(id, &mut slot);
        self.slots.insert(id, slot);
    }
}
