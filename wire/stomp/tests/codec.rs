//! Examples and round-trip properties.

use proptest::prelude::*;

use wire_stomp::{Command, DecodeError, Decoded, Frame, Limits, Version};

const LIMITS: Limits = Limits {
    headers_max: 5,
    header_bytes_max: 64,
    body_bytes_max: 32,
};

fn decode(input: &[u8], version: Version) -> Result<Decoded<'_>, DecodeError> {
    Frame::decode(input, version, &LIMITS)
}

#[test]
fn headers_are_unescaped_except_in_connect_and_version_1_0() {
    for (input, version, expected) in [
        ("SEND\r\na:x\\cy\\n\r\na:z\r\n\r\n\0", Version::V12, "x:y\n"),
        ("SEND\na:x\\cy:z\n\n\0", Version::V10, "x\\cy:z"),
        ("CONNECT\na:x\\t\n\n\0", Version::V12, "x\\t"),
    ] {
        let Ok(Decoded::Frame(frame, size)) = decode(input.as_bytes(), version) else {
            panic!("{input:?}");
        };
        assert_eq!((frame.header("a"), size), (Some(expected), input.len()));
    }
}

#[test]
fn each_fault_has_its_error() {
    let long = "x".repeat(65);
    for (input, expected) in [
        ("send\n".to_owned(), DecodeError::Command),
        (long.clone(), DecodeError::Command),
        ("SEND\nplain\n".to_owned(), DecodeError::Header),
        ("SEND\na:\\r\n".to_owned(), DecodeError::Escape),
        (format!("SEND\n{long}"), DecodeError::HeaderTooLong(64)),
        (
            format!("SEND\n{}", "a:b\n".repeat(6)),
            DecodeError::TooManyHeaders(5),
        ),
        (format!("SEND\n\n{long}"), DecodeError::BodyTooLong(32)),
        (
            "SEND\ncontent-length:33\n\n".to_owned(),
            DecodeError::BodyTooLong(32),
        ),
        (
            "SEND\ncontent-length:1\n\nab".to_owned(),
            DecodeError::ContentLength,
        ),
        (
            "SEND\ncontent-length:-1\n".to_owned(),
            DecodeError::ContentLength,
        ),
    ] {
        assert_eq!(
            decode(input.as_bytes(), Version::V11),
            Err(expected),
            "{input:?}"
        );
    }
}

#[test]
fn a_header_that_version_1_0_cannot_express_is_left_out() {
    let (mut out, headers) = (Vec::new(), [("a", "x\nb:y"), ("c:d", "e"), ("f", "g")]);
    Frame::write(Command::Receipt, headers, b"", Version::V10, &mut out);
    assert_eq!(out, b"RECEIPT\nf:g\n\n\0");
}

proptest! {
    #[test]
    fn a_frame_survives_encoding_and_no_prefix_is_one(
        headers in prop::collection::vec(("[a:\\\\\n\ré]{1,6}", "[b :\\\\\n\r]{0,6}"), 0..4),
        body in prop::collection::vec(any::<u8>(), 0..32),
    ) {
        let headers = headers.into_iter().map(|(name, value)| (name.into(), value.into()));
        let frame = Frame { command: Command::Send, headers: headers.collect(), body: &body };
        let mut out = Vec::new();
        frame.encode(Version::V12, &mut out);
        for end in 0..out.len() {
            let decoded = decode(&out[..end], Version::V12);
            let is_more = matches!(decoded, Ok(Decoded::More { wanted }) if end < wanted && wanted <= out.len());
            prop_assert!(is_more);
        }
        prop_assert_eq!(decode(&out, Version::V12), Ok(Decoded::Frame(frame, out.len())));
    }

    #[test]
    fn what_decodes_encodes_to_an_equal_frame(
        input in "(SEND|STOMP)\n([ac:\\\\\r]{1,3}:[cnr\\\\]{0,3}\n|content-length:[0-2]\n){0,3}\n[a\0]{0,3}\0",
        version in prop::sample::select(&Version::ALL[..]),
    ) {
        if let Ok(Decoded::Frame(frame, _)) = decode(input.as_bytes(), version) {
            let mut out = Vec::new();
            frame.encode(version, &mut out);
            prop_assert_eq!(decode(&out, version), Ok(Decoded::Frame(frame, out.len())));
        }
    }
}
