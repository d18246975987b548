//! UDP datagrams and their metadata.

pub(crate) mod batch;
pub(crate) mod buffers;
pub(crate) mod control;
pub(crate) mod outgoing;
pub(crate) mod settings;

use std::net::{IpAddr, SocketAddr};

/// Identifies a UDP socket for the lifetime of its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DatagramKey(pub(crate) u32);

/// Metadata of one or more datagrams between the same two addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatagramHeader {
    /// Remote address.
    pub peer: SocketAddr,
    /// Local address: the destination of received datagrams, or the source of sent ones. With
    /// `None` the kernel chooses.
    pub local: Option<IpAddr>,
    /// The two bits of Explicit Congestion Notification, as in the IP header (RFC 3168).
    pub ecn: u8,
    /// Bytes of each datagram; the last one may be shorter. `None` if there is only one.
    pub segment_bytes: Option<u16>,
}

/// Datagrams from one peer, coalesced by GRO and borrowed from a receive buffer of the driver.
#[derive(Clone, Copy, Debug)]
pub struct Datagrams<'a> {
    /// Addresses, ECN bits and segment size.
    pub header: DatagramHeader,
    /// The concatenated payloads.
    pub bytes: &'a [u8],
}

impl<'a> Datagrams<'a> {
    /// Iterates over the payloads in arrival order.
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

/// Error counters of one UDP socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatagramCounts {
    /// Receives that found no free buffer. The datagrams stay in the socket buffer, and the kernel
    /// drops any overflow. Always 0 with epoll, which reads directly from the socket buffer.
    pub starved: u64,
    /// Receives discarded because of truncation or missing metadata.
    pub dropped: u64,
    /// Failed sends, whose datagrams are lost.
    pub send_failures: u64,
}
