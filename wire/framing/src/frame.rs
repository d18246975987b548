//! WebSocket frame headers.
//!
//! ```text
//! 1 byte   final, 3 reserved bits, 4 bits of opcode
//! 1 byte   masked, 7 bits of length; 126 and 127 stand for 2 and 8 more bytes
//! 0, 2, 8  the length, if it did not fit
//! 0, 4     the mask
//! ```

use std::ops::Deref;

use crate::limits::CONTROL_BYTES_MAX;
use crate::{FrameError, mask};

/// The bit of the first byte that ends a message.
pub(crate) const FINAL: u8 = 0x80;
/// The bit of the first byte that marks a compressed message, where that was agreed.
pub(crate) const COMPRESSED: u8 = 0x40;
const RESERVED: u8 = 0x70;
const MASKED: u8 = 0x80;

/// The frame type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Opcode {
    Continuation,
    Text,
    Binary,
    Close,
    Ping,
    Pong,
}

impl Opcode {
    const fn new(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Continuation),
            1 => Some(Self::Text),
            2 => Some(Self::Binary),
            8 => Some(Self::Close),
            9 => Some(Self::Ping),
            10 => Some(Self::Pong),
            _ => None,
        }
    }

    const fn number(self) -> u8 {
        match self {
            Self::Continuation => 0,
            Self::Text => 1,
            Self::Binary => 2,
            Self::Close => 8,
            Self::Ping => 9,
            Self::Pong => 10,
        }
    }

    pub(crate) const fn is_control(self) -> bool {
        self.number() >= 8
    }
}

/// The header of a received frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) opcode: Opcode,
    pub(crate) is_final: bool,
    pub(crate) is_compressed: bool,
    /// Bytes of payload.
    pub(crate) payload: u64,
    pub(crate) mask: Option<[u8; 4]>,
}

/// Bytes to buffer before the frame at the start of `input` can be decoded: its header and, for a
/// control frame, the payload. 2 if the size is not known yet.
pub(crate) fn prefix_size(input: &[u8]) -> usize {
    let [first, second, ..] = *input else {
        return 2;
    };
    let mask = if second & MASKED == 0 { 0 } else { 4 };
    match second & !MASKED {
        126 => 4 + mask,
        127 => 10 + mask,
        short if first & 0x08 != 0 => 2 + mask + usize::from(short),
        _ => 2 + mask,
    }
}

impl Head {
    /// Splits [`prefix_size`] bytes into the header and the payload of a control frame.
    pub(crate) fn decode(prefix: &[u8]) -> Result<(Self, &[u8]), FrameError> {
        let (&[first, second], rest) = prefix.split_first_chunk().ok_or(FrameError::Length)?;
        let number = first & 0x0f;
        let opcode = Opcode::new(number).ok_or(FrameError::ReservedOpcode { opcode: number })?;
        // The caller checks RSV1, which depends on whether compression was negotiated.
        if first & RESERVED & !COMPRESSED != 0 {
            return Err(FrameError::ReservedBits);
        }
        let (payload, rest) = length(second & !MASKED, rest).ok_or(FrameError::Length)?;
        let control_bytes_max = CONTROL_BYTES_MAX as u64;
        if opcode.is_control() && (first & FINAL == 0 || payload > control_bytes_max) {
            return Err(FrameError::Control);
        }
        let (mask, rest) = match rest.split_first_chunk() {
            Some((mask, rest)) if second & MASKED != 0 => (Some(*mask), rest),
            _ => (None, rest),
        };
        let head = Self {
            opcode,
            is_final: first & FINAL != 0,
            is_compressed: first & COMPRESSED != 0,
            payload,
            mask,
        };
        Ok((head, rest))
    }
}

/// The payload length and the remaining bytes; `None` if the length is not minimally encoded or has its highest
/// bit set.
fn length(short: u8, rest: &[u8]) -> Option<(u64, &[u8])> {
    match short {
        126 => {
            let (bytes, rest) = rest.split_first_chunk()?;
            let length = u16::from_be_bytes(*bytes);
            (length > 125).then_some((length.into(), rest))
        }
        127 => {
            let (bytes, rest) = rest.split_first_chunk()?;
            let length = u64::from_be_bytes(*bytes);
            let fits = length > u16::MAX.into() && length >> 63 == 0;
            fits.then_some((length, rest))
        }
        _ => Some((short.into(), rest)),
    }
}

/// The frame header of a binary message from the server.
///
/// Dereferences to its 2 to 10 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageHead {
    bytes: [u8; Self::BYTES_MAX],
    size: u8,
}

impl MessageHead {
    /// The maximum header size.
    pub const BYTES_MAX: usize = 10;

    /// The header of a message with `payload` bytes, which must follow unmasked.
    #[must_use]
    pub fn new(payload: usize) -> Self {
        Self::of(FINAL | Opcode::Binary.number(), payload)
    }

    fn of(first: u8, payload: usize) -> Self {
        let mut bytes = [0; Self::BYTES_MAX];
        let [start, second, rest @ ..] = &mut bytes;
        *start = first;
        let size = match payload {
            0..=125 => {
                *second = payload.to_le_bytes()[0];
                2
            }
            126..=0xffff => {
                *second = 126;
                let [.., high, low] = payload.to_be_bytes();
                (rest[0], rest[1]) = (high, low);
                4
            }
            _ => {
                *second = 127;
                *rest = (payload as u64).to_be_bytes();
                10
            }
        };
        Self { bytes, size }
    }
}

impl Deref for MessageHead {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let size = usize::from(self.size);
        self.bytes.get(..size).unwrap_or_default()
    }
}

/// Appends a whole frame to `out`, masked if there is a mask.
///
/// `flags` are [`FINAL`] and [`COMPRESSED`].
pub(crate) fn write(
    flags: u8,
    opcode: Opcode,
    payload: &[u8],
    mask: Option<[u8; 4]>,
    out: &mut Vec<u8>,
) {
    let mut head = MessageHead::of(flags | opcode.number(), payload.len());
    let Some(mask) = mask else {
        out.extend_from_slice(&head);
        out.extend_from_slice(payload);
        return;
    };
    let [_, second, ..] = &mut head.bytes;
    *second |= MASKED;
    out.extend_from_slice(&head);
    out.extend_from_slice(&mask);
    mask::append(payload, mask, out);
}
