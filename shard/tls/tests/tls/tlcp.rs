//! TLCP: the four suites, and input that is malformed, out of order or forged.

use gmcrypto_core::sm2::{DEFAULT_SIGNER_ID, sign_with_id};
use shard_tls::{ClientCertificates, Progress, TlsAcceptor, TlsError, TlsVersion};

use crate::client::acceptor;
use crate::sm_authority::{Random, SmAuthority, SmIdentity};
use crate::tlcp_client::{
    CERTIFICATE, CERTIFICATE_VERIFY, CLIENT_HELLO, CLIENT_KEY_EXCHANGE, ECC_CBC, ECC_GCM,
    ECDHE_GCM, FINISHED, SUITES, Tlcp, record, vector,
};

const UNEXPECTED_MESSAGE: u8 = 10;
const BAD_RECORD_MAC: u8 = 20;
const HANDSHAKE_FAILURE: u8 = 40;
const ILLEGAL_PARAMETER: u8 = 47;
const DECODE_ERROR: u8 = 50;
const DECRYPT_ERROR: u8 = 51;
const PROTOCOL_VERSION: u8 = 70;

/// A listener that verifies the certificates that clients send, and a client's pair.
fn listener() -> (TlsAcceptor, [SmIdentity; 2]) {
    let authority = SmAuthority::new();
    let mut settings = authority.settings();
    settings.client_certificates = ClientCertificates::Optional(authority.trust());
    (acceptor(&settings), authority.pair("device"))
}

/// The alert and the error of a handshake in which `change` is applied to the message of `kind`.
fn refusal(mut client: Tlcp, kind: u8, change: impl Fn(&mut Vec<u8>)) -> (u8, TlsError) {
    let error = client.handshake(&|own, body| {
        if own == kind {
            change(body);
        }
    });
    (client.alert().unwrap(), error.unwrap_err())
}

#[test]
fn every_suite_carries_data_and_closes() {
    let (acceptor, pair) = listener();
    let names = [
        "ECC_SM4_GCM_SM3",
        "ECC_SM4_CBC_SM3",
        "ECDHE_SM4_GCM_SM3",
        "ECDHE_SM4_CBC_SM3",
    ];
    for (suite, name) in SUITES.into_iter().zip(names) {
        let mut client = Tlcp::new(&acceptor, suite, &pair);
        client.chunk_bytes = 1;
        client.handshake(&|_, _| {}).unwrap();
        let peer = client.server.take_peer().unwrap();
        assert_eq!((peer.version, peer.suite), (TlsVersion::Tlcp, name));
        assert_eq!(peer.certificate.unwrap().subject_name().unwrap(), "device");
        client.chunk_bytes = 1000;
        for size in [1, 15, 16, 17, 16_384, 16_385] {
            let text: Vec<u8> = (0..=250).cycle().take(size).collect();
            let sealed: Vec<_> = text
                .chunks(16_384)
                .flat_map(|it| client.seal(23, it))
                .collect();
            client.deliver(&sealed).unwrap();
            assert_eq!(std::mem::take(&mut client.plain), text);
            let (front, back) = text.split_at(size / 2);
            let mut staged = Vec::new();
            client.server.stage(front, &mut staged);
            client.server.stage(back, &mut staged);
            assert_eq!(client.server.seal(&mut staged, &mut client.wire), Ok(size));
            client.wire.extend(staged);
            let read: Vec<_> = client.read().into_iter().flat_map(|it| it.1).collect();
            assert_eq!(read, text);
        }
        let close = client.seal(21, &[1, 0]);
        assert_eq!(client.deliver(&close), Ok(Progress::PeerClosed));
        client.server.close(&mut client.wire);
        assert_eq!(client.read(), [(21, vec![1, 0])]);
    }
}

#[test]
fn public_key_operations_wait_until_the_caller_allows_them() {
    let (acceptor, pair) = listener();
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &pair);
    let pace = |client: &mut Tlcp, flight: &[u8]| {
        let progress = client
            .server
            .receive(flight, &mut client.plain, &mut client.wire);
        assert_eq!(
            (progress, client.wire.len()),
            (Ok(Progress::HelloWaiting), 0)
        );
        let was_answered = client.server.is_answered();
        let progress = client
            .server
            .answer_hello(&mut client.plain, &mut client.wire);
        (was_answered, progress.unwrap())
    };
    let hello = client.hello(&|_, _| {});
    assert_eq!(pace(&mut client, &hello), (false, Progress::Handshaking));
    let flight = [
        client.second_flight(&|_, _| {}).concat(),
        client.seal(23, b"early"),
    ];
    assert_eq!(
        pace(&mut client, &flight.concat()),
        (true, Progress::Established)
    );
    assert_eq!(client.plain, b"early");
}

#[test]
fn ecdhe_needs_both_client_certificates_and_ecc_none() {
    let (acceptor, pair) = listener();
    for count in [0, 1] {
        let client = Tlcp::open(&acceptor, ECC_CBC, &pair[..count]);
        assert_eq!(
            client.server.peer().unwrap().certificate.is_some(),
            count == 1
        );
        let (alert, error) = refusal(Tlcp::new(&acceptor, ECDHE_GCM, &pair[..count]), 0, |_| {});
        assert_eq!(alert, HANDSHAKE_FAILURE);
        assert!(matches!(error, TlsError::ClientCertificate(_)), "{error}");
    }
}

