//! Negotiation, handshake failures and deferred handshake steps.

use std::sync::Arc;

use proptest::prelude::*;
use rustls::crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup};
use rustls::{ClientConfig, NamedGroup};
use shard_tls::{ClientCertificates, Progress, TlsError, TlsSettings, TlsVersion};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config, config_with};

#[test]
fn data_flows_both_ways_in_both_versions() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for (version, expected) in VERSIONS
        .into_iter()
        .zip([TlsVersion::Tls12, TlsVersion::Tls13])
    {
        let mut pair = Pair::open(&acceptor, &Arc::new(config(&authority, &[version], None)));
        let peer = pair.server.peer().unwrap();
        assert_eq!(peer.version, expected);
        assert_eq!(peer.server_name.as_deref(), Some("localhost"));
        assert_eq!(peer.protocol.as_deref(), Some("mqtt"));
        assert!(!peer.resumed && peer.certificate.is_none());
        assert_eq!(pair.upload(b"up"), b"up");
        assert_eq!(pair.download(b"down"), b"down");
    }
}

#[test]
fn every_suite_works_and_the_listener_can_insist_on_one() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    for (suite, name, version) in [
        ("TLS_AES_128_GCM_SHA256", None, TlsVersion::Tls13),
        ("TLS_AES_256_GCM_SHA384", None, TlsVersion::Tls13),
        ("TLS_CHACHA20_POLY1305_SHA256", None, TlsVersion::Tls13),
        (
            "ECDHE-ECDSA-AES128-GCM-SHA256",
            Some("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
            TlsVersion::Tls12,
        ),
        (
            "ECDHE-ECDSA-AES256-GCM-SHA384",
            Some("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
            TlsVersion::Tls12,
        ),
        (
            "ECDHE-ECDSA-CHACHA20-POLY1305",
            Some("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
            TlsVersion::Tls12,
        ),
    ] {
        settings.suites = vec![suite.to_owned()];
        settings.versions = vec![version];
        let config = Arc::new(config(&authority, &VERSIONS, None));
        let mut pair = Pair::open(&acceptor(&settings), &config);
        assert_eq!(pair.server.peer().unwrap().suite, name.unwrap_or(suite));
        assert_eq!(pair.upload(b"up"), b"up");
        assert_eq!(pair.download(b"down"), b"down");
    }
}

#[test]
fn aes_128_is_preferred_unless_the_client_or_the_listener_overrides_it() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    let usual = config(&authority, &VERSIONS, None);
    let mut provider = CryptoProvider::clone(usual.crypto_provider());
    // The order of a client without AES hardware.
    provider.cipher_suites.reverse();
    let slow = config_with(provider, &authority, &VERSIONS, None);
    let chosen = |settings: &TlsSettings, config: &ClientConfig| {
        let pair = Pair::open(&acceptor(settings), &Arc::new(config.clone()));
        pair.server.peer().unwrap().suite
    };
    assert_eq!(chosen(&settings, &usual), "TLS_AES_128_GCM_SHA256");
    assert_eq!(chosen(&settings, &slow), "TLS_CHACHA20_POLY1305_SHA256");
    settings.suites = ["TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256"]
        .map(str::to_owned)
        .to_vec();
    settings.versions = vec![TlsVersion::Tls13];
    assert_eq!(chosen(&settings, &usual), "TLS_AES_256_GCM_SHA384");
}

#[test]
fn a_client_gets_the_certificate_for_the_name_it_asks_for() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["first.example"]));
    for names in [&["*.fleet.example"][..], &["a.fleet.example", "b.example"]] {
        settings.certificates.push(authority.server(names));
    }
    let acceptor = acceptor(&settings);
    let config = Arc::new(config(&authority, &VERSIONS, None));
    // The client itself checks that the certificate has the name.
    for (name, good) in [
        ("first.example", true),
        ("a.fleet.example", true),
        ("A.Fleet.Example", true),
        ("z.fleet.example", true),
        ("b.example", true),
        ("y.z.fleet.example", false),
        ("fleet.example", false),
        ("stranger.example", false),
    ] {
        let mut pair = Pair::new(&acceptor, &config, name);
        assert_eq!(pair.exchange().is_ok(), good, "{name}");
    }
    // An exact name takes precedence over a wildcard, whatever the configured order.
    let presented = |name: &str| {
        let mut pair = Pair::new(&acceptor, &config, name);
        pair.exchange().unwrap();
        pair.client.peer_certificates().unwrap()[0].to_vec()
    };
    assert_eq!(presented("a.fleet.example"), presented("b.example"));
    assert_ne!(presented("a.fleet.example"), presented("z.fleet.example"));
}

