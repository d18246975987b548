//! The proxy's frames: a stream ID, one byte for the kind, and the fields.

mod field;
#[cfg(test)]
mod tests;

use core::mem;
use core::net::SocketAddr;

use bytes::{Buf, Bytes};
use shard_replication::{Channels, Endpoint, MalformedFrame, PartitionId, Service};
use shard_session::StreamReport;
use wire_mqtt::PacketId;

use self::field::{Field, read};
use crate::access::TransportInfo;
use crate::engine::StreamInfo;
use crate::engine::cluster::replicated::wills::WillId;

const OPEN: u8 = 0;
const CLIENT_PACKETS: u8 = 1;
const PARTIAL_PACKET: u8 = 2;
const ACTIVITY: u8 = 3;
const SENT: u8 = 4;
const MOVED: u8 = 5;
const STREAM_REPORT: u8 = 6;
const RECALL: u8 = 7;
const STREAM_LOST: u8 = 8;
const CLOSED: u8 = 9;
const INTERRUPTED: u8 = 10;
const OPEN_WITH_ADDRESS: u8 = 11;

const ACCEPTED: u8 = 128;
const REDIRECT: u8 = 129;
const LISTENER_MISMATCH: u8 = 130;
const MULTI_STREAM: u8 = 131;
const LEADER_PACKETS: u8 = 132;
const CREDIT: u8 = 133;
const CLOSE: u8 = 134;
const WILL: u8 = 135;

/// One connection's stream on a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stream {
    pub(crate) peer: Endpoint,
    /// The connection's key on the accepting shard. Its generation tells reused slots apart.
    pub(crate) id: u64,
}

/// A frame without its stream ID.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    Request(Request<'a>),
    Response(Response<'a>),
}

/// A frame from the accepting shard. Most stand for the driver's call or input of the same name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request<'a> {
    /// With the address of the accepting listener, if it has one.
    Open(Box<Open<'a>>, Option<SocketAddr>),
    /// Whole packets, or the header of an invalid one.
    Packets(&'a [u8]),
    /// Part of a packet has arrived.
    PartialPacket,
    /// Bytes have arrived that the transport cannot pass on yet.
    Activity,
    Sent(u32),
    Moved(SocketAddr),
    StreamReport(Box<StreamReport>),
    Recall(PacketId),
    StreamLost(Vec<PacketId>),
    Closed,
    /// The accepting node is about to close the connection, through no fault of the client.
    Interrupted,
}

/// A frame from the leader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Response<'a> {
    /// CONNECT is consumed. Enhanced authentication may still fail.
    Accepted,
    /// The session belongs to another partition. Ends the stream.
    Redirect(PartitionId),
    /// No running listener has the identity. Ends the stream.
    ListenerMismatch,
    /// The multi-stream parameters, and the packet IDs that await PUBREL.
    MultiStream(StreamInfo, Vec<PacketId>),
    /// Whole packets.
    Packets(&'a [u8]),
    /// This many more bytes were consumed.
    Credit(u32),
    Close {
        got_disconnect: bool,
    },
    /// The will that the client's DISCONNECT withdraws.
    Will(WillId),
}

/// The first frame of a stream.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Open<'a> {
    pub(crate) partition: PartitionId,
    pub(crate) listener: ListenerIdentity<'a>,
    pub(crate) peer: SocketAddr,
    pub(crate) transport: TransportInfo,
    pub(crate) connect: &'a [u8],
}

/// The settings of a listener that must be equal on both nodes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ListenerIdentity<'a> {
    /// Includes the gateway and the transport, as in `stomp:tcp:default`.
    pub(crate) name: &'a str,
    pub(crate) zone: &'a str,
    pub(crate) mountpoint: &'a str,
    pub(crate) durability: u8,
    pub(crate) authenticates: bool,
    pub(crate) has_own_chain: bool,
}

impl Stream {
    /// Takes the stream ID off a frame.
    pub(crate) fn decode(peer: Endpoint, frame: &mut Bytes) -> Result<Self, MalformedFrame> {
        let id = frame.try_get_u64()?;
        Ok(Self { peer, id })
    }

    pub(crate) fn request(self, request: &Request<'_>, channels: &mut Channels) {
        let write = |frame: &mut Vec<u8>| {
            self.id.write(frame);
            request.encode(frame);
        };
        if let Request::Sent(bytes) = request {
            channels.send_credit(self.peer, Service::Proxy, *bytes, write);
        } else {
            channels.send(self.peer, Service::Proxy, write);
        }
    }

