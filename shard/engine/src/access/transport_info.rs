//! What TLS, the PROXY protocol, WebSocket or a Unix socket reveal about a client.

use core::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use wire_mqtt::Connect;

use super::tls_suite::TlsSuite;

/// A client's identity according to its transport. Of use for CONNECT only, and gone after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransportInfo {
    /// The client's address, if somebody else connected for it.
    pub peer: Option<SocketAddr>,
    /// Stands in place of the user name in CONNECT.
    pub username: Option<Box<str>>,
    /// Stands in place of the client id in CONNECT.
    pub client_id: Option<Box<str>>,
    /// The client's process, if it is on this machine and the kernel says so.
    pub process: Option<PeerProcess>,
    /// What it has shown, whether or not it is called by that.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub tls: Option<TlsSuite>,
    /// It is a web page from elsewhere, whose browser connects for it. If that is on this machine, the page is not: it counts as
    /// being at no known address, `0.0.0.0`.
    pub is_foreign: bool,
}

/// What a client's verified certificate says of it. Empty: nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    /// The common name of the subject; the identity of a client that has a shared key instead.
    pub common_name: Box<str>,
    /// The whole subject, as RFC 4514 writes it. Neither this nor what follows is known of clients whose TLS ends at a
    /// proxy.
    pub subject: Box<str>,
    /// The subject's alternative names: host names, mail addresses, addresses and URIs, without commas.
    pub alternative_names: Box<[Box<str>]>,
    /// SHA-256 of the certificate, in hexadecimal digits.
    pub fingerprint: Box<str>,
}

/// The process at the other end of a Unix socket, as the kernel knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProcess {
    /// Its number, when it connected.
    pub pid: u32,
    /// The user that it ran as.
    pub uid: u32,
    /// The group that it ran as.
    pub gid: u32,
}

impl TransportInfo {
    /// `connect` with the user name that counts.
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

    /// What of the address one client can't change at will: who has one of IPv6 has its whole network.
    pub(crate) const fn network(self) -> [u8; 16] {
        let mut ip = self.ip;
        if Ipv6Addr::from_octets(ip).to_ipv4_mapped().is_none() {
            let (_, host) = ip.split_at_mut(8);
            host.copy_from_slice(&[0; 8]);
        }
        ip
    }

    /// The same as a number, to be compared.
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