#[test]
fn a_listener_that_verifies_nothing_takes_no_identity_from_ecdhe() {
    let acceptor = acceptor(&SmAuthority::new().settings());
    let client = Tlcp::open(&acceptor, ECDHE_GCM, &SmAuthority::new().pair("anybody"));
    assert_eq!(client.server.peer().unwrap().certificate, None);
}

#[test]
fn a_listener_that_verifies_nothing_asks_for_certificates_of_its_own_ca() {
    let authority = SmAuthority::new();
    let mut settings = authority.settings();
    let request = |acceptor: &TlsAcceptor| {
        let mut client = Tlcp::new(acceptor, ECDHE_GCM, &[]);
        let hello = client.hello(&|_, _| {});
        client.deliver(&hello).unwrap();
        client.take_records().swap_remove(3).1
    };
    let unverified = request(&acceptor(&settings));
    settings.client_certificates = ClientCertificates::Optional(authority.trust());
    assert_eq!(unverified, request(&acceptor(&settings)));
}

#[test]
fn a_listed_device_vouches_only_for_itself_and_is_not_named() {
    let (authority, (issuer, device)) = (SmAuthority::new(), SmAuthority::device("meter"));
    let mut settings = authority.settings();
    settings.client_certificates = ClientCertificates::Required(issuer.trust());
    let acceptor = acceptor(&settings);
    let client = Tlcp::open(&acceptor, ECC_GCM, &[device]);
    assert!(client.server.peer().unwrap().certificate.is_some());
    let (_, error) = refusal(
        Tlcp::new(&acceptor, ECC_GCM, &issuer.pair("other")),
        0,
        |_| {},
    );
    assert!(matches!(error, TlsError::ClientCertificate(_)), "{error}");
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &[]);
    let hello = client.hello(&|_, _| {});
    client.deliver(&hello).unwrap();
    assert!(!client.wire.windows(5).any(|it| it == b"meter"));
}

#[test]
fn the_server_name_and_alpn_are_read_from_the_hello() {
    let (acceptor, _) = listener();
    let extensions = |protocol: &[u8]| {
        let name = vector(2, &[vec![0], vector(2, b"broker.example")].concat());
        let alpn = vector(2, &vector(1, protocol));
        vector(
            2,
            &[vec![0, 0], vector(2, &name), vec![0, 16], vector(2, &alpn)].concat(),
        )
    };
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &[]);
    let edit = |kind, body: &mut Vec<u8>| {
        body.extend(extensions(b"mqtt").iter().filter(|_| kind == CLIENT_HELLO));
    };
    client.handshake(&edit).unwrap();
    let peer = client.server.peer().unwrap();
    assert_eq!(peer.server_name.as_deref(), Some("broker.example"));
    assert_eq!(peer.protocol.as_deref(), Some("mqtt"));
    let client = Tlcp::new(&acceptor, ECC_GCM, &[]);
    let (alert, _) = refusal(client, CLIENT_HELLO, |body| body.extend(extensions(b"h2")));
    assert_eq!(alert, 120);
}

#[test]
fn a_signature_over_the_messages_instead_of_their_hash_is_accepted() {
    let (acceptor, pair) = listener();
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &pair);
    let hello = client.hello(&|_, _| {});
    client.deliver(&hello).unwrap();
    let mut flight = client.second_flight(&|_, _| {});
    let signed = &client.transcript[..client.transcript.len() - 16 - (flight[2].len() - 5)];
    let signature = sign_with_id(&pair[0].key, DEFAULT_SIGNER_ID, signed, &mut Random).unwrap();
    let body = vector(3, &vector(2, &signature));
    flight[2] = record(22, &[vec![CERTIFICATE_VERIFY], body].concat());
    assert_eq!(
        client.deliver(&flight[..4].concat()),
        Ok(Progress::Handshaking)
    );
}

#[test]
fn a_truncated_or_extended_message_gets_decode_error() {
    let (acceptor, pair) = listener();
    let kinds = [
        CLIENT_HELLO,
        CERTIFICATE,
        CLIENT_KEY_EXCHANGE,
        CERTIFICATE_VERIFY,
        FINISHED,
    ];
    let changes: [fn(&mut Vec<u8>); 3] =
        [Vec::clear, |it| it.truncate(it.len() - 1), |it| it.push(0)];
    for (suite, kind) in [ECC_GCM, ECDHE_GCM]
        .into_iter()
        .flat_map(|it| kinds.map(|kind| (it, kind)))
    {
        for change in changes {
            let (alert, error) = refusal(Tlcp::new(&acceptor, suite, &pair), kind, change);
            assert_eq!(alert, DECODE_ERROR, "{suite:x}, message {kind}: {error}");
        }
    }
}

