//! Reading the fields of a packet, in order.

use wire_message::{check_lenient_text, check_text};

use crate::{DecodeError, PacketId, varint, varint_size};

/// What is left of a packet's body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Fails if unread bytes remain.
    pub(crate) const fn finish(&self) -> Result<(), DecodeError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::TrailingBytes)
        }
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (chunk, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*chunk)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.chunk().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        self.chunk().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        self.chunk().map(u32::from_be_bytes)
    }

    /// A variable byte integer, which only 5.0 has in a body, so it must be minimal.
    pub(crate) fn varint(&mut self) -> Result<u32, DecodeError> {
        let (value, size) = varint::decode(self.rest)?.ok_or(DecodeError::Truncated)?;
        // [v5 1.5.5-1]
        if size != varint_size(value) {
            return Err(DecodeError::VarIntNotMinimal);
        }
        self.bytes(size as usize)?;
        Ok(value)
    }

    pub(crate) fn bytes(&mut self, size: usize) -> Result<&'a [u8], DecodeError> {
        let (bytes, rest) = self
            .rest
            .split_at_checked(size)
            .ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(bytes)
    }

    pub(crate) fn binary(&mut self) -> Result<&'a [u8], DecodeError> {
        let size = self.u16()?;
        self.bytes(usize::from(size))
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, DecodeError> {
        Ok(check_text(self.binary()?)?)
    }

    /// A client ID, user name or filter.
    pub(crate) fn name<const LENIENT: bool>(&mut self) -> Result<&'a str, DecodeError> {
        if LENIENT {
            return Ok(check_lenient_text(self.binary()?)?);
        }
        self.text()
    }

    /// A string that has been checked before.
    pub(crate) fn checked_text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.binary().ok()?).ok()
    }

    /// A packet ID that the sender has chosen.
    pub(crate) fn chosen_id<const LENIENT: bool>(&mut self) -> Result<PacketId, DecodeError> {
        if LENIENT {
            return Ok(PacketId::new(self.u16()?).unwrap_or(PacketId::ZERO_SUBSTITUTE));
        }
        self.packet_id()
    }

    pub(crate) fn packet_id(&mut self) -> Result<PacketId, DecodeError> {
        PacketId::new(self.u16()?).ok_or(DecodeError::PacketIdZero)
    }

    /// A section of properties, without its length.
    pub(crate) fn section(&mut self) -> Result<&'a [u8], DecodeError> {
        let size = self.varint()?;
        self.bytes(size as usize)
    }
}
