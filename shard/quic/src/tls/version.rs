//! Versions 1 and 2 of QUIC (RFC 9000, RFC 9369).
//!
//! Version 2 changes the salts and labels, which rustls handles, and the type codes of long
//! headers. `quinn-proto` knows only the codes of version 1, so incoming packets are translated
//! before parsing, and outgoing ones during encryption ([`super::keys`]).

use rustls::quic::Version;

pub(crate) const VERSION_1: u32 = 1;
pub(crate) const VERSION_2: u32 = 0x6b33_43cf;

const LONG_HEADER: u8 = 0x80;
const TYPE_SHIFT: u32 = 4;
const TYPE_MASK: u8 = 0b0011_0000;

/// Types of long headers in version 1 (RFC 9000 section 17.2).
const INITIAL: u8 = 0;
const RETRY: u8 = 3;

/// Maps a wire version to that of rustls; `None` if it is unsupported.
pub(super) const fn rustls_version(version: u32) -> Option<Version> {
    match version {
        VERSION_1 => Some(Version::V1),
        VERSION_2 => Some(Version::V2),
        _ => None,
    }
}

pub(super) const fn is_version_2(version: Version) -> bool {
    matches!(version, Version::V2)
}

/// Translates the type code in a long header's first byte from version 1 to version 2 (RFC 9369
/// section 3.2).
pub(super) const fn renumbered(first: u8) -> u8 {
    with_type(first, ((first & TYPE_MASK) >> TYPE_SHIFT) + 1)
}

const fn with_type(first: u8, kind: u8) -> u8 {
    (first & !TYPE_MASK) | ((kind << TYPE_SHIFT) & TYPE_MASK)
}

/// Translates the type codes of all packets in a received datagram to version 1.
pub(crate) fn renumber_received(datagram: &mut [u8]) {
    let mut rest = datagram;
    while let Some(length) = renumber_first(rest) {
        rest = rest.get_mut(length..).unwrap_or_default();
    }
}

/// Translates the first packet, and returns its length if another packet may follow.
fn renumber_first(packet: &mut [u8]) -> Option<usize> {
    let first = *packet.first()?;
    let version = u32::from_be_bytes(packet.get(1..5)?.try_into().ok()?);
    if first & LONG_HEADER == 0 || version != VERSION_2 {
        return None;
    }
    let kind = ((first & TYPE_MASK) >> TYPE_SHIFT).wrapping_sub(1) & 0b11;
    packet[0] = with_type(first, kind);
    let mut reader = Reader {
        bytes: packet,
        at: 5,
    };
    // Skip both connection IDs, and the token of an Initial packet.
    for _ in 0..2 {
        let length = reader.byte()?;
        reader.at += usize::from(length);
    }
    if kind == INITIAL {
        reader.at += reader.length()?;
    }
    (kind != RETRY).then(|| reader.length().map(|length| reader.at + length))?
}

/// Translates an outgoing Retry packet of version 2. Other packets are translated during
/// encryption.
pub(crate) fn renumber_retry(packet: &mut [u8]) {
    if let [first, version @ ..] = packet
        && version.starts_with(&VERSION_2.to_be_bytes())
        && *first & (LONG_HEADER | TYPE_MASK) == LONG_HEADER | RETRY << TYPE_SHIFT
    {
        *first = renumbered(*first);
    }
}

/// A cursor over bytes. The position may pass the end, which makes the next read fail.
pub(super) struct Reader<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) at: usize,
}

impl Reader<'_> {
    fn byte(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    /// A variable-length integer (RFC 9000 section 16).
    pub(super) fn varint(&mut self) -> Option<u64> {
        let first = self.byte()?;
        let mut value = u64::from(first & 0b0011_1111);
        for _ in 1..1 << (first >> 6) {
            value = value << 8 | u64::from(self.byte()?);
        }
        Some(value)
    }

    /// Reads a variable-length integer that must not exceed the length of the buffer.
    pub(super) fn length(&mut self) -> Option<usize> {
        let value = usize::try_from(self.varint()?).ok()?;
        (value <= self.bytes.len()).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An Initial and a Handshake packet of version 2 in one datagram, and one with a short header.
    fn coalesced() -> Vec<u8> {
        let version = VERSION_2.to_be_bytes();
        let mut datagram = vec![0b1101_0011];
        datagram.extend_from_slice(&version);
        // Connection IDs of 2 bytes and 1 byte, a 1-byte token, a 2-byte length field and a 3-byte
        // payload.
        datagram.extend_from_slice(&[2, 9, 9, 1, 9, 1, 9, 0x40, 3, 7, 7, 7]);
        datagram.push(0b1111_0000);
        datagram.extend_from_slice(&version);
        datagram.extend_from_slice(&[0, 0, 2, 7, 7]);
        datagram.extend_from_slice(&[0b0101_0000, 1, 2, 3, 4, 5, 6]);
        datagram
    }

    #[test]
    fn each_long_header_of_a_datagram_is_renumbered() {
        let mut datagram = coalesced();
        renumber_received(&mut datagram);
        let changed: Vec<_> = coalesced()
            .into_iter()
            .zip(datagram)
            .enumerate()
            .filter(|(_, (before, after))| before != after)
            .map(|(place, (_, after))| (place, after))
            .collect();
        assert_eq!(changed, [(0, 0b1100_0011), (17, 0b1110_0000)]);
    }

    #[test]
    fn each_packet_type_round_trips_between_versions() {
        for kind in 0..4 {
            let mut packet = vec![0b1100_0101 | kind << TYPE_SHIFT];
            packet[0] = renumbered(packet[0]);
            packet.extend_from_slice(&VERSION_2.to_be_bytes());
            renumber_received(&mut packet);
            assert_eq!(packet[0], 0b1100_0101 | kind << TYPE_SHIFT);
        }
    }

    #[test]
    fn a_truncated_datagram_does_not_panic() {
        for length in 0..coalesced().len() {
            renumber_received(&mut coalesced()[..length]);
        }
        let mut endless = coalesced();
        endless[12..14].copy_from_slice(&[0xff, 0xff]);
        renumber_received(&mut endless);
    }
}
