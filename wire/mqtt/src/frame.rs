//! Finding packets in a stream of bytes.

use crate::{DecodeError, PacketType, varint};

/// The QoS bits of PUBLISH. In PUBREL, SUBSCRIBE and UNSUBSCRIBE they must be 0b0010.
const QOS: u8 = 0b0110;

/// Whether the input starts with a complete packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame {
    /// A whole packet.
    Whole {
        /// Its bytes, fixed header included.
        size: u32,
    },
    /// The beginning of a packet.
    More {
        /// The input length at which to retry: the packet's size, or one more byte if the size is
        /// not known yet.
        wanted: u32,
    },
}

/// Finds the packet at the start of `input` from its fixed header.
///
/// Runs in constant time, so it can be called after every read. It rejects fixed headers that are
/// invalid in every version without waiting for the body; [`Packet::decode`](crate::Packet::decode)
/// finds all other errors. Padded lengths pass here, because only 5.0 forbids them, \[v5 1.5.5-1\].
///
/// # Errors
///
/// [`DecodeError::PacketTooLarge`] if the packet has more than `size_max` bytes, fixed header
/// included; [`DecodeError::VarIntTooLong`]; [`DecodeError::ReservedType`];
/// [`DecodeError::ReservedFlags`]; [`DecodeError::PublishQos`]; [`DecodeError::TrailingBytes`] for
/// a PINGREQ or PINGRESP with a body.
///
/// # Specification
///
/// MQTT 5.0 section 2.1.
pub fn frame(input: &[u8], size_max: u32) -> Result<Frame, DecodeError> {
    frame_as::<false>(input, size_max)
}

pub(crate) fn frame_as<const LENIENT: bool>(
    input: &[u8],
    size_max: u32,
) -> Result<Frame, DecodeError> {
    let Some((&first_byte, rest)) = input.split_first() else {
        return Ok(Frame::More { wanted: 2 });
    };
    let publish = first_byte >> 4 == PacketType::Publish as u8;
    if !publish {
        check_first_byte::<LENIENT>(first_byte)?;
    } else if first_byte & QOS == QOS {
        return Err(DecodeError::PublishQos);
    }
    let Some((remaining, length_size)) = varint::decode(rest)? else {
        let wanted = u32::try_from(input.len()).map_or(u32::MAX, |size| size + 1);
        return Ok(Frame::More { wanted });
    };
    let size = 1 + length_size + remaining;
    if size > size_max {
        return Err(DecodeError::PacketTooLarge {
            size,
            limit: size_max,
        });
    }
    // PINGREQ and PINGRESP.
    if !publish && matches!(first_byte >> 4, 12 | 13) && remaining > 0 {
        return Err(DecodeError::TrailingBytes);
    }
    if input.len() < size as usize {
        return Ok(Frame::More { wanted: size });
    }
    Ok(Frame::Whole { size })
}

/// Rejects first bytes, other than those of PUBLISH, that are invalid in every version.
fn check_first_byte<const LENIENT: bool>(first_byte: u8) -> Result<(), DecodeError> {
    match PacketType::of(first_byte) {
        None => Err(DecodeError::ReservedType),
        Some(PacketType::Pubrel | PacketType::Subscribe | PacketType::Unsubscribe)
            if !LENIENT && first_byte & QOS != 0b0010 =>
        {
            Err(DecodeError::ReservedFlags)
        }
        Some(_) => Ok(()),
    }
}
