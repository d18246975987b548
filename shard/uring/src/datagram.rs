//! Datagrams as their sender and receiver see them.

pub(crate) mod batch;
pub(crate) mod buffers;
pub(crate) mod control;
pub(crate) mod outgoing;
pub(crate) mod settings;

use std::net::{IpAddr, SocketAddr};

/// Names a datagram socket of one driver until the driver is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DatagramKey(pub(crate) u32);

/// What stands around the bytes of one or more datagrams between the same two addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatagramHeader {
    /// The other side.
    pub peer: SocketAddr,
    /// This side's address: where received ones arrived, from where others are to leave. `None`
    /// leaves the choice to the kernel.
    pub local: Option<IpAddr>,
    /// The two bits of Explicit Congestion Notification, as in the IP header (RFC 3168).
    pub ecn: u8,
    /// Bytes of each datagram; the last one may be shorter. `None` if there is only one.
    pub segment_bytes: Option<u16>,
}

/// Datagrams of one peer that arrived together, in a buffer that the driver wants back.
#[derive(Clone, Copy, Debug)]
pub struct Datagrams<'a> {
    /// Where they came from, and how.
    pub header: DatagramHeader,
    /// Their bytes, one behind the other.
    pub bytes: &'a [u8],
}

impl<'a> Datagrams<'a> {
    /// The datagrams one by one, in the order of their arrival.
    pub fn iter(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let segment = self.header.segment_bytes.map_or(0, usize::from);
        let size = if segment == 0 {
            self.bytes.len().max(1)
        } else {
            segment
        };
        self.bytes.chunks(size)
    }
}

/// What happened to datagrams of one socket besides being received and sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatagramCounts {
    /// Times that all buffers were full when datagrams came. They wait in the socket's own buffer,
    /// and the kernel drops what that cannot hold. Always 0 with epoll, where all of them wait there.
    pub starved: u64,
    /// Received ones dropped because the kernel cut them or said too little about them.
    pub dropped: u64,
    /// Sends that the kernel refused; their datagrams are gone.
    pub send_failures: u64,
}
