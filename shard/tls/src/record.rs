//! Cuts what the socket read into records.

use rustls::AlertDescription;

use crate::direction::HEADER_BYTES;
use crate::limits::RECORD_BODY_MAX;
use crate::protection::Protection;
use crate::refusal::{Refusal, refuse};

/// Bytes of the whole record that `bytes` begin with, header included; `None` while it is not whole.
pub(crate) fn whole_record(
    bytes: &[u8],
    direction: &impl Protection,
) -> Result<Option<usize>, Refusal> {
    let size = record_bytes(bytes, direction)?;
    Ok((bytes.len() > HEADER_BYTES && bytes.len() >= size).then_some(size))
}

/// Moves what the record that `partial` begins with still lacks there from `bytes`. Whether it is whole then.
pub(crate) fn complete(
    partial: &mut Vec<u8>,
    bytes: &mut &[u8],
    direction: &impl Protection,
) -> Result<bool, Refusal> {
    // First the header, which tells the length, then the body.
    for _ in 0..2 {
        let missing = record_bytes(partial, direction)?.saturating_sub(partial.len());
        let (more, rest) = bytes.split_at(missing.min(bytes.len()));
        partial.extend_from_slice(more);
        *bytes = rest;
    }
    Ok(whole_record(partial, direction)?.is_some())
}

/// Bytes of the record that `bytes` begin with; those of a header while it is not whole.
fn record_bytes(bytes: &[u8], direction: &impl Protection) -> Result<usize, Refusal> {
    let [_, major, _, high, low, ..] = *bytes else {
        return Ok(HEADER_BYTES);
    };
    let size = usize::from(u16::from_be_bytes([high, low]));
    if major != direction.major_version() {
        return Err(refuse(AlertDescription::DecodeError, "this is not TLS"));
    }
    if size == 0 || size > RECORD_BODY_MAX {
        return Err(refuse(
            AlertDescription::RecordOverflow,
            "a record has an impossible length",
        ));
    }
    Ok(HEADER_BYTES + size)
}
