//! Sorts the items of a source into bounded chunks, by destination partition.

use core::mem;
use std::collections::BTreeMap;
use std::io;

use shard_replication::PartitionId;
use store_model::{ImportPhase, ImportRecord, WallClock};
use store_rocks::ImportSource;
use tokio::sync::mpsc::Sender;

/// Bytes of a chunk, which its last item and a session's deliveries in flight may exceed. Full: the round is sent.
const CHUNK_BYTES_MAX: usize = 128 << 10;

/// Bytes of all chunks of a round. Full: the round is sent.
const ROUND_BYTES_MAX: usize = 8 << 20;

/// One chunk of encoded items per partition. All are committed before the next round is sent.
pub(super) type Round = BTreeMap<PartitionId, Vec<u8>>;

/// Reads the sessions or the messages of `source`, as `phase` selects, and sends them to `rounds`.
/// Blocks. Returns the number of damaged records.
pub(super) fn read(
    source: &ImportSource,
    phase: ImportPhase,
    partitions: u16,
    mut is_skipped: impl FnMut(Option<u16>, &ImportRecord) -> bool,
    rounds: &Sender<Round>,
) -> io::Result<u64> {
    let (mut round, mut bytes, mut is_full) = (Round::new(), 0, false);
    let damaged = source.items(phase, &mut |from, item| {
        if is_skipped(from, &item.record) {
            return Ok(());
        }
        // A delivery keeps its packet ID only in the chunk that creates its session.
        let is_in_flight =
            matches!(&item.record, ImportRecord::Entry(_, it) if it.queued.packet_id.is_some());
        if is_full && !is_in_flight {
            rounds
                .blocking_send(mem::take(&mut round))
                .map_err(io::Error::other)?;
            bytes = 0;
        }
        let chunk = round
            .entry(destination(&item.record, from, partitions))
            .or_default();
        let before = chunk.len();
        item.encode(WallClock::default(), chunk);
        bytes += chunk.len() - before;
        is_full = chunk.len() >= CHUNK_BYTES_MAX || bytes >= ROUND_BYTES_MAX;
        Ok(())
    })?;
    rounds.blocking_send(round).map_err(io::Error::other)?;
    Ok(damaged)
}

/// The partition that imports a record. Messages whose relative order matters go to the same one.
fn destination(record: &ImportRecord, from: Option<u16>, partitions: u16) -> PartitionId {
    let key = match record {
        ImportRecord::Entry(client, _) | ImportRecord::Stream(client, ..) => {
            return PartitionId::of(client.as_str(), partitions);
        }
        ImportRecord::Session(imported) => {
            return PartitionId::of(imported.session.client.as_str(), partitions);
        }
        ImportRecord::Outbox(_, message) => message.publisher().0,
        ImportRecord::Buffered(_) | ImportRecord::Group(..) | ImportRecord::Spooled(_) => 0,
    };
    let [high, low, ..] = key.to_be_bytes();
    PartitionId(from.unwrap_or(u16::from_be_bytes([high, low])) % partitions)
}
