//! Fuzz targets of the codecs. Each panics if a decoded value does not survive a round trip.

#![allow(
    clippy::missing_panics_doc,
    reason = "a panic is how a target reports a defect"
)]

#[cfg(test)]
mod tests;

use bytes::Bytes;
use cluster_link::NodeId;
use wire_message::ShardId;

use crate::{Channels, ClaimMessage, Endpoint, Incarnation, Service, codec};

const PEER: Endpoint = Endpoint {
    node: NodeId([1; 16]),
    shard: ShardId(0),
};

/// The bytes of a channel give the same frames however they are split.
pub fn channel(input: &[u8]) {
    let whole = receive(input, usize::MAX);
    assert_eq!(receive(input, 1 + input.len() % 7), whole);
    assert_eq!(receive(&send(&whole), usize::MAX), whole);
}

/// A frame of [`Service::Log`].
pub fn log(input: &[u8]) {
    let (frame, mut encoded) = (Bytes::copy_from_slice(input), Vec::new());
    if codec::is_snapshot(input) {
        if let Ok((partition, message)) = codec::decode_snapshot(frame) {
            codec::encode_snapshot(partition, &message, &mut encoded);
            assert_eq!(
                codec::decode_snapshot(encoded.into()),
                Ok((partition, message))
            );
        }
    } else if let Ok((partition, message)) = codec::decode(frame) {
        codec::encode(partition, &message, &mut encoded);
        assert_eq!(codec::decode(encoded.into()), Ok((partition, message)));
    }
}

/// A frame of [`Service::Claim`].
pub fn claim(input: &[u8]) {
    if let Ok((claim, message)) = ClaimMessage::decode(input) {
        let mut encoded = Vec::new();
        message.encode(claim, &mut encoded);
        assert_eq!(ClaimMessage::decode(&encoded), Ok((claim, message)));
    }
}

fn opened() -> Channels {
    let mut channels = Channels::default();
    channels.open(PEER, Incarnation(1), 1);
    channels
}

fn send(frames: &[(Service, Bytes)]) -> Vec<u8> {
    let (mut channels, mut bytes) = (opened(), Vec::new());
    for (service, payload) in frames {
        channels.send(PEER, *service, |out| out.extend_from_slice(payload));
    }
    channels.take_output(PEER, usize::MAX, &mut bytes);
    bytes
}

/// The frames before the first malformed one.
fn receive(bytes: &[u8], chunk_bytes: usize) -> Vec<(Service, Bytes)> {
    let (mut channels, mut frames) = (opened(), Vec::new());
    for chunk in bytes.chunks(chunk_bytes) {
        channels.receive(PEER, chunk);
        while let Some(frame) = channels.next_frame(PEER).transpose() {
            let Ok(frame) = frame else { return frames };
            frames.push(frame);
        }
    }
    frames
}
