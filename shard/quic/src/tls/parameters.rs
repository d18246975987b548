//! Adjusts transport parameters (RFC 9000 section 18) between `quinn-proto` and TLS.

use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{Side, TransportError};
use rustls::quic::Version;

use super::version::{Reader, VERSION_1, VERSION_2, is_version_2};

/// ID of the parameter that limits the connection IDs that a peer stores. The default limit is two.
const ACTIVE_CONNECTION_ID_LIMIT: usize = 0x0e;

/// The version in use and the others on offer (RFC 9368 section 3).
const VERSION_INFORMATION: u8 = 0x11;

/// Encodes the local parameters and appends `version_information`, which `quinn-proto` lacks.
pub(super) fn encode(parameters: &TransportParameters, version: Version) -> Vec<u8> {
    let mut encoded = Vec::new();
    parameters.write(&mut encoded);
    let chosen = if is_version_2(version) {
        VERSION_2
    } else {
        VERSION_1
    };
    encoded.extend_from_slice(&[VERSION_INFORMATION, 12]);
    for version in [chosen, VERSION_2, VERSION_1] {
        encoded.extend_from_slice(&version.to_be_bytes());
    }
    encoded
}

/// Decodes the peer's parameters, ignoring its `active_connection_id_limit`.
///
/// `quinn-proto` would issue up to eight IDs, at a kilobyte per connection. Two suffice: one in use
/// and one for migration, with a replacement whenever one is retired.
pub(super) fn decode(encoded: &[u8], side: Side) -> Result<TransportParameters, TransportError> {
    let kept = without(encoded, ACTIVE_CONNECTION_ID_LIMIT);
    Ok(TransportParameters::read(side, &mut &kept[..])?)
}

/// Copies `encoded` without the parameter `id`. A malformed tail is copied unchanged.
fn without(encoded: &[u8], id: usize) -> Vec<u8> {
    let mut kept = Vec::with_capacity(encoded.len());
    let mut reader = Reader {
        bytes: encoded,
        at: 0,
    };
    let mut start = 0;
    while let Some((found, end)) = next(&mut reader) {
        if found != Some(id) {
            kept.extend_from_slice(&encoded[start..end]);
        }
        start = end;
    }
    kept.extend_from_slice(&encoded[start..]);
    kept
}

/// Reads one parameter, and returns its ID (if it fits a `usize`) and its end offset.
fn next(reader: &mut Reader<'_>) -> Option<(Option<usize>, usize)> {
    let id = reader.varint()?;
    let length = reader.length()?;
    reader.at += length;
    (reader.at <= reader.bytes.len()).then_some((usize::try_from(id).ok(), reader.at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_parameter_is_taken_out_and_the_others_stay() {
        // The second has an id of eight bytes, as reserved ones do.
        let encoded = [
            &[0x01, 2, 0x44, 0x00][..],
            &[0xc0, 1, 2, 3, 4, 5, 6, 7, 1, 9],
            &[0x0e, 1, 8],
            &[0x0c, 0],
        ];
        let kept = [encoded[0], encoded[1], encoded[3]].concat();
        assert_eq!(without(&encoded.concat(), ACTIVE_CONNECTION_ID_LIMIT), kept);
        for length in 0..encoded.concat().len() {
            let cut = &encoded.concat()[..length];
            assert!(without(cut, ACTIVE_CONNECTION_ID_LIMIT).len() <= length);
        }
    }
}
