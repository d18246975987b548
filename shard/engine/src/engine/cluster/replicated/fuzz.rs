//! Fuzz targets of the codecs between nodes. Each panics if a decoded value does not survive a round trip.

#![allow(
    clippy::missing_panics_doc,
    reason = "a panic is how a target reports a defect"
)]

#[cfg(test)]
mod tests;

use bytes::Bytes;
use cluster_link::NodeId;
use shard_replication::{Channels, Endpoint, Incarnation, Service};
use store_model::{UnixMillis, WallClock};
use wire_message::{
    Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, ShardId, TopicRef,
};

use super::buffers::{Levels, decode_entry, encode_entry};
use super::proxy::codec::{Frame, Stream};
use crate::engine::publish::{add_header, split_header};
use crate::interface::StreamRpc;

const PEER: Endpoint = Endpoint {
    node: NodeId([1; 16]),
    shard: ShardId(0),
};
const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

/// A frame of a proxied connection.
pub fn proxy(input: &[u8]) {
    let mut rest = Bytes::copy_from_slice(input);
    if let Ok(stream) = Stream::decode(PEER, &mut rest)
        && let Ok(frame) = Frame::decode(&rest)
    {
        let mut encoded = encode_proxy(stream, &frame);
        assert_eq!(Stream::decode(PEER, &mut encoded), Ok(stream));
        assert_eq!(Frame::decode(&encoded), Ok(frame));
    }
}

/// A request or reply about a stream.
pub fn stream(input: &[u8]) {
    if let Some(rpc) = StreamRpc::decode(input, CLOCK) {
        let mut encoded = Vec::new();
        rpc.encode(CLOCK, &mut encoded);
        assert_eq!(StreamRpc::decode(&encoded, CLOCK), Some(rpc));
    }
}

/// The input as assignments to groups, as an entry of an action buffer, and as the levels of buffers.
pub fn envelope(input: &[u8]) {
    if let Some((assignments, rest)) = split_header(&message(input)) {
        let encoded = add_header(&assignments, &rest);
        assert_eq!(split_header(&encoded), Some((assignments, rest)));
    }
    if let Some(entry) = decode_entry(0, input) {
        assert_eq!(encode_entry(&entry, Instant::ZERO).payload(), input);
    }
    let received = Levels::default().receive(PEER, input);
    assert_eq!(received.is_ok(), input.len().is_multiple_of(16));
}

fn message(payload: &[u8]) -> Message {
    let topic = TopicRef::new("site/7");
    let message = MessageRef {
        topic: topic.expect("the topic is valid"),
        payload,
        properties: &[1, 1],
        qos: Qos::AtLeastOnce,
        retain: true,
        expiry: Expiry::at(Instant::from_secs(60)),
        received_at: Instant::from_secs(2),
        publisher: PublisherId(0x0102_0304_0506_0708),
        provenance: Provenance::NONE,
    };
    message.to_message()
}

fn encode_proxy(stream: Stream, frame: &Frame<'_>) -> Bytes {
    sent(Service::Proxy, |channels| match frame {
        Frame::Request(request) => stream.request(request, channels),
        Frame::Response(response) => stream.respond(response, channels),
    })
}

/// The payload of the frame that `send` queues for [`PEER`].
fn sent(service: Service, send: impl FnOnce(&mut Channels)) -> Bytes {
    let (mut channels, mut bytes) = (Channels::default(), Vec::new());
    channels.open(PEER, Incarnation(1), 1);
    send(&mut channels);
    channels.take_output(PEER, usize::MAX, &mut bytes);
    channels.receive(PEER, &bytes);
    let frame = channels.next_frame(PEER).ok().flatten();
    let (received, payload) = frame.expect("a whole frame was sent");
    assert_eq!(received, service);
    payload
}
