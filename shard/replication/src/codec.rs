//! The encoding of messages between replicas. Integers are big-endian.
//!
//! ```text
//! partition 2 | kind 1 | four fields of 8 | for each entry: epoch 8, length 8, data
//! partition 2 | kind 1 | eight fields of 8 | data of a snapshot chunk
//! ```

use bytes::{Buf, BufMut, Bytes};
use cluster_link::link::Epoch;

use crate::channel::MalformedFrame;
use crate::log::{Entry, LogId};
use crate::log_index::LogIndex;
use crate::map::PartitionId;
use crate::protocol::{AppendHeader, ChunkHeader, Message, SnapshotId, SnapshotMessage};

const APPEND: u8 = 0;
const ACK: u8 = 1;
const REJECT: u8 = 2;
const CHUNK: u8 = 3;
const CHUNK_ACK: u8 = 4;

pub(crate) fn encode(partition: PartitionId, message: &Message, out: &mut Vec<u8>) {
    let (kind, fields) = match *message {
        Message::Append(header, _) => {
            let LogId { epoch, index } = header.previous;
            (
                APPEND,
                [header.epoch.0, epoch.0, index.0, header.committed.0],
            )
        }
        Message::Ack {
            epoch,
            matched,
            synced,
            committed,
        } => (ACK, [epoch.0, matched.0, synced.0, committed.0]),
        Message::Reject { epoch, hint } => (REJECT, [epoch.0, hint.0, 0, 0]),
    };
    out.put_u16(partition.0);
    out.put_u8(kind);
    out.extend_from_slice(fields.map(u64::to_be_bytes).as_flattened());
    if let Message::Append(_, entries) = message {
        for entry in entries {
            out.put_u64(entry.epoch.0);
            out.put_u64(entry.data.len() as u64);
            out.put_slice(&entry.data);
        }
    }
}

pub(crate) fn decode(mut frame: Bytes) -> Result<(PartitionId, Message), MalformedFrame> {
    let (partition, kind) = (PartitionId(frame.try_get_u16()?), frame.try_get_u8()?);
    let mut field = || frame.try_get_u64();
    let (epoch, first) = (Epoch(field()?), field()?);
    let (second, committed) = (LogIndex(field()?), LogIndex(field()?));
    let message = match kind {
        APPEND => {
            let previous = LogId {
                epoch: Epoch(first),
                index: second,
            };
            Message::Append(
                AppendHeader {
                    epoch,
                    previous,
                    committed,
                },
                decode_entries(frame)?,
            )
        }
        ACK => Message::Ack {
            epoch,
            matched: LogIndex(first),
            synced: second,
            committed,
        },
        REJECT => Message::Reject {
            epoch,
            hint: LogIndex(first),
        },
        _ => return Err(MalformedFrame),
    };
    Ok((partition, message))
}

pub(crate) fn is_snapshot(frame: &[u8]) -> bool {
    matches!(frame, [_, _, CHUNK | CHUNK_ACK, ..])
}

pub(crate) fn encode_snapshot(
    partition: PartitionId,
    message: &SnapshotMessage,
    out: &mut Vec<u8>,
) {
    let (kind, header, data): (_, _, &[u8]) = match message {
        SnapshotMessage::Chunk(header, data) => (CHUNK, header, &data[..]),
        SnapshotMessage::Ack(header) => (CHUNK_ACK, header, &[][..]),
    };
    let fields = [
        header.epoch.0,
        header.snapshot.0,
        header.chunk,
        header.trimmed.epoch.0,
        header.trimmed.index.0,
        header.applied.epoch.0,
        header.applied.index.0,
        u64::from(header.is_last),
    ];
    out.put_u16(partition.0);
    out.put_u8(kind);
    out.extend_from_slice(fields.map(u64::to_be_bytes).as_flattened());
    out.put_slice(data);
}

pub(crate) fn decode_snapshot(
    mut frame: Bytes,
) -> Result<(PartitionId, SnapshotMessage), MalformedFrame> {
    let (partition, kind) = (PartitionId(frame.try_get_u16()?), frame.try_get_u8()?);
    let mut field = || frame.try_get_u64();
    let header = ChunkHeader {
        epoch: Epoch(field()?),
        snapshot: SnapshotId(field()?),
        chunk: field()?,
        trimmed: LogId {
            epoch: Epoch(field()?),
            index: LogIndex(field()?),
        },
        applied: LogId {
            epoch: Epoch(field()?),
            index: LogIndex(field()?),
        },
        is_last: field()? != 0,
    };
    match kind {
        CHUNK => Ok((partition, SnapshotMessage::Chunk(header, frame))),
        CHUNK_ACK => Ok((partition, SnapshotMessage::Ack(header))),
        _ => Err(MalformedFrame),
    }
}

fn decode_entries(mut frame: Bytes) -> Result<Vec<Entry>, MalformedFrame> {
    let mut entries = Vec::new();
    while !frame.is_empty() {
        let epoch = Epoch(frame.try_get_u64()?);
        let length = usize::try_from(frame.try_get_u64()?).ok();
        let length = length.filter(|length| *length <= frame.len());
        let data = frame.split_to(length.ok_or(MalformedFrame)?);
        entries.push(Entry { epoch, data });
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_ones_are_malformed() {
        let (partition, epoch, committed) = (PartitionId(300), Epoch(9), LogIndex(3));
        let previous = LogId {
            epoch: Epoch(8),
            index: LogIndex(5),
        };
        let entries = vec![Entry {
            epoch,
            data: "data".into(),
        }];
        for message in [
            Message::Append(
                AppendHeader {
                    epoch,
                    previous,
                    committed,
                },
                entries,
            ),
            Message::Ack {
                epoch,
                matched: LogIndex(7),
                synced: LogIndex(6),
                committed,
            },
            Message::Reject {
                epoch,
                hint: LogIndex(4),
            },
        ] {
            let mut frame = Vec::new();
            encode(partition, &message, &mut frame);
            assert_eq!(decode(frame.clone().into()), Ok((partition, message)));
            frame.pop();
            assert_eq!(decode(frame.into()), Err(MalformedFrame));
        }
    }
}