#[test]
fn a_wrong_value_gets_its_alert() {
    let (acceptor, pair) = listener();
    for (kind, from_end, expected) in [
        (CLIENT_HELLO, 40, PROTOCOL_VERSION),
        (CLIENT_HELLO, 3, HANDSHAKE_FAILURE),
        (CLIENT_HELLO, 1, ILLEGAL_PARAMETER),
        (CERTIFICATE, 1, DECRYPT_ERROR),
        (CLIENT_KEY_EXCHANGE, 1, ILLEGAL_PARAMETER),
        (CERTIFICATE_VERIFY, 1, DECRYPT_ERROR),
        (FINISHED, 1, DECRYPT_ERROR),
    ] {
        let flip = |body: &mut Vec<u8>| *body.iter_mut().nth_back(from_end - 1).unwrap() ^= 1;
        let (alert, error) = refusal(Tlcp::new(&acceptor, ECDHE_GCM, &pair), kind, flip);
        assert_eq!(alert, expected, "message {kind}: {error}");
    }
}

#[test]
fn no_record_of_the_second_flight_can_be_omitted_or_repeated() {
    let (acceptor, pair) = listener();
    for (index, copies) in (0..4).flat_map(|index| [(index, 0), (index, 2)]) {
        let mut client = Tlcp::new(&acceptor, ECC_GCM, &pair);
        let hello = client.hello(&|_, _| {});
        client.deliver(&hello).unwrap();
        let mut flight = client.second_flight(&|_, _| {});
        flight[index] = flight[index].repeat(copies);
        let error = client.deliver(&flight.concat()).unwrap_err();
        // Without ChangeCipherSpec the ciphertext is read as a message, and a second one as ciphertext.
        let allowed: &[u8] = match (index, copies) {
            (3, 0) => &[DECODE_ERROR, UNEXPECTED_MESSAGE],
            (3, _) => &[BAD_RECORD_MAC],
            _ => &[UNEXPECTED_MESSAGE],
        };
        assert!(
            allowed.contains(&client.alert().unwrap()),
            "{index}, {copies}: {error}"
        );
    }
}

#[test]
fn a_bad_record_in_the_handshake_gets_its_alert() {
    let (acceptor, _) = listener();
    let endless = [
        record(22, &[CERTIFICATE, 0, 0xFF, 0]),
        record(22, &[0]).repeat(11_000),
    ];
    for (bytes, expected) in [
        (record(23, b"CONNECT"), UNEXPECTED_MESSAGE),
        (record(22, &[]), UNEXPECTED_MESSAGE),
        (record(22, &[CERTIFICATE, 1, 0, 1]), DECODE_ERROR),
        (endless.concat(), DECODE_ERROR),
        (vec![22, 3, 3, 0, 1, 0], PROTOCOL_VERSION),
        (vec![22, 1, 1, 0x40, 1], 22),
    ] {
        let mut client = Tlcp::new(&acceptor, ECC_GCM, &[]);
        let hello = client.hello(&|_, _| {});
        client.deliver(&hello).unwrap();
        let error = client.deliver(&bytes).unwrap_err();
        assert_eq!(client.alert(), Some(expected), "{error}");
    }
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &[]);
    let hello = client.hello(&|_, _| {});
    client.deliver(&hello[..20]).unwrap();
    client.server.close(&mut client.wire);
    assert_eq!(client.alert(), Some(DECODE_ERROR));
}

#[test]
fn a_bad_secret_or_padding_looks_like_a_bad_mac() {
    let (acceptor, _) = listener();
    // The record of Finished: 5 of header, 16 of IV, 16 of message, 32 of MAC, 16 of padding. A change in
    // the IV breaks only the MAC; one in the block before the last breaks the padding.
    let outcomes = [(3, 5), (3, 68), (1, 20), (1, 120), (1, 11)].map(|(index, offset)| {
        let mut client = Tlcp::new(&acceptor, ECC_CBC, &[]);
        let hello = client.hello(&|_, _| {});
        client.deliver(&hello).unwrap();
        let mut flight = client.second_flight(&|_, _| {});
        flight[index][offset] ^= 1;
        assert_eq!(
            client.deliver(&flight[..3].concat()),
            Ok(Progress::Handshaking)
        );
        assert_eq!(client.wire, []);
        (client.deliver(&flight[3]).unwrap_err(), client.wire)
    });
    assert_eq!(outcomes[0].1, record(21, &[2, BAD_RECORD_MAC]));
    assert!(outcomes.iter().all(|it| *it == outcomes[0]), "{outcomes:?}");
}

#[test]
fn a_changed_or_replayed_record_ends_the_connection() {
    let (acceptor, _) = listener();
    for suite in [ECC_GCM, ECC_CBC] {
        for offset in [None, Some(5), Some(30), Some(52)] {
            let mut client = Tlcp::open(&acceptor, suite, &[]);
            let first = client.seal(23, &[1; 24]);
            client.deliver(&first).unwrap();
            let second = offset.map_or(first, |offset| {
                let mut second = client.seal(23, &[2; 24]);
                second[offset] ^= 1;
                second
            });
            client.deliver(&second).unwrap_err();
            assert_eq!(client.read(), [(21, vec![2, BAD_RECORD_MAC])]);
            assert_eq!(client.plain, [1; 24]);
        }
    }
}