#[test]
fn alpn_is_optional_but_must_match() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let mut config = config(&authority, &VERSIONS, None);
    config.alpn_protocols = Vec::new();
    let pair = Pair::open(&acceptor, &Arc::new(config.clone()));
    assert_eq!(pair.server.peer().unwrap().protocol, None);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let mut pair = Pair::new(&acceptor, &Arc::new(config), "localhost");
    let error = pair.exchange().unwrap_err();
    assert!(matches!(error, TlsError::Incompatible(_)), "{error}");
}

#[test]
fn a_version_that_is_switched_off_is_refused_with_an_alert() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.versions = vec![TlsVersion::Tls13];
    let config = Arc::new(config(&authority, &VERSIONS[..1], None));
    let mut pair = Pair::new(&acceptor(&settings), &config, "localhost");
    let mut hello = Vec::new();
    pair.client.write_tls(&mut hello).unwrap();
    let mut wire = Vec::new();
    let error = pair.feed_server(&hello, &mut wire).unwrap_err();
    assert!(matches!(error, TlsError::Incompatible(_)), "{error}");
    // A fatal alert, protocol_version.
    assert_eq!(wire, [21, 3, 3, 0, 2, 2, 70]);
    let again = pair.feed_server(b"more", &mut wire);
    assert_eq!(again, Err(TlsError::NotOpen));
}

#[test]
fn a_client_that_distrusts_the_server_sends_an_alert() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let config = Arc::new(config(&Authority::new(), &VERSIONS, None));
    let error = Pair::new(&acceptor, &config, "localhost")
        .exchange()
        .unwrap_err();
    assert!(matches!(error, TlsError::PeerAlert(_)), "{error}");
}

#[test]
fn non_tls_input_is_refused_at_once() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for input in [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".as_slice(),
        b"\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00",
        &[22, 3, 1, 0, 5, 2, 0, 0, 1, 0],
        &[0; 64],
    ] {
        let mut connection = acceptor.accept();
        let (mut plain, mut wire) = (Vec::new(), Vec::new());
        let mut outcome = Ok(Progress::Handshaking);
        for byte in input.chunks(1) {
            outcome = connection.receive(byte, &mut plain, &mut wire);
            if outcome.is_err() {
                break;
            }
        }
        assert!(matches!(outcome, Err(TlsError::Protocol(_))), "{outcome:?}");
        assert!(plain.is_empty());
    }
}

#[test]
fn an_oversized_handshake_is_refused() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let mut connection = acceptor.accept();
    // A hello that announces 16 MiB, in records of 16 KiB.
    let record = [&[22, 3, 1, 0x40, 0][..], &[1; 0x4000]].concat();
    let outcomes = (0..5).map(|_| connection.receive(&record, &mut Vec::new(), &mut Vec::new()));
    let outcomes = outcomes.collect::<Vec<_>>();
    assert_eq!(outcomes[0], Ok(Progress::Handshaking));
    assert!(matches!(
        outcomes[4],
        Err(TlsError::Protocol(_) | TlsError::NotOpen)
    ));
}

#[test]
fn an_oversized_handshake_record_is_refused_by_its_header() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for length in [[0xff, 0xff], [0x40, 1]] {
        let mut connection = acceptor.accept();
        let (mut plain, mut wire) = (Vec::new(), Vec::new());
        let header = [22, 3, 1, length[0], length[1]];
        let outcome = connection.receive(&header, &mut plain, &mut wire);
        assert!(matches!(outcome, Err(TlsError::Protocol(_))), "{outcome:?}");
        // A fatal alert, record_overflow.
        assert_eq!(wire, [21, 3, 3, 0, 2, 2, 22]);
    }
}

