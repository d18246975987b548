//! Payloads of data frames: messages, interest updates and RPCs.
//!
//! ```text
//! kind 1 | length-prefixed metadata archive | message bytes | trailer that earlier versions skip
//!
//! trailer: received at 8 | flags 1 | length 2 | provenance
//! ```
//!
//! A trailer ends after the last part that is needed.

use std::borrow::Cow;

use rkyv::{Archive, Serialize};
use wire_message::{ShardId, append};

use super::frame::{self, FRAME_ROOM};
use super::{Content, DeliveryTag, LinkError, Rpc};

/// The content of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload<'a> {
    /// Interest, for one shard of the receiver.
    Interest(ShardId, Content),
    /// An RPC for one shard of the receiver.
    Rpc(ShardId, Cow<'a, Rpc>),
    /// A message.
    Message(MessagePayload<'a>),
    /// A batch of fast-path PUBLISH packets from one client.
    Packets(PacketsPayload<'a>),
}

/// A message for the sessions of the receiving node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessagePayload<'a> {
    /// The topic name.
    pub topic: &'a [u8],
    /// Encoded properties.
    pub properties: &'a [u8],
    /// The application payload.
    pub payload: &'a [u8],
    /// The publisher's ID.
    pub publisher: u64,
    /// Seconds until the message expires; `None`: never.
    pub expiry_s: Option<u32>,
    /// Quality of service, 0 to 2.
    pub qos: u8,
    /// The RETAIN flag.
    pub retain: bool,
    /// Whether ordinary subscriptions get it.
    pub plain: bool,
    /// Shared subscriptions of which one member gets it, by their hashes.
    pub groups: Vec<u64>,
    /// Unix time in milliseconds at which the origin node received it, by that node's clock; `None` from earlier
    /// versions. Encoded after the payload.
    pub received_at: Option<u64>,
    /// The encoded [`wire_message::Provenance`]. It is sent only with `received_at`.
    pub provenance: &'a [u8],
    /// Requests a [`Content::Confirm`]. Encoded first, under a separate kind.
    pub tag: Option<DeliveryTag>,
    /// Whether the receiver may delay and batch the acknowledgement, because nothing waits for it.
    pub is_lazy_ack: bool,
}

/// Raw PUBLISH packets of one client, in arrival order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketsPayload<'a> {
    /// The publisher's ID.
    pub publisher: u64,
    /// Whether they are packets of MQTT 5.0.
    pub is_v5: bool,
    /// The packets.
    pub bytes: &'a [u8],
    /// See [`MessagePayload::received_at`].
    pub received_at: Option<u64>,
    /// See [`MessagePayload::is_lazy_ack`].
    pub is_lazy_ack: bool,
}

impl PacketsPayload<'_> {
    /// Headroom needed before the packets to build a frame in place.
    pub const ROOM: usize = FRAME_ROOM + PACKETS_HEAD;

    /// Maximum size of the trailer after the packets.
    pub const END: usize = 8 + 1;

    /// Builds a frame for [`super::Sender::push_frame`] in place. The packets follow [`Self::ROOM`] bytes of headroom
    /// in `frame`; `self.bytes` is ignored.
    ///
    /// # Panics
    ///
    /// If the headroom is missing.
    pub fn frame(&self, frame: &mut Vec<u8>) {
        self.enclose(frame, FRAME_ROOM);
    }

    /// Writes the header and trailer around the packets at the end of `out`. The headroom begins at `start`.
    fn enclose(&self, out: &mut Vec<u8>, start: usize) {
        let (head, packets) = out[start..].split_at_mut(PACKETS_HEAD);
        let metadata = PacketsV1 {
            publisher: self.publisher,
            bytes: length(packets),
            is_v5: self.is_v5,
        };
        let (begin, archive) = head.split_at_mut(1 + 4);
        begin[0] = PACKETS;
        begin[1..].copy_from_slice(&length(archive).to_le_bytes());
        frame::put_into(&metadata, archive);
        write_trailer(self.received_at, self.is_lazy_ack, &[], out);
    }
}

