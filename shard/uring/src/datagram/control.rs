//! Encoding and decoding of socket addresses and control messages (`cmsg(3)`, `ip(7)`, `udp(7)`).
//!
//! Works on byte slices to avoid raw pointers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use super::DatagramHeader;

/// Buffer size for the control messages of one receive. The kernel truncates any excess.
pub(crate) const CONTROL_BYTES: usize = 128;

/// Size of `sockaddr_in6`, the larger of the two addresses.
pub(crate) const ADDRESS_BYTES: usize = 28;

/// Size of `cmsghdr`: length, level and type.
const HEADER: usize = 16;
/// Alignment of each control message.
const ALIGN: usize = 8;

const _: () = assert!(
    size_of::<libc::cmsghdr>() == HEADER && align_of::<libc::cmsghdr>() == ALIGN,
    "the layout of 64-bit Linux"
);
const _: () = assert!(size_of::<libc::sockaddr_in6>() == ADDRESS_BYTES);

/// The address in a `sockaddr`; `None` if it is neither IPv4 nor IPv6.
pub(crate) fn decode_address(bytes: &[u8]) -> Option<SocketAddr> {
    let family = u16::from_ne_bytes(array(bytes, 0)?);
    let port = u16::from_be_bytes(array(bytes, 2)?);
    match libc::c_int::from(family) {
        libc::AF_INET => {
            let address = Ipv4Addr::from(array::<4>(bytes, 4)?);
            Some(SocketAddrV4::new(address, port).into())
        }
        libc::AF_INET6 => {
            let flow = u32::from_ne_bytes(array(bytes, 4)?);
            let address = Ipv6Addr::from(array::<16>(bytes, 8)?);
            let scope = u32::from_ne_bytes(array(bytes, 24)?);
            Some(SocketAddrV6::new(address, port, flow, scope).into())
        }
        _ => None,
    }
}

/// Builds a header from the peer address and control messages; `None` if the address is invalid.
pub(crate) fn decode(address: &[u8], mut control: &[u8]) -> Option<DatagramHeader> {
    let mut header = DatagramHeader {
        peer: decode_address(address)?,
        local: None,
        ecn: 0,
        segment_bytes: None,
    };
    while let Some(length) = array(control, 0).map(usize::from_ne_bytes)
        && let Some(data) = control.get(HEADER..length)
    {
        let level = i32::from_ne_bytes(array(control, 8)?);
        let kind = i32::from_ne_bytes(array(control, 12)?);
        match (level, kind) {
            // `in_pktinfo`: interface, local address, address in the packet.
            (libc::IPPROTO_IP, libc::IP_PKTINFO) => {
                header.local = array::<4>(data, 8).map(|bytes| Ipv4Addr::from(bytes).into());
            }
            (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                header.local = array::<16>(data, 0).map(|bytes| Ipv6Addr::from(bytes).into());
            }
            // The value is a byte or an integer. On little-endian targets both start with the low
            // byte.
            (libc::IPPROTO_IP, libc::IP_TOS) | (libc::IPPROTO_IPV6, libc::IPV6_TCLASS) => {
                header.ecn = data.first().map_or(0, |bits| bits & 0b11);
            }
            (libc::SOL_UDP, libc::UDP_GRO) => {
                let bytes = array(data, 0).map(i32::from_ne_bytes);
                header.segment_bytes = bytes.and_then(|bytes| u16::try_from(bytes).ok());
            }
            _ => {}
        }
        control = control.get(aligned(length)..).unwrap_or_default();
    }
    Some(header)
}

/// Writes `address` as a `sockaddr`; returns its length.
pub(crate) fn encode_address(address: SocketAddr, into: &mut [u8; ADDRESS_BYTES]) -> u32 {
    *into = [0; ADDRESS_BYTES];
    into[2..4].copy_from_slice(&address.port().to_be_bytes());
    match address {
        SocketAddr::V4(address) => {
            into[..2].copy_from_slice(&family(libc::AF_INET));
            into[4..8].copy_from_slice(&address.ip().octets());
            16
        }
        SocketAddr::V6(address) => {
            into[..2].copy_from_slice(&family(libc::AF_INET6));
            into[4..8].copy_from_slice(&address.flowinfo().to_ne_bytes());
            into[8..24].copy_from_slice(&address.ip().octets());
            into[24..28].copy_from_slice(&address.scope_id().to_ne_bytes());
            28
        }
    }
}

