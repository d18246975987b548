//! The encoding of messages between replicas. Integers are big-endian.
//!
//! ```text
//! partition 2 | kind 1 | four fields of 8 | for each entry: epoch 8, length 8, data
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::channel::MalformedFrame;
use crate::log::{Entry, LogId};
use crate::map::{PartitionId, Version};
use crate::protocol::{AppendHeader, Message};

const APPEND: u8 = 0;
const ACK: u8 = 1;
const REJECT: u8 = 2;

pub(crate) fn encode(partition: PartitionId, message: &Message, out: &mut Vec<u8>) {
    let (kind, fields) = match *message {
        Message::Append(header, _) => {
            let LogId { epoch, index } = header.previous;
            (APPEND, [header.epoch.0, epoch.0, index, header.committed])
        }
        Message::Ack {
            epoch,
            matched,
            synced,
            committed,
        } => (ACK, [epoch.0, matched, synced, committed]),
        Message::Reject { epoch, hint } => (REJECT, [epoch.0, hint, 0, 0]),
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
    let (epoch, first, second, committed) = (Version(field()?), field()?, field()?, field()?);
    let message = match kind {
        APPEND => {
            let previous = LogId {
                epoch: Version(first),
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
            matched: first,
            synced: second,
            committed,
        },
        REJECT => Message::Reject { epoch, hint: first },
        _ => return Err(MalformedFrame),
    };
    Ok((partition, message))
}

fn decode_entries(mut frame: Bytes) -> Result<Vec<Entry>, MalformedFrame> {
    let mut entries = Vec::new();
    while !frame.is_empty() {
        let epoch = Version(frame.try_get_u64()?);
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
        let (partition, epoch, committed) = (PartitionId(300), Version(9), 3);
        let previous = LogId {
            epoch: Version(8),
            index: 5,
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
                matched: 7,
                synced: 6,
                committed,
            },
            Message::Reject { epoch, hint: 4 },
        ] {
            let mut frame = Vec::new();
            encode(partition, &message, &mut frame);
            assert_eq!(decode(frame.clone().into()), Ok((partition, message)));
            frame.pop();
            assert_eq!(decode(frame.into()), Err(MalformedFrame));
        }
    }
}
