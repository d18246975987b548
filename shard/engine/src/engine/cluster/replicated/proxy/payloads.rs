//! Keeps a large payload shared on both nodes of proxied connections, although it crosses the channel once for each.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use shard_replication::{Channels, Endpoint};
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId, TopicRef};
use wire_mqtt::{PacketType, Publish, Side, Version};

use super::codec::{Response, Stream};
use super::proxied::take_packet;
use crate::engine::cluster::replicated::limits::{PROXY_PAYLOAD_BYTES_MAX, PROXY_PAYLOADS_MAX};
use crate::interface::{Output, Outputs};
use crate::key::ConnectionKey;
use crate::limits::SHARED_PAYLOAD_MIN;
use crate::routing::index;

/// The leader's output that waits for room in a channel. The send limit bounds it for each connection.
#[derive(Debug, Default)]
pub(super) struct HeldOutput {
    by_stream: BTreeMap<Stream, Held>,
    by_channel: BTreeMap<Endpoint, ChannelShare>,
}

/// The part of a channel that payloads may fill, however much else it carries.
#[derive(Debug, Default)]
struct ChannelShare {
    /// The streams that wait, in the order of their arrival.
    streams: VecDeque<Stream>,
    /// The bytes written since the channel last had none of them.
    bytes: usize,
    /// The position in the channel at which they end.
    end: usize,
}

/// Whole packets of one stream.
#[derive(Debug, Default)]
struct Held {
    copied: Vec<u8>,
    /// Each with the offset in `copied` at which it belongs.
    payloads: Vec<(usize, Arc<Message>)>,
    close: Option<Response<'static>>,
}

impl HeldOutput {
    /// Writes the packets of `sends` to the channel, now or later.
    pub(super) fn send(
        &mut self,
        stream: Stream,
        sends: &[Output],
        bytes: &[u8],
        channels: &mut Channels,
    ) {
        let is_payload = |it: &Output| matches!(it, Output::SendPayload { .. });
        if !self.by_stream.contains_key(&stream) && !sends.iter().any(is_payload) {
            return stream.respond_packets(channels, |frame| {
                for send in sends {
                    append_copied(send, bytes, frame);
                }
            });
        }
        let held = self.by_stream.entry(stream).or_insert_with(|| {
            self.by_channel
                .entry(stream.peer)
                .or_default()
                .streams
                .push_back(stream);
            Held::default()
        });
        for send in sends {
            append_copied(send, bytes, &mut held.copied);
            if let Output::SendPayload { message, .. } = send {
                held.payloads.push((held.copied.len(), Arc::clone(message)));
            }
        }
        self.flush(channels);
    }

    /// Ends a stream after its packets.
    pub(super) fn close(&mut self, stream: Stream, got_disconnect: bool, channels: &mut Channels) {
        let close = Response::Close { got_disconnect };
        match self.by_stream.get_mut(&stream) {
            Some(held) => held.close = Some(close),
            None => stream.respond(&close, channels),
        }
    }

    /// Whether [`Self::flush`] has something to do.
    pub(super) fn can_flush(&self, channels: &Channels) -> bool {
        let is_ready = |(to, it): (&Endpoint, &ChannelShare)| {
            !it.streams.is_empty() && channels.unsent(*to).start >= it.end
        };
        !self.by_stream.is_empty() && self.by_channel.iter().any(is_ready)
    }

    /// Writes to the channels as far as they have room.
    pub(super) fn flush(&mut self, channels: &mut Channels) {
        for (to, share) in &mut self.by_channel {
            if channels.unsent(*to).start >= share.end {
                share.bytes = 0;
            }
            while share.bytes < PROXY_PAYLOAD_BYTES_MAX
                && let Some(stream) = share.streams.pop_front()
                && let Some(held) = self.by_stream.remove(&stream)
            {
                let start = channels.unsent(*to).end;
                stream.respond_packets(channels, |frame| held.write(frame));
                if let Some(close) = &held.close {
                    stream.respond(close, channels);
                }
                share.end = channels.unsent(*to).end;
                share.bytes += share.end - start;
            }
        }
    }

    /// Discards the output for a closed channel.
    pub(super) fn forget_channel(&mut self, peer: Endpoint) {
        for stream in self.by_channel.remove(&peer).unwrap_or_default().streams {
            self.by_stream.remove(&stream);
        }
    }
}

impl Held {
    fn write(&self, frame: &mut Vec<u8>) {
        let mut start = 0;
        for (offset, message) in &self.payloads {
            frame.extend_from_slice(&self.copied[start..*offset]);
            frame.extend_from_slice(message.payload());
            start = *offset;
        }
        frame.extend_from_slice(&self.copied[start..]);
    }
}

fn append_copied(send: &Output, bytes: &[u8], frame: &mut Vec<u8>) {
    if let Output::Send {
        range, packet_id, ..
    } = send
    {
        let start = frame.len();
        frame.extend_from_slice(&bytes[range.start as usize..range.end as usize]);
        if let Some((offset, id)) = packet_id {
            frame[start + *offset as usize..][..2].copy_from_slice(&id.value().to_be_bytes());
        }
    }
}

/// The large payloads that the accepting shard is still sending, the latest first.
#[derive(Debug, Default)]
pub(super) struct RecentPayloads(VecDeque<Weak<Message>>);

impl RecentPayloads {
    /// Passes whole packets of the leader to the driver.
    pub(super) fn send(
        &mut self,
        key: ConnectionKey,
        version: Version,
        mut packets: &[u8],
        out: &mut Outputs,
    ) {
        let mut rest = packets;
        while rest.len() > SHARED_PAYLOAD_MIN
            && let Some(packet) = take_packet(&mut rest, u32::MAX)
        {
            if let Some(message) = self.share(packet, version) {
                let copied = packets.len() - rest.len() - message.payload().len();
                send_copy(key, &packets[..copied], out);
                out.actions.push(Output::SendPayload {
                    connection: key,
                    message,
                });
                packets = rest;
            }
        }
        if !packets.is_empty() {
            send_copy(key, packets, out);
        }
    }

    /// A message with the payload of `packet`, if that is a large PUBLISH.
    fn share(&mut self, packet: &[u8], version: Version) -> Option<Arc<Message>> {
        if packet.len() <= SHARED_PAYLOAD_MIN
            || PacketType::of(packet[0]) != Some(PacketType::Publish)
        {
            return None;
        }
        let publish = Publish::decode(packet, version, Side::Client).ok();
        let publish = publish.filter(|it| it.payload.len() >= SHARED_PAYLOAD_MIN)?;
        let mut recent = self.0.iter().filter_map(Weak::upgrade);
        if let Some(known) = recent.find(|it| it.payload() == publish.payload) {
            return Some(known);
        }
        // Only its payload is used.
        let topic = TopicRef::new("/").ok()?;
        let message = MessageRef {
            topic,
            payload: publish.payload,
            properties: &[],
            qos: publish.qos,
            retain: false,
            expiry: Expiry::NEVER,
            received_at: Instant::ZERO,
            publisher: PublisherId::BROKER,
            provenance: Provenance::NONE,
        };
        let message = Arc::new(message.to_message());
        self.0.retain(|it| it.strong_count() > 0);
        self.0.truncate(PROXY_PAYLOADS_MAX - 1);
        self.0.push_front(Arc::downgrade(&message));
        Some(message)
    }
}

fn send_copy(key: ConnectionKey, bytes: &[u8], out: &mut Outputs) {
    let start = index(out.bytes.len());
    out.bytes.extend_from_slice(bytes);
    out.send(key, start..index(out.bytes.len()), None);
}