#[derive(Archive, Serialize)]
struct MessageV1 {
    publisher: u64,
    topic_bytes: u32,
    properties_bytes: u32,
    payload_bytes: u32,
    /// [`NO_EXPIRY`]: it does not expire.
    expiry_s: u32,
    qos: u8,
    retain: bool,
    plain: bool,
    groups: Vec<u64>,
}

#[derive(Archive, Serialize)]
struct PacketsV1 {
    publisher: u64,
    bytes: u32,
    is_v5: bool,
}

/// Size of a batch header: the kind and a length-prefixed archive.
const PACKETS_HEAD: usize = 1 + 4 + size_of::<ArchivedPacketsV1>();

const NO_EXPIRY: u32 = u32::MAX;

/// The flag that the acknowledgement may be delayed.
const LAZY_ACK: u8 = 1;
/// The flag that a provenance follows.
const PROVENANCE: u8 = 2;

const INTEREST: u8 = 0;
const MESSAGE: u8 = 1;
const PACKETS: u8 = 2;
const RPC: u8 = 3;
/// A message after a header that is ignored. Never sent: it occurs only in frames that store formats 1 and 2
/// queued on disk.
const RELAYED_MESSAGE: u8 = 4;
const RELAY_HEADER_BYTES: usize = 24;
const TAGGED_MESSAGE: u8 = 5;

impl<'a> Payload<'a> {
    /// Whether the receiver may delay the acknowledgement.
    #[must_use]
    pub fn is_lazy_ack(&self) -> bool {
        match self {
            Self::Interest(_, Content::Stamped(_, content)) => {
                matches!(**content, Content::Confirm(_))
            }
            Self::Interest(..) | Self::Rpc(..) => false,
            Self::Message(message) => message.is_lazy_ack,
            Self::Packets(packets) => packets.is_lazy_ack,
        }
    }

    /// Appends the encoded payload, for [`super::Sender::push`].
    ///
    /// # Panics
    ///
    /// If a field has 4 GiB or more, which no MQTT packet allows.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Interest(shard, content) => {
                out.extend([INTEREST, shard.0]);
                content.write(out);
            }
            Self::Rpc(shard, rpc) => {
                out.extend([RPC, shard.0]);
                rpc.write(out);
            }
            Self::Message(message) => {
                let metadata = MessageV1 {
                    publisher: message.publisher,
                    topic_bytes: length(message.topic),
                    properties_bytes: length(message.properties),
                    payload_bytes: length(message.payload),
                    expiry_s: message.expiry_s.unwrap_or(NO_EXPIRY),
                    qos: message.qos,
                    retain: message.retain,
                    plain: message.plain,
                    groups: message.groups.clone(),
                };
                if let Some(tag) = message.tag {
                    out.push(TAGGED_MESSAGE);
                    tag.write(out);
                } else {
                    out.push(MESSAGE);
                }
                frame::put(&metadata, out);
                for part in [message.topic, message.properties, message.payload] {
                    append(out, part);
                }
                write_trailer(
                    message.received_at,
                    message.is_lazy_ack,
                    message.provenance,
                    out,
                );
            }
            Self::Packets(packets) => {
                let start = out.len();
                out.extend([0; PACKETS_HEAD]);
                append(out, packets.bytes);
                packets.enclose(out, start);
            }
        }
    }

    /// Decodes a payload from [`super::Receiver::handle_bytes`]; `None` for a kind from a later version.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn read(content: &'a [u8]) -> Result<Option<Self>, LinkError> {
        let (kind, body) = content.split_first().ok_or(LinkError::Malformed)?;
        match *kind {
            INTEREST => {
                let (shard, body) = body.split_first().ok_or(LinkError::Malformed)?;
                let content = Content::read(body)?;
                Ok(content.map(|content| Self::Interest(ShardId(*shard), content)))
            }
            RPC => {
                let (shard, body) = body.split_first().ok_or(LinkError::Malformed)?;
                let rpc = Rpc::read(body)?.map(Cow::Owned);
                Ok(rpc.map(|rpc| Self::Rpc(ShardId(*shard), rpc)))
            }
            MESSAGE => read_message(body).map(|message| Some(Self::Message(message))),
            RELAYED_MESSAGE => {
                let message_body = body.get(RELAY_HEADER_BYTES..).ok_or(LinkError::Malformed)?;
                let message = read_message(message_body)?;
                Ok(Some(Self::Message(message)))
            }
            TAGGED_MESSAGE => {
                let (tag, body) = DeliveryTag::read(body)?;
                let mut message = read_message(body)?;
                message.tag = Some(tag);
                Ok(Some(Self::Message(message)))
            }
            PACKETS => {
                let metadata = frame::read::<ArchivedPacketsV1>(body)?;
                let mut rest = after_archive(body)?;
                Ok(Some(Self::Packets(PacketsPayload {
                    publisher: metadata.publisher.to_native(),
                    is_v5: metadata.is_v5,
                    bytes: take_field(&mut rest, metadata.bytes.to_native())?,
                    received_at: rest.first_chunk().map(|at| u64::from_le_bytes(*at)),
                    is_lazy_ack: read_trailer(rest).0,
                })))
            }
            _ => Ok(None),
        }
    }
}

