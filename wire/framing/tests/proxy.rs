//! PROXY protocol headers: golden bytes, malformed variants and property tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;
use wire_framing::{ProxyAddresses, ProxyError, ProxyHeader, ProxyTls};

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// 192.168.0.1:56324 to 192.168.0.11:443, as version 2 has it.
const INTERNET_4: [u8; 12] = [192, 168, 0, 1, 192, 168, 0, 11, 0xdc, 0x04, 0x01, 0xbb];

/// A header of version 2.
fn block(command: u8, kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let size = u16::try_from(body.len()).unwrap().to_be_bytes();
    [SIGNATURE, &[0x20 | command, kind], &size, &body].concat()
}

fn field(kind: u8, value: &[u8]) -> Vec<u8> {
    let size = u16::try_from(value.len()).unwrap().to_be_bytes();
    [&[kind], &size[..], value].concat()
}

/// Decodes a header, and checks that prefixes are incomplete and trailing data is ignored.
#[track_caller]
fn decode(input: &[u8]) -> ProxyHeader<'_> {
    for end in 0..input.len() {
        assert_eq!(ProxyHeader::decode(&input[..end]), Ok(None), "at {end}");
    }
    let followed = [input, b"\x10\x0c"].concat();
    let (header, size) = ProxyHeader::decode(input).unwrap().unwrap();
    assert_eq!(size, input.len());
    assert_eq!(ProxyHeader::decode(&followed), Ok(Some((header, size))));
    header
}

fn error(input: &[u8]) -> ProxyError {
    ProxyHeader::decode(input).unwrap_err()
}

fn internet(source: &str, destination: &str) -> ProxyAddresses<'static> {
    ProxyAddresses::Internet {
        source: source.parse().unwrap(),
        destination: destination.parse().unwrap(),
    }
}

#[test]
fn lines_of_the_specification_are_read() {
    let line = b"PROXY TCP4 192.168.0.1 192.168.0.11 56324 443\r\n";
    let expected = internet("192.168.0.1:56324", "192.168.0.11:443");
    assert_eq!(decode(line).addresses, expected);
    let longest = b"PROXY TCP4 255.255.255.255 255.255.255.255 65535 65535\r\n";
    let expected = internet("255.255.255.255:65535", "255.255.255.255:65535");
    assert_eq!(decode(longest).addresses, expected);
    let line = b"PROXY TCP6 2001:DB8::1 ::1 1 0\r\n";
    assert_eq!(
        decode(line).addresses,
        internet("[2001:db8::1]:1", "[::1]:0")
    );
    assert_eq!(
        decode(b"PROXY UNKNOWN\r\n").addresses,
        ProxyAddresses::Unknown
    );
    let all = "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff";
    let longest = format!("PROXY UNKNOWN {all} {all} 65535 65535\r\n");
    assert_eq!(longest.len(), 107);
    assert_eq!(
        decode(longest.as_bytes()).addresses,
        ProxyAddresses::Unknown
    );
}

#[test]
fn malformed_lines_are_refused() {
    for line in [
        "PROXY TCP4 192.168.0.1 192.168.0.11 56324\r\n",
        "PROXY TCP4 192.168.0.1 192.168.0.11 56324 443 \r\n",
        "PROXY TCP4  192.168.0.1 192.168.0.11 56324 443\r\n",
        "PROXY TCP4 192.168.0.01 192.168.0.11 56324 443\r\n",
        "PROXY TCP4 192.168.0.1 192.168.0.11 056324 443\r\n",
        "PROXY TCP4 192.168.0.1 192.168.0.11 +1 443\r\n",
        "PROXY TCP4 192.168.0.1 192.168.0.11 65536 443\r\n",
        "PROXY TCP4 192.168.0.1 192.168.0.11 56324 443\n\r\n",
        "PROXY TCP4 ::1 ::1 56324 443\r\n",
        "PROXY TCP6 192.168.0.1 192.168.0.11 56324 443\r\n",
        "PROXY TCP4\r\n",
    ] {
        assert_eq!(error(line.as_bytes()), ProxyError::Address, "{line}");
    }
    for line in [
        "PROXY UDP4 1.1.1.1 1.1.1.1 1 1\r\n",
        "PROXY \r\n",
        "PROXY unknown\r\n",
    ] {
        assert_eq!(error(line.as_bytes()), ProxyError::Kind, "{line}");
    }
    let long = format!("PROXY UNKNOWN {}", "f".repeat(93));
    assert_eq!(error(long.as_bytes()), ProxyError::TooLarge);
    assert_eq!(ProxyHeader::decode(&long.as_bytes()[..106]), Ok(None));
}

