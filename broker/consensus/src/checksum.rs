//! The checksum of a JSON file. It is the last field of the object, which versions up to 0.5.0 omit and ignore.

use std::io;

use serde::Serialize;

/// Begins the field, whose value is the CRC-32C of all bytes before it.
pub(crate) const FIELD: &str = r#","crc32c":"#;

/// Encodes a struct with its checksum.
pub(crate) fn encode(content: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(content)?;
    // The closing brace.
    bytes.pop();
    bytes.extend(trailer(&bytes).bytes());
    Ok(bytes)
}

/// Whether a file has a checksum that does not match.
pub(crate) fn is_wrong(bytes: &[u8]) -> bool {
    let (body, end) = bytes.split_at(bytes.len().saturating_sub(trailer(&[]).len()));
    end.starts_with(FIELD.as_bytes()) && end != trailer(body).as_bytes()
}

/// What follows `body` in a file. Its length is constant.
pub(crate) fn trailer(body: &[u8]) -> String {
    format!(r#"{FIELD}"{:08x}"}}"#, crc32c::crc32c(body))
}
