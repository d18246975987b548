//! Trims logs, and installs snapshots on followers that lack trimmed entries.

use bytes::Bytes;
use store_model::{BodyLink, LogEntry, Operation};
use wire_message::Instant;

use super::disk::{Disk, LocalBatch};
use super::recovery::Purpose;
use super::snapshots::{Snapshots, send_snapshot};
use super::{ReplicatedStore, Slot};
use crate::channel::{Channels, Endpoint, MalformedFrame};
use crate::codec;
use crate::map::{Member, PartitionId};
use crate::protocol::{ChunkHeader, SnapshotMessage};

/// A received chunk, which is acknowledged once its batch is on disk.
#[derive(Debug)]
pub(super) struct UnsyncedChunk {
    batch: LocalBatch,
    partition: PartitionId,
    from: Member,
    header: ChunkHeader,
}

impl Slot {
    /// Trims the applied entries that exceed the limit.
    pub(super) fn trim(
        &mut self,
        id: PartitionId,
        snapshots: &Snapshots,
        disk: &mut Disk<Purpose>,
    ) {
        if !self.tail.is_trim_due() {
            return;
        }
        let after = self.replica.trimmed().index;
        if let Some(through) = self.tail.trim(after, snapshots.trim_limit(id)) {
            self.replica.trim(through);
            disk.trim(id, after, self.replica.trimmed());
        }
    }
}

impl ReplicatedStore {
    pub(super) fn handle_snapshot_frame(
        &mut self,
        from: Endpoint,
        frame: Bytes,
        now: Instant,
        channels: &mut Channels,
    ) -> Result<(), MalformedFrame> {
        let (id, message) = codec::decode_snapshot(frame)?;
        let Some(member) = channels.member(from) else {
            return Ok(());
        };
        match message {
            SnapshotMessage::Ack(header) => {
                self.snapshots
                    .handle_ack(member, header, now, &mut self.disk);
            }
            SnapshotMessage::Chunk(header, data) => {
                let next = LogEntry::next_number(&data).ok_or(MalformedFrame)?;
                self.next_number = self.next_number.max(next);
                let cached = channels.received_bodies(from)?;
                let bodies = BodyLink::all_in(&data)
                    .map(|(_, link)| cached.get(&link))
                    .collect::<Result<_, _>>()?;
                self.install(
                    id,
                    member,
                    header,
                    Operation::WriteSnapshot(data, bodies),
                    channels,
                );
            }
        }
        Ok(())
    }

    pub(super) fn acknowledge_chunks(&mut self, channels: &mut Channels) {
        let durable = self.disk.durable();
        while let Some(chunk) = self.chunks.pop_front_if(|it| it.batch <= durable) {
            let ack = SnapshotMessage::Ack(chunk.header);
            send_snapshot(chunk.from, chunk.partition, &ack, channels);
        }
    }