#[test]
fn a_missing_header_is_detected_immediately() {
    for start in [
        &b"\x10"[..],
        b"\x16\x03",
        b"GET",
        b"PROXY\t",
        b"proxy",
        b"\r\n\r\n\x01",
    ] {
        assert_eq!(error(start), ProxyError::Missing);
    }
}

#[test]
fn blocks_have_addresses_of_four_families() {
    let expected = internet("192.168.0.1:56324", "192.168.0.11:443");
    for kind in [0x11, 0x12] {
        let block = block(1, kind, &[&INTERNET_4]);
        assert_eq!(decode(&block).addresses, expected);
    }
    let (mut source, mut destination) = ([0; 16], [0; 16]);
    (source[0], source[1], source[15], destination[15]) = (0x20, 0x01, 1, 2);
    let block_6 = block(1, 0x21, &[&source, &destination, &[0, 80, 1, 187]]);
    assert_eq!(
        decode(&block_6).addresses,
        internet("[2001::1]:80", "[::2]:443")
    );
    let mut paths = [0; 216];
    paths[108..117].copy_from_slice(b"/run/mqtt");
    let block_unix = block(1, 0x31, &[&paths]);
    let expected = ProxyAddresses::Unix {
        source: b"",
        destination: b"/run/mqtt",
    };
    assert_eq!(decode(&block_unix).addresses, expected);
}

#[test]
fn local_and_unspecified_headers_ignore_their_payload() {
    let local = block(0, 0x11, &[&INTERNET_4, b"junk"]);
    assert_eq!(decode(&local), ProxyHeader::default());
    assert_eq!(
        decode(&block(0, 0xff, &[])).addresses,
        ProxyAddresses::Local
    );
    for kind in [0x00, 0x10, 0x01] {
        let block = block(1, kind, &[b"anything"]);
        assert_eq!(decode(&block).addresses, ProxyAddresses::Unknown);
    }
}

/// A header as `HAProxy` sends it with `send-proxy-v2-ssl-cn` and further options.
fn full() -> Vec<u8> {
    let tls = [
        &[0x07, 0, 0, 0, 0][..],
        &field(0x21, b"TLSv1.3"),
        &field(0x22, b"device-0421"),
        &field(0x23, b"TLS_AES_128_GCM_SHA256"),
        &field(0x24, b"RSA-SHA256"),
    ];
    let fields = [
        field(0x01, b"mqtt"),
        field(0x02, b"broker.example"),
        field(0x04, b"\0\0\0"),
        field(0x05, &[7; 128]),
        field(0x20, &tls.concat()),
        field(0xe0, b"of the application"),
    ];
    block(1, 0x11, &[&INTERNET_4, &fields.concat()])
}

#[test]
fn fields_are_read_and_unknown_ones_skipped() {
    let full = full();
    let expected = ProxyHeader {
        addresses: internet("192.168.0.1:56324", "192.168.0.11:443"),
        alpn: Some(b"mqtt"),
        authority: Some("broker.example"),
        unique_id: Some(&[7; 128]),
        tls: Some(ProxyTls {
            certificate_presented: true,
            certificate_verified: true,
            common_name: Some("device-0421"),
            version: Some("TLSv1.3"),
            cipher: Some("TLS_AES_128_GCM_SHA256"),
        }),
    };
    assert_eq!(decode(&full), expected);
}