/// Replaces the contents of `into` with the control messages for `header`.
pub(crate) fn encode(header: &DatagramHeader, into: &mut Vec<u8>) {
    into.clear();
    if header.ecn != 0 {
        let bits = i32::from(header.ecn & 0b11).to_ne_bytes();
        // A dual-stack socket uses the IPv4 options for an IPv4 peer.
        match header.peer.ip().to_canonical() {
            IpAddr::V4(_) => push(into, libc::IPPROTO_IP, libc::IP_TOS, &bits),
            IpAddr::V6(_) => push(into, libc::IPPROTO_IPV6, libc::IPV6_TCLASS, &bits),
        }
    }
    match header.local {
        Some(IpAddr::V4(local)) => {
            let mut packet_info = [0; 12];
            packet_info[4..8].copy_from_slice(&local.octets());
            push(into, libc::IPPROTO_IP, libc::IP_PKTINFO, &packet_info);
        }
        Some(IpAddr::V6(local)) => {
            let mut packet_info = [0; 20];
            packet_info[..16].copy_from_slice(&local.octets());
            push(into, libc::IPPROTO_IPV6, libc::IPV6_PKTINFO, &packet_info);
        }
        None => {}
    }
    if let Some(bytes) = header.segment_bytes {
        push(into, libc::SOL_UDP, libc::UDP_SEGMENT, &bytes.to_ne_bytes());
    }
}

fn push(into: &mut Vec<u8>, level: i32, kind: i32, data: &[u8]) {
    into.extend_from_slice(&(HEADER + data.len()).to_ne_bytes());
    into.extend_from_slice(&level.to_ne_bytes());
    into.extend_from_slice(&kind.to_ne_bytes());
    into.extend_from_slice(data);
    into.resize(aligned(into.len()), 0);
}

const fn aligned(length: usize) -> usize {
    length.next_multiple_of(ALIGN)
}

fn family(family: libc::c_int) -> [u8; 2] {
    u16::try_from(family)
        .expect("families are small")
        .to_ne_bytes()
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_round_trip() {
        for text in ["127.0.0.1:1883", "[fe80::1%3]:14567", "[::ffff:10.0.0.1]:1"] {
            let address: SocketAddr = text.parse().unwrap();
            let mut bytes = [0xff; ADDRESS_BYTES];
            let length = encode_address(address, &mut bytes) as usize;
            assert_eq!(decode_address(&bytes[..length]), Some(address));
            assert_eq!(decode_address(&bytes[..7]), None);
        }
    }

    #[test]
    fn a_truncated_control_message_is_ignored() {
        let mut control = Vec::new();
        push(&mut control, libc::IPPROTO_IP, libc::IP_TOS, &[0b1110]);
        push(
            &mut control,
            libc::SOL_UDP,
            libc::UDP_GRO,
            &1200_i32.to_ne_bytes(),
        );
        let whole = control.len();
        push(
            &mut control,
            libc::IPPROTO_IPV6,
            libc::IPV6_PKTINFO,
            &[1; 20],
        );
        let mut address = [0; ADDRESS_BYTES];
        encode_address(([127, 0, 0, 1], 9).into(), &mut address);
        for cut in whole..control.len() - 4 {
            let header = decode(&address, &control[..cut]).expect("the address is there");
            assert_eq!((header.ecn, header.segment_bytes), (0b10, Some(1200)));
            assert_eq!(header.local, None, "{cut} of {} bytes", control.len());
        }
        let local = decode(&address, &control).unwrap().local;
        assert_eq!(local, Some(Ipv6Addr::from([1; 16]).into()));
        assert!(decode(&address[..1], &control).is_none());
        // A zero length must not cause an infinite loop.
        assert!(decode(&address, &[0; 64]).is_some());
    }
}
