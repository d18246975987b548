//! The encoding of fields. Integers are big-endian, and sequences start with a 32-bit length.

use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use shard_replication::{MalformedFrame, PartitionId};
use shard_session::{BlockedLimits, StreamReport};
use wire_mqtt::{PacketId, Version};

use super::{ListenerIdentity, Open, WillId};
use crate::access::{Certificate, PeerProcess, TlsSuite, TransportInfo};
use crate::engine::StreamInfo;
use crate::routing::index;

/// A value in a frame, from which it may borrow.
pub(super) trait Field<'a>: Sized {
    fn write(&self, frame: &mut Vec<u8>);
    fn parse(rest: &mut &'a [u8]) -> Option<Self>;
}

pub(super) fn read<'a, T: Field<'a>>(rest: &mut &'a [u8]) -> Result<T, MalformedFrame> {
    T::parse(rest).ok_or(MalformedFrame)
}

/// Implements [`Field`] from the bodies of its two functions.
macro_rules! field {
    ($type:ty, |$it:ident, $frame:ident| $write:expr, |$rest:ident| $parse:expr) => {
        impl<'a> Field<'a> for $type {
            fn write(&self, $frame: &mut Vec<u8>) {
                let $it = self;
                $write;
            }

            fn parse($rest: &mut &'a [u8]) -> Option<Self> {
                $parse
            }
        }
    };
}

macro_rules! integers {
    ($($type:ty),+) => {$(
        field!($type, |it, frame| frame.extend_from_slice(&it.to_be_bytes()), |rest| {
            let bytes = rest.split_off(..size_of::<Self>())?;
            bytes.try_into().ok().map(Self::from_be_bytes)
        });
    )+};
}

/// Encodes structs as all of their fields, in the given order.
macro_rules! structs {
    ($($type:ty { $($name:ident),+ })+) => {$(
        field!($type, |it, frame| { $(it.$name.write(frame);)+ }, |rest| {
            Some(Self { $($name: Field::parse(rest)?),+ })
        });
    )+};
}

integers!(u8, u16, u32, u64, u128);

structs! {
    Open<'a> { partition, listener, peer, transport, connect }
    ListenerIdentity<'a> { name, zone, mountpoint, durability, authenticates, has_own_chain }
    TransportInfo { peer, username, client_id, process, certificate, tls, is_foreign }
    Certificate { common_name, subject, alternative_names, fingerprint }
    PeerProcess { pid, uid, gid }
    WillId { client, number }
    StreamInfo { version, topic_alias_max, packet_bytes_max, blocked_limits }
    BlockedLimits { window, unsent_bytes_max, messages_max, bytes_max, drops_oldest }
    StreamReport { blocked, dropped, dropped_qos0, recalled }
}

field! { bool, |it, frame| frame.push(u8::from(*it)), |rest| u8::parse(rest).map(|byte| byte != 0) }
field! { PartitionId, |it, frame| it.0.write(frame), |rest| u16::parse(rest).map(Self) }
field! { PacketId, |it, frame| it.value().write(frame), |rest| Self::new(u16::parse(rest)?) }
field! { TlsSuite, |it, frame| it.name().write(frame), |rest| Self::named(text(rest)?) }
field! { &'a [u8], |it, frame| write_bytes(it, frame), |rest| bytes(rest) }
field! { &'a str, |it, frame| write_bytes(it.as_bytes(), frame), |rest| text(rest) }
field! { Box<str>, |it, frame| write_bytes(it.as_bytes(), frame), |rest| text(rest).map(Self::from) }
field! { Vec<PacketId>, |it, frame| write_list(it, frame), |rest| list(rest) }
field! { Box<[Box<str>]>, |it, frame| write_list(it, frame), |rest| list(rest).map(Vec::into_boxed_slice) }
field! { Arc<Certificate>, |it, frame| Certificate::write(it, frame), |rest| Certificate::parse(rest).map(Self::new) }

impl<'a> Field<'a> for Version {
    fn write(&self, frame: &mut Vec<u8>) {
        frame.push(*self as u8);
    }

    fn parse(rest: &mut &'a [u8]) -> Option<Self> {
        let byte = u8::parse(rest)?;
        [Self::V31, Self::V311, Self::V5]
            .into_iter()
            .find(|it| *it as u8 == byte)
    }
}

impl<'a> Field<'a> for SocketAddr {
    fn write(&self, frame: &mut Vec<u8>) {
        let ip = match self.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        ip.to_bits().write(frame);
        self.port().write(frame);
    }

    fn parse(rest: &mut &'a [u8]) -> Option<Self> {
        let ip = Ipv6Addr::from_bits(u128::parse(rest)?);
        Some(Self::new(ip.to_canonical(), u16::parse(rest)?))
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    fn write(&self, frame: &mut Vec<u8>) {
        self.is_some().write(frame);
        if let Some(value) = self {
            value.write(frame);
        }
    }

    fn parse(rest: &mut &'a [u8]) -> Option<Self> {
        if bool::parse(rest)? {
            T::parse(rest).map(Some)
        } else {
            Some(None)
        }
    }
}

fn write_bytes(bytes: &[u8], frame: &mut Vec<u8>) {
    index(bytes.len()).write(frame);
    frame.extend_from_slice(bytes);
}

fn bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::parse(rest)?;
    rest.split_off(..length as usize)
}

fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(bytes(rest)?).ok()
}

fn write_list<'a, T: Field<'a>>(items: &[T], frame: &mut Vec<u8>) {
    index(items.len()).write(frame);
    for item in items {
        item.write(frame);
    }
}

fn list<'a, T: Field<'a>>(rest: &mut &'a [u8]) -> Option<Vec<T>> {
    (0..u32::parse(rest)?).map(|_| T::parse(rest)).collect()
}
