//! Any bytes as the start of a stream.

use wire_stomp::{Decoded, Frame, Limits, Version};

/// Decoding makes progress, and a frame encodes to one that decodes equal.
pub fn decode(bytes: &[u8]) {
    let limits = |scale: usize| Limits {
        headers_max: 8 * scale,
        header_bytes_max: 64 * scale,
        body_bytes_max: 256,
    };
    for version in Version::ALL {
        match Frame::decode(bytes, version, &limits(1)) {
            Ok(Decoded::Frame(frame, size)) => {
                assert_eq!(bytes[size - 1], 0);
                let mut again = Vec::new();
                frame.encode(version, &mut again);
                // Encoding adds escape sequences and `content-length`.
                let decoded = Frame::decode(&again, version, &limits(2));
                assert_eq!(decoded, Ok(Decoded::Frame(frame, again.len())));
            }
            Ok(Decoded::HeartBeats(size)) => assert!((1..=bytes.len()).contains(&size)),
            Ok(Decoded::More { wanted }) => assert!(wanted > bytes.len()),
            Err(_) => {}
        }
    }
}
