//! Golden samples of channels, log frames and claims, and mutations of them.

use scripts_golden::{Samples, assert_every_variant, check_decoder};
use wire_message::ClientId;

use super::*;
use crate::protocol::{ChunkHeader, SnapshotId, SnapshotMessage};
use crate::{
    AppendHeader, Claim, ClaimNumber, Entry, Epoch, LogId, LogIndex, Message, PartitionId,
};

const PARTITION: PartitionId = PartitionId(0x0102);
const EPOCH: Epoch = Epoch(0x0304);

fn log_id(epoch: u64, index: u64) -> LogId {
    LogId {
        epoch: Epoch(epoch),
        index: LogIndex(index),
    }
}

fn entry(epoch: u64, data: &'static str) -> Entry {
    Entry {
        epoch: Epoch(epoch),
        data: data.into(),
    }
}

fn append(previous: LogId, committed: u64, entries: Vec<Entry>) -> Message {
    Message::Append(
        AppendHeader {
            epoch: EPOCH,
            previous,
            committed: LogIndex(committed),
        },
        entries,
    )
}

fn ack(matched: u64, synced: u64, committed: u64) -> Message {
    Message::Ack {
        epoch: EPOCH,
        matched: LogIndex(matched),
        synced: LogIndex(synced),
        committed: LogIndex(committed),
    }
}

fn reject(hint: u64) -> Message {
    Message::Reject {
        epoch: EPOCH,
        hint: LogIndex(hint),
    }
}

fn chunk(chunk: u64, is_last: bool) -> ChunkHeader {
    ChunkHeader {
        epoch: EPOCH,
        snapshot: SnapshotId(2),
        chunk,
        trimmed: log_id(4, 5),
        applied: log_id(6, 7),
        is_last,
    }
}

#[test]
fn log_frames_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "log");
    let messages = [
        (
            "append",
            append(log_id(5, 7), 6, vec![entry(8, ""), entry(9, "data")]),
        ),
        ("probe", append(log_id(0, 0), 0, Vec::new())),
        ("ack", ack(9, 8, 7)),
        ("ack-empty", ack(0, 0, 0)),
        ("reject", reject(5)),
    ];
    assert_every_variant!(
        &messages,
        (_, Message::Append(..)),
        (_, Message::Ack { .. }),
        (_, Message::Reject { .. })
    );
    for (name, message) in messages {
        let mut encoded = Vec::new();
        codec::encode(PARTITION, &message, &mut encoded);
        let sample = samples.pin(name, &encoded);
        assert!(!codec::is_snapshot(&sample), "{name}");
        assert_eq!(codec::decode(sample.into()), Ok((PARTITION, message)));
    }
    let messages = [
        (
            "chunk-first",
            SnapshotMessage::Chunk(chunk(0, false), "data".into()),
        ),
        (
            "chunk-last",
            SnapshotMessage::Chunk(chunk(3, true), "".into()),
        ),
        ("chunk-ack", SnapshotMessage::Ack(chunk(3, true))),
    ];
    assert_every_variant!(
        &messages,
        (_, SnapshotMessage::Chunk(..)),
        (_, SnapshotMessage::Ack(_))
    );
    for (name, message) in messages {
        let mut encoded = Vec::new();
        codec::encode_snapshot(PARTITION, &message, &mut encoded);
        let sample = samples.pin(name, &encoded);
        assert!(codec::is_snapshot(&sample), "{name}");
        assert_eq!(
            codec::decode_snapshot(sample.into()),
            Ok((PARTITION, message))
        );
    }
}

#[test]
fn claims_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "claim");
    let claim = Claim {
        client: 0x0102_0304_0506_0708,
        number: ClaimNumber(0x090a),
    };
    let messages = [
        ("request", ClaimMessage::Request(ClientId::new("gerät"))),
        ("report", ClaimMessage::Report(ClientId::new("meter-7"))),
        ("release", ClaimMessage::Release),
        ("granted", ClaimMessage::Granted),
        ("granted-after-eviction", ClaimMessage::GrantedAfterEviction),
        ("hosted", ClaimMessage::Hosted),
        ("evicted", ClaimMessage::Evicted),
        ("superseded", ClaimMessage::Superseded),
    ];
    assert_every_variant!(
        messages.iter().map(|it| &it.1),
        ClaimMessage::Request(_),
        ClaimMessage::Report(_),
        ClaimMessage::Release,
        ClaimMessage::Granted,
        ClaimMessage::GrantedAfterEviction,
        ClaimMessage::Hosted,
        ClaimMessage::Evicted,
        ClaimMessage::Superseded
    );
    for (name, message) in messages {
        let mut encoded = Vec::new();
        message.encode(claim, &mut encoded);
        assert_eq!(
            ClaimMessage::decode(&samples.pin(name, &encoded)),
            Ok((claim, message))
        );
    }
}

#[test]
fn the_framing_of_each_service_matches_its_sample() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "channel");
    let services = [
        ("ping", Service::Ping),
        ("log", Service::Log),
        ("claim", Service::Claim),
        ("proxy", Service::Proxy),
        ("retained", Service::Retained),
        ("buffers", Service::Buffers),
        ("stream", Service::Stream),
    ];
    assert_every_variant!(
        services.map(|it| it.1),
        Service::Ping,
        Service::Log,
        Service::Claim,
        Service::Proxy,
        Service::Retained,
        Service::Buffers,
        Service::Stream
    );
    for (name, service) in services {
        let payload = if service == Service::Ping {
            ""
        } else {
            "payload"
        };
        let frames = [(service, Bytes::from(payload))];
        assert_eq!(receive(&samples.pin(name, &send(&frames)), 1), frames);
    }
}

#[test]
fn client_ids_keep_their_partitions_and_shards() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "partitions");
    let stream = store_model::stream_client("orders");
    for (name, client) in [
        ("empty", ""),
        ("ascii", "meter-7"),
        ("unicode", "gerät"),
        ("stream", stream.as_str()),
    ] {
        let partitions = [3, 64, 4096].map(|count| PartitionId::of(client, count));
        samples.pin_text(
            name,
            &format!("{:?}", partitions.map(|it| (it.0, it.shard(6).0))),
        );
    }
}

#[test]
fn mutated_channels_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "channel", |input| {
        allocation_counter::measure(|| channel(input)).bytes_max
    });
}

#[test]
fn mutated_log_frames_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "log", |input| {
        allocation_counter::measure(|| log(input)).bytes_max
    });
}

#[test]
fn mutated_claims_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "claim", |input| {
        allocation_counter::measure(|| claim(input)).bytes_max
    });
}
