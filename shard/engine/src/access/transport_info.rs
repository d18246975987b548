//! What TLS, the PROXY protocol, WebSocket or a Unix socket reveal about a client.

use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use wire_mqtt::Connect;

use super::tls_suite::TlsSuite;

/// A client's identity according to its transport. Dropped once CONNECT is processed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransportInfo {
    /// The client's real address, if it connected through a proxy.
    pub peer: Option<SocketAddr>,
    /// Overrides the username in CONNECT.
    pub username: Option<Box<str>>,
    /// Overrides the client ID in CONNECT.
    pub client_id: Option<Box<str>>,
    /// The peer credentials of a Unix socket.
    pub process: Option<PeerProcess>,
    /// The client certificate, whether or not a name is taken from it.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub tls: Option<TlsSuite>,
    /// Whether the client is a cross-origin web page. If its browser runs on this machine, its
    /// address counts as `0.0.0.0`, because the page itself is not local.
    pub is_foreign: bool,
}

/// The fields of a verified client certificate. Unknown fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    /// The subject's common name, or the identity of a PSK client.
    pub common_name: Box<str>,
    /// The subject in RFC 4514 format. This and the following fields are empty if a proxy
    /// terminates TLS.
    pub subject: Box<str>,
    /// The subject alternative names: DNS names, email addresses, IP addresses and URIs. None
    /// contains a comma.
    pub alternative_names: Box<[Box<str>]>,
    /// SHA-256 of the certificate, in hexadecimal digits.
    pub fingerprint: Box<str>,
}

/// The process at the other end of a Unix socket, as the kernel knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProcess {
    /// The process ID at the time of connecting.
    pub pid: u32,
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

impl TransportInfo {
    /// Returns `connect` with the effective username.
    pub(crate) fn apply<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        Connect {
            username: self.username.as_deref().or(connect.username),
            ..*connect
        }
    }
}

/// An address and port in 18 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerAddress {
    ip: [u8; 16],
    port: u16,
}

impl PeerAddress {
    /// The address without the port.
    pub(crate) fn ip(self) -> IpAddr {
        Ipv6Addr::from(self.ip).to_canonical()
    }

    /// The IPv4 address or the IPv6 /64 prefix. An IPv6 client can choose any address in its
    /// network.
    pub(crate) const fn network(self) -> [u8; 16] {
        let mut ip = self.ip;
        if Ipv6Addr::from_octets(ip).to_ipv4_mapped().is_none() {
            let (_, host) = ip.split_at_mut(8);
            host.copy_from_slice(&[0; 8]);
        }
        ip
    }

    /// The IP address as an integer, for comparison.
    pub(super) const fn ip_bits(self) -> u128 {
        u128::from_ne_bytes(self.ip)
    }
}

impl From<SocketAddr> for PeerAddress {
    fn from(address: SocketAddr) -> Self {
        let ip = match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        Self {
            ip: ip.octets(),
            port: address.port(),
        }
    }
}

impl From<PeerAddress> for SocketAddr {
    fn from(address: PeerAddress) -> Self {
        Self::new(address.ip(), address.port)
    }
}
