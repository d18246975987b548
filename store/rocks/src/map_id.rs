//! The file that names the map of the stored partitions.
//!
//! It holds the encoded ID, a JSON object, with one more field: the CRC-32C of all bytes before that. Versions up to 0.5.0 write
//! none, and ignore it.

const CHECKSUM_FIELD: &str = r#","crc32c":"#;

/// The content of the file for an encoded ID.
#[must_use]
pub fn encode_map_file(id: &[u8]) -> Vec<u8> {
    let body = id.strip_suffix(b"}").unwrap_or(id);
    let trailer = format!(r#"{CHECKSUM_FIELD}"{:08x}"}}"#, crc32c::crc32c(body));
    [body, trailer.as_bytes()].concat()
}

/// The encoded ID in the file's content; `None` if the checksum does not match. The producer IDs of an import depend
/// on these bytes, so they are the same with and without a checksum.
#[must_use]
pub fn decode_map_file(content: &[u8]) -> Option<Vec<u8>> {
    let trailer_bytes = encode_map_file(&[]).len();
    let (body, trailer) = content.split_at(content.len().saturating_sub(trailer_bytes));
    if !trailer.starts_with(CHECKSUM_FIELD.as_bytes()) {
        return Some(content.to_vec());
    }
    let id = [body, b"}"].concat();
    (encode_map_file(&id) == content).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_same_with_or_without_a_checksum_unless_it_has_changed() {
        let id = br#"{"created_ms":17,"random":42}"#;
        let sample = include_str!("../tests/formats/partition-map-id");
        assert_eq!(encode_map_file(id), sample.as_bytes());
        for content in [id, sample.as_bytes()] {
            assert_eq!(decode_map_file(content), Some(id.to_vec()));
        }
        let changed = sample.replace(":42", ":43");
        assert_eq!(decode_map_file(changed.as_bytes()), None);
    }
}
