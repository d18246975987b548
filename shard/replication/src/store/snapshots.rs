//! The snapshots that a shard sends as a leader, one acknowledged chunk at a time.
//!
//! Nothing is retransmitted. A stalled transfer is dropped, and the follower's next rejection starts another.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::link::Epoch;
use store_model::{Read, SnapshotChunk};
use wire_message::Instant;

use super::Slot;
use super::disk::Disk;
use super::recovery::Purpose;
use crate::channel::{Channels, Service};
use crate::codec;
use crate::limits::SNAPSHOTS_MAX;
use crate::log::LogId;
use crate::log_index::LogIndex;
use crate::map::{Member, PartitionId};
use crate::protocol::{ChunkHeader, SnapshotId, SnapshotMessage};
use crate::replica::Replica;

#[derive(Debug)]
pub(super) struct Snapshots {
    timeout: Duration,
    last: SnapshotId,
    /// By snapshot ID; at most one per partition and follower.
    transfers: BTreeMap<SnapshotId, Transfer>,
}

#[derive(Debug)]
struct Transfer {
    partition: PartitionId,
    to: Member,
    /// Of the chunk that is being read, or was sent last.
    header: ChunkHeader,
    stage: Stage,
    /// The entries after this index are not trimmed.
    synced: LogIndex,
    progressed_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Reading,
    AwaitingAck,
    /// The follower gets the entries after the snapshot.
    CatchingUp,
}

impl Snapshots {
    pub(super) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            last: SnapshotId(0),
            transfers: BTreeMap::new(),
        }
    }

    /// The last index of a log that no transfer needs; `None` without a transfer.
    pub(super) fn trim_limit(&self, partition: PartitionId) -> Option<LogIndex> {
        let own = self
            .transfers
            .values()
            .filter(|it| it.partition == partition);
        own.map(|it| it.synced).min()
    }

    /// Starts a transfer if the follower needs one, and there is room.
    pub(super) fn offer(
        &mut self,
        partition: PartitionId,
        to: Member,
        replica: &Replica,
        now: Instant,
        disk: &mut Disk<Purpose>,
    ) {
        let Some(follower) = replica.follower(to).filter(|it| it.needs_snapshot) else {
            return;
        };
        let exists = self
            .transfers
            .values()
            .any(|it| (it.partition, it.to) == (partition, to));
        let active = self
            .transfers
            .values()
            .filter(|it| it.to == to && it.stage != Stage::CatchingUp)
            .count();
        if exists || active >= SNAPSHOTS_MAX {
            return;
        }
        self.last.0 += 1;
        let header = ChunkHeader {
            epoch: follower.epoch,
            snapshot: self.last,
            chunk: 0,
            trimmed: replica.trimmed(),
            applied: LogId::default(),
            is_last: false,
        };
        let transfer = Transfer {
            partition,
            to,
            header,
            stage: Stage::Reading,
            synced: follower.synced,
            progressed_at: now,
        };
        transfer.read(disk);
        self.transfers.insert(self.last, transfer);
    }

    /// Sends a chunk that was read. Without one, the transfer ends.
    pub(super) fn handle_read(
        &mut self,
        id: SnapshotId,
        chunk: Option<SnapshotChunk>,
        now: Instant,
        disk: &mut Disk<Purpose>,
        channels: &mut Channels,
    ) {
        let Some(transfer) = self
            .transfers
            .get_mut(&id)
            .filter(|it| it.stage == Stage::Reading)
        else {
            return;
        };
        let Some(chunk) = chunk else {
            transfer.close(disk);
            self.transfers.remove(&id);
            return;
        };
        transfer.header.applied = LogId {
            epoch: Epoch(chunk.epoch),
            index: LogIndex(chunk.index),
        };
        transfer.header.is_last = chunk.is_last;
        (transfer.stage, transfer.progressed_at) = (Stage::AwaitingAck, now);
        if let Some(to) = channels.route(transfer.to, transfer.partition) {
            channels.send_bodies(to, &chunk.bodies);
        }
        let message = SnapshotMessage::Chunk(transfer.header, chunk.data);
        send_snapshot(transfer.to, transfer.partition, &message, channels);
    }

    pub(super) fn handle_ack(
        &mut self,
        from: Member,
        header: ChunkHeader,
        now: Instant,
        disk: &mut Disk<Purpose>,
    ) {
        if let Some(transfer) = self.transfers.get_mut(&header.snapshot)
            && (transfer.to, transfer.header, transfer.stage) == (from, header, Stage::AwaitingAck)
        {
            transfer.progressed_at = now;
            if header.is_last {
                transfer.stage = Stage::CatchingUp;
            } else {
                transfer.stage = Stage::Reading;
                transfer.header.chunk += 1;
                transfer.read(disk);
            }
        }
    }

    /// Drops the transfers that are finished, stalled, or of an earlier epoch.
    pub(super) fn expire(
        &mut self,
        slots: &BTreeMap<PartitionId, Slot>,
        now: Instant,
        disk: &mut Disk<Purpose>,
    ) {
        self.transfers.retain(|_, transfer| {
            let slot = &slots[&transfer.partition];
            let follower = slot.replica.follower(transfer.to);
            let Some(follower) = follower.filter(|it| it.epoch == transfer.header.epoch) else {
                transfer.close(disk);
                return false;
            };
            if follower.synced > transfer.synced {
                (transfer.synced, transfer.progressed_at) = (follower.synced, now);
            }
            let is_stalled = transfer.stage != Stage::Reading
                && now.since(transfer.progressed_at) >= self.timeout;
            let has_ended = is_stalled || follower.synced >= slot.tail.applied();
            if has_ended || !follower.needs_snapshot {
                transfer.close(disk);
            }
            !has_ended
        });
    }
}

impl Transfer {
    fn read(&self, disk: &mut Disk<Purpose>) {
        let (partition, id) = (self.partition.0, self.header.snapshot);
        disk.read(
            Purpose::Snapshot(id),
            Read::Snapshot {
                partition,
                id: id.0,
                is_first: self.header.chunk == 0,
            },
        );
    }

    /// Releases the store's snapshot, unless that has happened.
    fn close(&mut self, disk: &mut Disk<Purpose>) {
        if self.stage != Stage::CatchingUp {
            self.stage = Stage::CatchingUp;
            let (partition, id) = (self.partition.0, self.header.snapshot);
            disk.read(
                Purpose::Snapshot(id),
                Read::CloseSnapshot {
                    partition,
                    id: id.0,
                },
            );
        }
    }
}

pub(super) fn send_snapshot(
    to: Member,
    partition: PartitionId,
    message: &SnapshotMessage,
    channels: &mut Channels,
) {
    if let Some(to) = channels.route(to, partition) {
        channels.send(to, Service::Log, |out| {
            codec::encode_snapshot(partition, message, out);
        });
    }
}