#[test]
fn data_after_the_handshake_is_exempt_from_its_size_limit() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let text = vec![7; 200_000];
    for version in VERSIONS {
        for chunk_bytes in [usize::MAX, 65_536, 65_000] {
            let config = Arc::new(config(&authority, &[version], None));
            let mut pair = Pair::new(&acceptor, &config, "localhost");
            pair.chunk_bytes = chunk_bytes;
            std::io::Write::write_all(&mut pair.client.writer(), &text).unwrap();
            pair.exchange().unwrap();
            assert!(pair.plain == text, "{version:?}, {chunk_bytes}");
        }
    }
}

#[test]
fn a_hello_is_deferred_until_the_caller_answers_it() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let config = Arc::new(config(&authority, &VERSIONS, None));
    let mut pair = Pair::new(&acceptor, &config, "localhost");
    let mut hello = Vec::new();
    pair.client.write_tls(&mut hello).unwrap();
    let (last, first) = hello.split_last().unwrap();
    let (mut plain, mut wire) = (Vec::new(), Vec::new());
    let mut receive = |bytes: &[u8]| pair.server.receive(bytes, &mut plain, &mut wire);
    assert_eq!(receive(first), Ok(Progress::Handshaking));
    assert_eq!(receive(&[*last]), Ok(Progress::HelloWaiting));
    // Nothing is signed until `answer_hello` is called.
    assert_eq!(receive(&[]), Ok(Progress::HelloWaiting));
    assert!(wire.is_empty());
    let answered = pair.server.answer_hello(&mut plain, &mut wire);
    assert_eq!(answered, Ok(Progress::Handshaking));
    assert!(!wire.is_empty());
}

#[test]
fn expensive_steps_after_the_hello_are_deferred() {
    let authority = Authority::new();
    let device = authority.client("device");
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    for (clients, expected) in [
        // A key exchange with TLS 1.2, nothing with 1.3.
        (ClientCertificates::Off, [2, 1]),
        (ClientCertificates::Required(authority.trust()), [2, 2]),
    ] {
        settings.client_certificates = clients;
        let acceptor = acceptor(&settings);
        for (version, expected) in VERSIONS.into_iter().zip(expected) {
            let config = Arc::new(config(&authority, &[version], Some(&device)));
            let first = Pair::open(&acceptor, &config);
            assert_eq!(first.hellos, expected, "{version:?}");
            // Resumption needs neither.
            let back = Pair::open(&acceptor, &config);
            assert!(back.server.peer().unwrap().resumed, "{version:?}");
            assert_eq!(back.hellos, 1, "{version:?}");
        }
    }
}

#[test]
fn the_hello_after_a_retry_request_is_deferred() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups.insert(0, &UnknownGroup);
    let config = config_with(provider, &authority, &VERSIONS[1..], None);
    let mut pair = Pair::new(&acceptor, &Arc::new(config), "localhost");
    pair.exchange().unwrap();
    assert_eq!(pair.hellos, 2);
    assert_eq!(pair.upload(b"up"), b"up");
}

/// A group that the server does not support, to provoke a `HelloRetryRequest`.
#[derive(Debug)]
struct UnknownGroup;

struct UnknownExchange(Box<dyn ActiveKeyExchange>);

impl SupportedKxGroup for UnknownGroup {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, rustls::Error> {
        let exchange = rustls::crypto::ring::kx_group::X25519.start()?;
        Ok(Box::new(UnknownExchange(exchange)))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X448
    }
}

impl ActiveKeyExchange for UnknownExchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, rustls::Error> {
        self.0.complete(peer)
    }

    fn pub_key(&self) -> &[u8] {
        self.0.pub_key()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X448
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn outcomes_do_not_depend_on_how_bytes_arrive(
        chunk_bytes in 1..700_usize, tls12: bool, text in prop::collection::vec(any::<u8>(), 0..40_000),
    ) {
        let authority = Authority::new();
        let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
        let versions = if tls12 { &VERSIONS[..1] } else { &VERSIONS[1..] };
        let mut pair = Pair::new(&acceptor, &Arc::new(config(&authority, versions, None)), "localhost");
        pair.chunk_bytes = chunk_bytes;
        pair.exchange().unwrap();
        prop_assert_eq!(pair.progress, Progress::Established);
        prop_assert_eq!(pair.upload(&text), text.clone());
        prop_assert_eq!(pair.download(&text), text);
    }
}
