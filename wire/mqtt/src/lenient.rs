//! Decoding the malformed packets of devices that other brokers have tolerated.

use crate::frame::frame_as;
use crate::packet::body;
use crate::reader::Reader;
use crate::{DecodeError, Frame, Packet, PacketId, PacketType, Side, Version};

impl PacketId {
    /// What [`Packet::decode_lenient`] reads for packet ID 0. A counter that wraps around is farthest from it then.
    pub const ZERO_SUBSTITUTE: Self = Self::new(0x8000).expect("it is not zero");
}

impl<'a> Packet<'a> {
    /// Like [`Self::decode`], with the same result for a well-formed packet. It also accepts:
    ///
    /// - any reserved flags in the fixed header, DUP with QoS 0, and a padded Remaining Length;
    /// - control characters other than U+0000 in a client ID, user name, topic or filter, but not in properties;
    /// - before 5.0, a password without a user name, and reserved subscription options;
    /// - packet ID 0 in PUBLISH, PUBREL, SUBSCRIBE and UNSUBSCRIBE, as [`PacketId::ZERO_SUBSTITUTE`]. See [`has_zero_packet_id`].
    ///
    /// # Errors
    ///
    /// [`DecodeError`], the first other fault found.
    pub fn decode_lenient(
        packet: &'a [u8],
        version: Version,
        side: Side,
    ) -> Result<Self, DecodeError> {
        Self::decode_as::<true>(packet, version, side)
    }
}

/// Like [`frame`](crate::frame), but accepts any reserved flags.
///
/// # Errors
///
/// Those of [`frame`](crate::frame), except [`DecodeError::ReservedFlags`].
pub fn frame_lenient(input: &[u8], size_max: u32) -> Result<Frame, DecodeError> {
    frame_as::<true>(input, size_max)
}

/// Whether a whole packet asks for an acknowledgement with packet ID 0.
#[must_use]
pub fn has_zero_packet_id(packet: &[u8]) -> bool {
    let Ok((first_byte, body)) = body(packet, Version::V311) else {
        return false;
    };
    let mut reader = Reader::new(body);
    let has_id = match PacketType::of(first_byte) {
        Some(PacketType::Publish) => first_byte & 0b0110 != 0 && reader.binary().is_ok(),
        Some(PacketType::Pubrel | PacketType::Subscribe | PacketType::Unsubscribe) => true,
        _ => false,
    };
    has_id && reader.u16() == Ok(0)
}

/// Sets the packet ID of an encoded acknowledgement, SUBACK or UNSUBACK to 0.
pub fn clear_packet_id(packet: &mut [u8]) {
    let from_length_end = packet.iter_mut().skip(1).skip_while(|byte| **byte >= 0x80);
    from_length_end.skip(1).take(2).for_each(|byte| *byte = 0);
}
