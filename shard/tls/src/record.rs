//! Splits received bytes into records.

use rustls::AlertDescription;

use crate::direction::HEADER_BYTES;
use crate::fatal::{FatalError, protocol_error};
use crate::limits::RECORD_BODY_MAX;
use crate::protection::Protection;

/// The length of the first record in `bytes`, including its header; `None` if it is incomplete.
pub(crate) fn complete_record_bytes(
    bytes: &[u8],
    direction: &impl Protection,
) -> Result<Option<usize>, FatalError> {
    let size = record_bytes(bytes, direction)?;
    Ok((bytes.len() > HEADER_BYTES && bytes.len() >= size).then_some(size))
}

/// Moves the missing part of the record in `partial` from `bytes`. Returns whether the record is complete.
pub(crate) fn complete(
    partial: &mut Vec<u8>,
    bytes: &mut &[u8],
    direction: &impl Protection,
) -> Result<bool, FatalError> {
    // First the header, which tells the length, then the body.
    for _ in 0..2 {
        let missing = record_bytes(partial, direction)?.saturating_sub(partial.len());
        let (more, rest) = bytes.split_at(missing.min(bytes.len()));
        partial.extend_from_slice(more);
        *bytes = rest;
    }
    Ok(complete_record_bytes(partial, direction)?.is_some())
}

/// The declared length of the first record in `bytes`, or the header size if the header is incomplete.
fn record_bytes(bytes: &[u8], direction: &impl Protection) -> Result<usize, FatalError> {
    let [_, major, _, high, low, ..] = *bytes else {
        return Ok(HEADER_BYTES);
    };
    let size = usize::from(u16::from_be_bytes([high, low]));
    if major != direction.major_version() {
        return Err(protocol_error(
            AlertDescription::DecodeError,
            "this is not TLS",
        ));
    }
    if size == 0 || size > RECORD_BODY_MAX {
        return Err(protocol_error(
            AlertDescription::RecordOverflow,
            "a record has an impossible length",
        ));
    }
    Ok(HEADER_BYTES + size)
}
