//! The cookie exchange. Handshakes with real clients are among the end-to-end tests.

use std::time::SystemTime;

use super::*;
use crate::{CertificateFiles, Staple};

fn acceptor() -> DtlsAcceptor {
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&keys, "one:00112233445566778899aabbccddeeff\n").unwrap();
    let none = CertificateFiles {
        chain: "".into(),
        key: "".into(),
        staple: Staple::None,
    };
    let settings = TlsSettings {
        certificates: Vec::new(),
        shared_keys: Some(keys.path().to_owned()),
        ..TlsSettings::new(none)
    };
    let tls = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
    DtlsAcceptor::new(&settings, tls).unwrap()
}

/// A hello that offers `TLS_PSK_WITH_AES_128_CCM_8`.
fn hello(cookie: &[u8]) -> Vec<u8> {
    let length = u8::try_from(cookie.len()).unwrap();
    let (size, number) = (42 + length, u8::from(length > 0));
    let record = [22, 254, 253, 0, 0, 0, 0, 0, 0, 0, number, 0, size + 12];
    let message = [1, 0, 0, size, 0, number, 0, 0, 0, 0, 0, size, 254, 253];
    let rest = [0, 2, 0xC0, 0xA8, 1, 0];
    [&record[..], &message, &[7; 32], &[0, length], cookie, &rest].concat()
}

#[test]
fn a_cookie_holds_for_one_address_and_a_short_time() {
    let (acceptor, first) = (acceptor(), hello(&[]));
    let inspect = |datagram: &[u8], port, seconds| {
        let peer = SocketAddr::from(([127, 0, 0, 1], port));
        acceptor.inspect(datagram, peer, None, Duration::from_secs(seconds))
    };
    let DtlsHello::Challenge(answer) = inspect(&first, 1, 0) else {
        panic!("a hello without a cookie is challenged");
    };
    assert!(answer.len() < first.len());
    let second = hello(&answer[answer.len() - COOKIE_BYTES..]);
    assert_eq!(inspect(&second, 1, 119), DtlsHello::Verified);
    assert!(matches!(inspect(&second, 1, 120), DtlsHello::Challenge(_)));
    assert!(matches!(inspect(&second, 2, 0), DtlsHello::Challenge(_)));
    for end in 0..second.len() {
        assert_eq!(inspect(&second[..end], 1, 0), DtlsHello::Other);
    }
}

#[test]
fn the_hello_with_a_cookie_gets_a_server_hello() {
    let (acceptor, hello) = (acceptor(), hello(&[1; COOKIE_BYTES]));
    let (mut session, mut output) = (acceptor.accept(&hello).unwrap(), DtlsOutput::default());
    assert_eq!(
        session.receive(&hello, &mut output),
        Ok(DtlsState::Handshaking)
    );
    let (kind, message_number) = (output.wire[0][13], output.wire[0][18]);
    assert_eq!((kind, message_number), (2, 1));
    assert_eq!(session.encrypt(b"early"), None);
    let peer = SocketAddr::from(([127, 0, 0, 1], 1));
    let repeated = acceptor.inspect(&hello, peer, Some(&session), Duration::ZERO);
    assert_eq!(repeated, DtlsHello::Other);
}
