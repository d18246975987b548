//! Detects a complete `ClientHello` without starting a handshake.

use rustls::CipherSuite;
use wire_framing::first_cipher_suite;

use crate::direction::{ContentType, HEADER_BYTES};
use crate::limits::RECORD_PLAIN_MAX;

/// `client_hello`, RFC 8446 section 4.
const CLIENT_HELLO: u8 = 1;

/// The result of looking for a `ClientHello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hello {
    /// More bytes are needed.
    Partial,
    /// A complete hello, whose records take this many bytes.
    Complete(usize),
    /// Not a `ClientHello`. The TLS library chooses the alert.
    Other,
}

/// Looks for a hello at the start of `bytes`, over as many records as it takes.
pub(crate) fn find_hello(bytes: &[u8]) -> Hello {
    // Even the message header, with type and length, may be split across records.
    let (mut message_header, mut message_bytes) = ([0; 4], 0);
    let mut end = 0;
    loop {
        let Some((header, rest)) = bytes[end..].split_first_chunk::<HEADER_BYTES>() else {
            let is_record = bytes[end..]
                .first()
                .is_none_or(|byte| *byte == ContentType::Handshake as u8);
            return if is_record {
                Hello::Partial
            } else {
                Hello::Other
            };
        };
        let [content, major, _, high, low] = *header;
        let body_bytes = usize::from(u16::from_be_bytes([high, low]));
        let is_valid_length = (1..=RECORD_PLAIN_MAX).contains(&body_bytes);
        if content != ContentType::Handshake as u8 || major != 3 || !is_valid_length {
            return Hello::Other;
        }
        let body = &rest[..body_bytes.min(rest.len())];
        for (slot, byte) in message_header.iter_mut().skip(message_bytes).zip(body) {
            *slot = *byte;
        }
        message_bytes += body.len();
        if message_bytes > 0 && message_header[0] != CLIENT_HELLO {
            return Hello::Other;
        }
        if body.len() < body_bytes {
            return Hello::Partial;
        }
        end += HEADER_BYTES + body_bytes;
        let [_, first, second, third] = message_header;
        let needed = 4 + u32::from_be_bytes([0, first, second, third]) as usize;
        if message_bytes >= 4 && message_bytes >= needed {
            return Hello::Complete(end);
        }
    }
}

/// The client's preferred cipher suite (RFC 8446 section 4.1.2); `None` if it is not in the first record of `hello`.
pub(crate) fn first_suite(hello: &[u8]) -> Option<CipherSuite> {
    let ([.., high, low], body) = hello.split_first_chunk::<HEADER_BYTES>()?;
    let body = body.get(..usize::from(u16::from_be_bytes([*high, *low])))?;
    first_cipher_suite(body).map(CipherSuite::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hello of 6 bytes in two records.
    const HELLO: [u8; 20] = [22, 3, 1, 0, 3, 1, 0, 0, 22, 3, 1, 0, 7, 6, 1, 2, 3, 4, 5, 6];

    #[test]
    fn a_hello_in_two_records_is_complete_with_its_last_byte() {
        for size in 0..HELLO.len() {
            assert_eq!(find_hello(&HELLO[..size]), Hello::Partial, "{size} bytes");
        }
        assert_eq!(find_hello(&HELLO), Hello::Complete(20));
        let more = [&HELLO[..], b"what follows"].concat();
        assert_eq!(find_hello(&more), Hello::Complete(20));
    }

    #[test]
    fn other_input_is_not_a_hello() {
        for bytes in [
            b"GET / HTTP/1.1".as_slice(),
            b"G",
            &[0x10, 0x0c, 0, 4, b'M', b'Q', b'T', b'T'],
            &[22, 2, 1, 0, 1, 1],
            &[22, 3, 1, 0, 0, 22],
            &[22, 3, 1, 0, 1, 2],
            &[22, 3, 1, 0x40, 1],
        ] {
            assert_eq!(find_hello(bytes), Hello::Other, "{bytes:?}");
        }
    }

    #[test]
    fn the_first_suite_is_found_after_a_session_id_and_grease() {
        let mut hello = vec![22, 3, 1, 0, 47, CLIENT_HELLO, 0, 0, 43, 3, 3];
        hello.extend([7; 32]);
        hello.extend([2, 9, 9, 0, 4, 0x7a, 0x7a, 0x13, 0x03]);
        assert_eq!(
            first_suite(&hello),
            Some(CipherSuite::TLS13_CHACHA20_POLY1305_SHA256)
        );
        for size in 0..hello.len() {
            assert_eq!(first_suite(&hello[..size]), None, "{size} bytes");
        }
    }
}