#[test]
fn a_certificate_counts_only_if_it_was_presented_and_verified() {
    let run = |client: u8, verify: u8| {
        let tls = field(0x20, &[client, 0, 0, 0, verify]);
        let block = block(1, 0x11, &[&INTERNET_4, &tls]);
        let tls = decode(&block).tls;
        tls.map(|tls| (tls.certificate_presented, tls.certificate_verified))
    };
    assert_eq!(run(0x00, 0), None);
    assert_eq!(run(0x01, 0), Some((false, false)));
    assert_eq!(run(0x03, 0), Some((true, true)));
    assert_eq!(run(0x05, 0), Some((true, true)));
    assert_eq!(run(0x03, 1), Some((true, false)));
}

#[test]
fn malformed_blocks_are_refused() {
    let mut version = block(1, 0x11, &[&INTERNET_4]);
    version[12] = 0x31;
    assert_eq!(error(&version), ProxyError::Version { version: 3 });
    for (command, kind) in [(2, 0x11), (15, 0x11), (1, 0x41), (1, 0x13)] {
        assert_eq!(
            error(&block(command, kind, &[&INTERNET_4])),
            ProxyError::Kind
        );
    }
    for kind in [0x11, 0x21, 0x31] {
        assert_eq!(
            error(&block(1, kind, &[&INTERNET_4[..11]])),
            ProxyError::Address
        );
    }
    let long = block(1, 0x11, &[&INTERNET_4, &field(0x04, &[0; 16 * 1024])]);
    assert_eq!(
        error(&long[..16]),
        ProxyError::TooLarge,
        "its length is enough"
    );
    for field in [
        &[0x01][..],
        &[0x01, 0, 1],
        &field(0x02, b"\xff"),
        &field(0x03, &[0; 3]),
        &field(0x05, &[0; 129]),
        &field(0x20, &[1, 0, 0, 0]),
        &field(0x20, &[1, 0, 0, 0, 0, 0x22]),
        &field(0x20, &[1, 0, 0, 0, 0, 0x22, 0, 1, 0xff]),
    ] {
        let block = block(1, 0x11, &[&INTERNET_4, field]);
        assert_eq!(error(&block), ProxyError::Field, "{field:02x?}");
    }
}

#[test]
fn a_checksum_is_checked_where_it_is() {
    // The sum was computed bit by bit, by the polynomial of RFC 4960, appendix B.
    let sum = 0xa3f7_4d63_u32.to_be_bytes();
    let fields = [field(0x01, b"mqtt"), field(0x03, &sum), field(0x04, b"abc")];
    let right = block(1, 0x11, &[&INTERNET_4, &fields.concat()]);
    assert_eq!(decode(&right).alpn, Some(&b"mqtt"[..]));
    for at in [16, 27, 31, 38, 45] {
        let mut wrong = right.clone();
        wrong[at] ^= 1;
        assert_eq!(error(&wrong), ProxyError::Checksum, "at {at}");
    }
}

proptest! {
    #[test]
    fn more_input_never_changes_a_result(
        start in prop::sample::select(vec![
            SIGNATURE.to_vec(), b"PROXY TCP4 1.1.1.1 ".to_vec(), full(), vec![],
        ]),
        rest in prop::collection::vec(any::<u8>(), 0..64),
    ) {
        let input = [start, rest].concat();
        let whole = ProxyHeader::decode(&input);
        for end in 0..input.len() {
            match ProxyHeader::decode(&input[..end]) {
                Ok(None) => {}
                verdict => prop_assert_eq!(verdict, whole),
            }
        }
    }

    /// A corrupt header never panics or claims more bytes than the input has.
    #[test]
    fn a_damaged_header_does_no_harm(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut header = full();
        let at = at.index(header.len());
        header[at] = byte;
        if let Ok(Some((_, size))) = ProxyHeader::decode(&header) {
            prop_assert!(size <= header.len());
        }
    }
}