    pub(crate) fn respond(self, response: &Response<'_>, channels: &mut Channels) {
        channels.send(self.peer, Service::Proxy, |frame| {
            self.id.write(frame);
            response.encode(frame);
        });
    }

    /// Writes [`Response::Packets`] in place, as part of the previous frame if possible.
    pub(crate) fn respond_packets(self, channels: &mut Channels, write: impl FnOnce(&mut Vec<u8>)) {
        let mut header = [LEADER_PACKETS; 9];
        header[..8].copy_from_slice(&self.id.to_be_bytes());
        channels.extend(self.peer, Service::Proxy, &header, write);
    }
}

impl<'a> Frame<'a> {
    pub(crate) fn decode(mut bytes: &'a [u8]) -> Result<Self, MalformedFrame> {
        let rest = &mut bytes;
        let frame = match read::<u8>(rest)? {
            OPEN => Self::Request(Request::Open(Box::new(read(rest)?), None)),
            OPEN_WITH_ADDRESS => {
                Self::Request(Request::Open(Box::new(read(rest)?), Some(read(rest)?)))
            }
            CLIENT_PACKETS => Self::Request(Request::Packets(mem::take(rest))),
            PARTIAL_PACKET => Self::Request(Request::PartialPacket),
            ACTIVITY => Self::Request(Request::Activity),
            SENT => Self::Request(Request::Sent(read(rest)?)),
            MOVED => Self::Request(Request::Moved(read(rest)?)),
            STREAM_REPORT => Self::Request(Request::StreamReport(Box::new(read(rest)?))),
            RECALL => Self::Request(Request::Recall(read(rest)?)),
            STREAM_LOST => Self::Request(Request::StreamLost(read(rest)?)),
            CLOSED => Self::Request(Request::Closed),
            INTERRUPTED => Self::Request(Request::Interrupted),
            ACCEPTED => Self::Response(Response::Accepted),
            REDIRECT => Self::Response(Response::Redirect(read(rest)?)),
            LISTENER_MISMATCH => Self::Response(Response::ListenerMismatch),
            MULTI_STREAM => Self::Response(Response::MultiStream(read(rest)?, read(rest)?)),
            LEADER_PACKETS => Self::Response(Response::Packets(mem::take(rest))),
            CREDIT => Self::Response(Response::Credit(read(rest)?)),
            CLOSE => Self::Response(Response::Close {
                got_disconnect: read(rest)?,
            }),
            WILL => Self::Response(Response::Will(read(rest)?)),
            _ => return Err(MalformedFrame),
        };
        rest.is_empty().then_some(frame).ok_or(MalformedFrame)
    }
}

impl Request<'_> {
    fn encode(&self, frame: &mut Vec<u8>) {
        match self {
            Self::Open(open, None) => open.write(begin(OPEN, frame)),
            Self::Open(open, Some(local)) => {
                open.write(begin(OPEN_WITH_ADDRESS, frame));
                local.write(frame);
            }
            Self::Packets(packets) => begin(CLIENT_PACKETS, frame).extend_from_slice(packets),
            Self::PartialPacket => frame.push(PARTIAL_PACKET),
            Self::Activity => frame.push(ACTIVITY),
            Self::Sent(bytes) => bytes.write(begin(SENT, frame)),
            Self::Moved(peer) => peer.write(begin(MOVED, frame)),
            Self::StreamReport(report) => report.write(begin(STREAM_REPORT, frame)),
            Self::Recall(id) => id.write(begin(RECALL, frame)),
            Self::StreamLost(ids) => ids.write(begin(STREAM_LOST, frame)),
            Self::Closed => frame.push(CLOSED),
            Self::Interrupted => frame.push(INTERRUPTED),
        }
    }
}

impl Response<'_> {
    fn encode(&self, frame: &mut Vec<u8>) {
        match self {
            Self::Accepted => frame.push(ACCEPTED),
            Self::Redirect(partition) => partition.write(begin(REDIRECT, frame)),
            Self::ListenerMismatch => frame.push(LISTENER_MISMATCH),
            Self::MultiStream(info, awaited) => {
                info.write(begin(MULTI_STREAM, frame));
                awaited.write(frame);
            }
            Self::Packets(packets) => begin(LEADER_PACKETS, frame).extend_from_slice(packets),
            Self::Credit(bytes) => bytes.write(begin(CREDIT, frame)),
            Self::Close { got_disconnect } => got_disconnect.write(begin(CLOSE, frame)),
            Self::Will(id) => id.write(begin(WILL, frame)),
        }
    }
}

fn begin(kind: u8, frame: &mut Vec<u8>) -> &mut Vec<u8> {
    frame.push(kind);
    frame
}