fn read_message(body: &[u8]) -> Result<MessagePayload<'_>, LinkError> {
    let metadata = frame::read::<ArchivedMessageV1>(body)?;
    let mut rest = after_archive(body)?;
    let expiry_s = metadata.expiry_s.to_native();
    let topic = take_field(&mut rest, metadata.topic_bytes.to_native())?;
    let properties = take_field(&mut rest, metadata.properties_bytes.to_native())?;
    let payload = take_field(&mut rest, metadata.payload_bytes.to_native())?;
    let (is_lazy_ack, provenance) = read_trailer(rest);
    Ok(MessagePayload {
        topic,
        properties,
        payload,
        publisher: metadata.publisher.to_native(),
        expiry_s: Some(expiry_s).filter(|seconds| *seconds != NO_EXPIRY),
        qos: metadata.qos,
        retain: metadata.retain,
        plain: metadata.plain,
        groups: metadata
            .groups
            .iter()
            .map(|hash| hash.to_native())
            .collect(),
        received_at: rest.first_chunk().map(|at| u64::from_le_bytes(*at)),
        provenance,
        tag: None,
        is_lazy_ack,
    })
}

/// Whether the acknowledgement may be delayed, and the provenance. Frames that earlier releases queued on disk have other
/// bytes after the timestamp, so only an exact match counts.
fn read_trailer(trailer: &[u8]) -> (bool, &[u8]) {
    match trailer.get(8..) {
        Some([LAZY_ACK]) => (true, &[]),
        Some([flags, low, high, provenance @ ..])
            if flags & !LAZY_ACK == PROVENANCE
                && usize::from(u16::from_le_bytes([*low, *high])) == provenance.len() =>
        {
            (flags & LAZY_ACK != 0, provenance)
        }
        _ => (false, &[]),
    }
}

/// Appends the optional trailer, which the first protocol version lacks.
fn write_trailer(
    received_at: Option<u64>,
    is_lazy_ack: bool,
    provenance: &[u8],
    out: &mut Vec<u8>,
) {
    let Some(at) = received_at else { return };
    out.extend(at.to_le_bytes());
    if let Ok(length @ 1..) = u16::try_from(provenance.len()) {
        out.push(PROVENANCE | if is_lazy_ack { LAZY_ACK } else { 0 });
        out.extend(length.to_le_bytes());
        out.extend_from_slice(provenance);
    } else if is_lazy_ack {
        out.push(LAZY_ACK);
    }
}

fn length(part: &[u8]) -> u32 {
    u32::try_from(part.len()).expect("a packet has less than 4 GiB")
}

/// The bytes after the first archive.
pub(super) fn after_archive(body: &[u8]) -> Result<&[u8], LinkError> {
    let tail = body.split_first_chunk().and_then(|(length, rest)| {
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        rest.get(length..)
    });
    tail.ok_or(LinkError::Malformed)
}

/// Takes `length` bytes from the front of `rest`.
fn take_field<'a>(rest: &mut &'a [u8], length: u32) -> Result<&'a [u8], LinkError> {
    let length = usize::try_from(length).map_err(|_| LinkError::Malformed)?;
    let (part, tail) = rest.split_at_checked(length).ok_or(LinkError::Malformed)?;
    *rest = tail;
    Ok(part)
}

#[cfg(test)]
mod tests;