    fn install(
        &mut self,
        id: PartitionId,
        from: Member,
        header: ChunkHeader,
        write: Operation,
        channels: &mut Channels,
    ) {
        let Some(slot) = self.slots.get_mut(&id) else {
            return;
        };
        // Otherwise restarted transfers would pile up in front of a stalled disk.
        let is_busy = self.chunks.iter().any(|it| it.partition == id);
        if is_busy || !slot.replica.accept_chunk(from, header, &mut self.outputs) {
            return;
        }
        slot.tail.reset(slot.replica.trimmed().index);
        slot.is_incomplete = !header.is_last;
        let (partition, mut operations) = (id.0, Vec::new());
        if header.chunk == 0 {
            operations.push(Operation::BeginSnapshot { partition });
        }
        operations.push(write);
        if header.is_last {
            operations.push(Operation::FinishSnapshot {
                partition,
                index: header.applied.index.0,
                epoch: header.applied.epoch.0,
            });
        }
        let batch = self.disk.write(operations.into_iter(), true);
        self.chunks.push_back(UnsyncedChunk {
            batch,
            partition: id,
            from,
            header,
        });
        self.perform(id, channels);
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::sync::Arc;

    use cluster_link::NodeId;
    use store_model::{Answer, Event, LogState, Read, RequestId, SnapshotChunk, WallClock};
    use wire_message::ShardId;

    use super::*;
    use crate::protocol::SnapshotId;
    use crate::{
        AppendHeader, Entry, Epoch, Incarnation, LogId, LogIndex, Message, NodeGeneration,
        PartitionMap, Registration, ReplicationSettings, StoreRequest, Version,
    };

    const ID: PartitionId = PartitionId(0);
    const EPOCH: Epoch = Epoch(1);
    const NOW: Instant = Instant::ZERO;
    const TIMEOUT: Duration = Duration::from_secs(1);

    /// One of two nodes, which keep no applied entries. Node 1 leads.
    struct Node {
        store: ReplicatedStore,
        channels: Channels,
        peer: Endpoint,
        reads: Vec<(RequestId, Read)>,
    }

    impl Node {
        fn new(number: u8, state: LogState) -> Self {
            let member = |number: u8| Member {
                node: NodeId([number; 16]),
                incarnation: Incarnation(1),
            };
            let settings = ReplicationSettings {
                member: member(number),
                partitions: 1,
                failover_timeout: TIMEOUT,
                session_wait: TIMEOUT,
                will_grace_s: 30,
                log_bytes_max: 0,
                generation: NodeGeneration::default(),
            };
            let mut node = Self {
                store: ReplicatedStore::new(&settings, ShardId(0), 1, WallClock::default()),
                channels: Channels::default(),
                peer: Endpoint {
                    node: member(3 - number).node,
                    shard: ShardId(0),
                },
                reads: Vec::new(),
            };
            node.channels.open(node.peer, Incarnation(1), 1);
            let founders = [1, 2].map(|number| Registration {
                member: member(number),
                rack: String::new(),
                weight: 1,
                lost_data: false,
                min_version: Version(0),
                shards: None,
            });
            let map = Arc::new(PartitionMap::new(1, 2, founders).unwrap());
            node.store.set_map(map, NOW, &mut node.channels);
            node.sync();
            node.answer(Answer::LogState(state));
            node
        }

        /// Returns the pending operations, and reports them as durable.
        fn sync(&mut self) -> Vec<Operation> {
            let mut operations = Vec::new();
            let requests: Vec<_> = self.store.flush(&mut self.channels).collect();
            for request in requests {
                match request {
                    StoreRequest::Read(id, read) => self.reads.push((id, read)),
                    StoreRequest::Write(batch) => {
                        let through = batch.sequence;
                        self.store.handle_event(
                            Event::Durable { through },
                            NOW,
                            &mut self.channels,
                        );
                        operations.extend(batch.operations);
                    }
                }
            }
            operations
        }

        fn answer(&mut self, answer: Answer) {
            let event = Event::Answer(self.reads.remove(0).0, answer);
            self.store.handle_event(event, NOW, &mut self.channels);
        }

        fn receive(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Vec<Operation> {
            let mut frame = Vec::new();
            encode(&mut frame);
            self.store
                .handle_frame(self.peer, frame.into(), NOW, &mut self.channels)
                .unwrap();
            self.sync()
        }

        /// Receives one of the three chunks of a snapshot at index 9, whose leader has trimmed through 5.
        fn chunk(&mut self, snapshot: u64, chunk: u64) -> Vec<Operation> {
            let [trimmed, applied] = [5, 9].map(|index| LogId {
                epoch: EPOCH,
                index: LogIndex(index),
            });
            let header = ChunkHeader {
                epoch: EPOCH,
                snapshot: SnapshotId(snapshot),
                chunk,
                trimmed,
                applied,
                is_last: chunk == 2,
            };
            let message = SnapshotMessage::Chunk(header, Bytes::new());
            self.receive(|out| codec::encode_snapshot(ID, &message, out))
        }
    }

    fn trimmed_log(index: u64) -> LogState {
        LogState {
            epochs: vec![(1, index)],
            applied: index,
            trimmed: index,
            ..LogState::default()
        }
    }

    #[test]
    fn only_a_replica_without_the_trimmed_entry_is_wiped() {
        for index in 4..=6 {
            assert_eq!(
                Node::new(2, trimmed_log(index)).chunk(1, 0).is_empty(),
                index >= 5
            );
        }
    }

    #[test]
    fn a_snapshot_after_which_indexes_would_overflow_is_ignored() {
        for (index, is_ignored) in [(9, false), (u64::MAX, true)] {
            let applied = LogId {
                epoch: EPOCH,
                index: LogIndex(index),
            };
            let header = ChunkHeader {
                epoch: EPOCH,
                snapshot: SnapshotId(1),
                chunk: 0,
                trimmed: applied,
                applied,
                is_last: true,
            };
            let message = SnapshotMessage::Chunk(header, Bytes::new());
            let mut node = Node::new(2, LogState::default());
            let operations = node.receive(|out| codec::encode_snapshot(ID, &message, out));
            assert_eq!(operations.is_empty(), is_ignored);
        }
    }

    #[test]
    fn repeated_and_reordered_chunks_are_ignored() {
        let mut node = Node::new(2, LogState::default());
        assert!(matches!(
            node.chunk(2, 0)[0],
            Operation::BeginSnapshot { .. }
        ));
        for (snapshot, chunk) in [(1, 0), (1, 1), (2, 0), (2, 2), (3, 1)] {
            assert!(node.chunk(snapshot, chunk).is_empty());
        }
        assert_eq!(node.chunk(2, 1).len(), 1);
        assert!(matches!(
            node.chunk(2, 2)[1],
            Operation::FinishSnapshot { index: 9, .. }
        ));
        assert!(node.chunk(3, 0).is_empty());
    }

    #[test]
    fn an_unfinished_snapshot_is_cleared_before_the_first_entry() {
        let header = AppendHeader {
            epoch: EPOCH,
            previous: LogId::default(),
            committed: LogIndex(1),
        };
        let append = Message::Append(
            header,
            vec![Entry {
                epoch: EPOCH,
                data: Bytes::new(),
            }],
        );
        for is_incomplete in [false, true] {
            let mut node = Node::new(
                2,
                LogState {
                    is_incomplete,
                    ..LogState::default()
                },
            );
            if !is_incomplete {
                node.chunk(1, 0);
            }
            let operations = node.receive(|out| codec::encode(ID, &append, out));
            assert!(matches!(operations[0], Operation::ClearPartition { .. }));
            assert!(matches!(
                operations[3],
                Operation::TrimLog { through: 1, .. }
            ));
            assert!(node.chunk(1, 1).is_empty());
        }
    }

    #[test]
    fn timeouts_visit_a_partition_only_while_it_has_unfinished_work() {
        // The leader's first entry is never acknowledged.
        for (number, stall_ms) in [(1, 200), (2, 0)] {
            let mut node = Node::new(number, LogState::default());
            node.store.sample_stalls(200);
            node.store.handle_timeout(NOW + TIMEOUT, &mut node.channels);
            assert_eq!(node.store.has_active_partitions(), number == 1);
            assert_eq!(node.store.sample_stalls(200).commit_ms, stall_ms);
        }
    }

    #[test]
    fn a_stalled_transfer_releases_the_snapshot_and_the_log() {
        let mut node = Node::new(1, trimmed_log(5));
        let reject = Message::Reject {
            epoch: EPOCH,
            hint: LogIndex::ORIGIN,
        };
        for reads in [0, 1, 1] {
            node.receive(|out| codec::encode(ID, &reject, out));
            assert_eq!(node.reads.len(), reads);
        }
        let chunk = SnapshotChunk {
            bodies: Vec::new(),
            index: 5,
            epoch: 1,
            data: Bytes::new(),
            is_last: false,
        };
        node.answer(Answer::Snapshot(Some(Box::new(chunk))));
        for (now, limit) in [(NOW, Some(LogIndex::ORIGIN)), (NOW + TIMEOUT, None)] {
            node.store.handle_timeout(now, &mut node.channels);
            assert_eq!(node.store.snapshots.trim_limit(ID), limit);
        }
        node.sync();
        assert!(matches!(
            node.reads[..],
            [(_, Read::CloseSnapshot { id: 1, .. })]
        ));
    }
}
