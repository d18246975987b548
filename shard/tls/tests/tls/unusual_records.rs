//! Unusual and invalid records that are encrypted with the correct keys.

use std::sync::Arc;

use proptest::prelude::*;
use shard_tls::{Progress, TlsError, TlsSettings, TlsVersion};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};
use crate::forger::{ALERT, APPLICATION_DATA, Forger, HANDSHAKE, Outcome};

const RECORD_OVERFLOW: u8 = 22;
const UNEXPECTED_MESSAGE: u8 = 10;
const NO_RENEGOTIATION: u8 = 100;
const USER_CANCELED: u8 = 90;

fn open(version: usize) -> Forger {
    let authority = Authority::new();
    open_with(
        &TlsSettings::new(authority.server(&["localhost"])),
        &authority,
        version,
    )
}

fn open_with(settings: &TlsSettings, authority: &Authority, version: usize) -> Forger {
    let mut config = config(authority, &VERSIONS[version..=version], None);
    config.enable_secret_extraction = true;
    let mut pair = Pair::open(&acceptor(settings), &Arc::new(config));
    assert_eq!(pair.upload(b"before"), b"before");
    Forger::new(pair)
}

/// Asserts that the connection ended with `alert` and yielded no plaintext.
#[track_caller]
fn assert_refused((progress, plain, answers): Outcome, alert: u8) {
    assert!(
        matches!(progress, Err(TlsError::Protocol(_))),
        "{progress:?}"
    );
    assert!(plain.is_empty());
    assert_eq!(answers, [(ALERT, vec![2, alert])]);
}

#[test]
fn records_of_an_independent_implementation_are_understood() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    for (version, suite) in [
        (0, "ECDHE-ECDSA-AES128-GCM-SHA256"),
        (0, "ECDHE-ECDSA-AES256-GCM-SHA384"),
        (0, "ECDHE-ECDSA-CHACHA20-POLY1305"),
        (1, "TLS_AES_128_GCM_SHA256"),
        (1, "TLS_AES_256_GCM_SHA384"),
        (1, "TLS_CHACHA20_POLY1305_SHA256"),
    ] {
        settings.suites = vec![suite.to_owned()];
        settings.versions = vec![[TlsVersion::Tls12, TlsVersion::Tls13][version]];
        let mut forger = open_with(&settings, &authority, version);
        for round in 0..3 {
            let record = forger.record(APPLICATION_DATA, b"by hand");
            let (progress, plain, answers) = forger.feed_server(&record);
            assert_eq!(progress, Ok(Progress::Established), "{suite}, {round}");
            assert_eq!(plain, b"by hand");
            assert!(answers.is_empty());
            let mut wire = Vec::new();
            forger.server.send(b"an answer", &mut wire).unwrap();
            assert_eq!(
                forger.read(&wire),
                [(APPLICATION_DATA, b"an answer".to_vec())]
            );
        }
    }
}

#[test]
fn unencrypted_records_after_the_handshake_are_refused() {
    // A `change_cipher_spec`, as clients send during the handshake for middlebox compatibility.
    assert_refused(
        open(1).feed_server(&[20, 3, 3, 0, 1, 1]),
        UNEXPECTED_MESSAGE,
    );
    // Application data with a wrong outer content type.
    let mut forger = open(1);
    let record = forger.seal(HANDSHAKE, b"text\x17");
    assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
    // Nothing but padding.
    let mut forger = open(1);
    let record = forger.seal(APPLICATION_DATA, &[0; 20]);
    assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
}

#[test]
fn padding_is_removed_and_counts_towards_the_limit() {
    let mut forger = open(1);
    for zeros in [1, 100, 16_384 - 4] {
        let record = forger.padded(APPLICATION_DATA, b"text", zeros);
        assert_eq!(forger.feed_server(&record).1, b"text");
    }
    let record = forger.padded(APPLICATION_DATA, b"text", 16_384 - 3);
    assert_refused(forger.feed_server(&record), RECORD_OVERFLOW);
    for version in 0..VERSIONS.len() {
        let mut forger = open(version);
        let record = forger.record(APPLICATION_DATA, &[7; 16_384]);
        assert_eq!(forger.feed_server(&record).1, [7; 16_384]);
        let record = forger.record(APPLICATION_DATA, &vec![7; 16_385]);
        assert_refused(forger.feed_server(&record), RECORD_OVERFLOW);
    }
}

#[test]
fn consecutive_records_without_data_are_limited() {
    for (version, content, text) in [
        (0, APPLICATION_DATA, &[][..]),
        (1, APPLICATION_DATA, &[]),
        (0, ALERT, &[1, USER_CANCELED]),
        (1, ALERT, &[1, USER_CANCELED]),
    ] {
        let mut forger = open(version);
        for _ in 0..3 {
            for _ in 0..32 {
                let record = forger.record(content, text);
                assert_eq!(forger.feed_server(&record).0, Ok(Progress::Established));
            }
            let record = forger.record(APPLICATION_DATA, b"text");
            assert_eq!(forger.feed_server(&record).1, b"text");
        }
        let records = (0..33).flat_map(|_| forger.record(content, text));
        let records = records.collect::<Vec<_>>();
        assert_refused(forger.feed_server(&records), UNEXPECTED_MESSAGE);
    }
}

#[test]
fn renegotiation_is_declined() {
    let hello = [1, 0, 0, 2, 3, 3];
    let mut forger = open(0);
    let record = forger.record(HANDSHAKE, &hello);
    let (progress, plain, answers) = forger.feed_server(&record);
    assert_eq!(progress, Ok(Progress::Established));
    assert!(plain.is_empty());
    assert_eq!(answers, [(ALERT, vec![1, NO_RENEGOTIATION])]);
    let record = forger.record(APPLICATION_DATA, b"text");
    assert_eq!(forger.feed_server(&record).1, b"text");
    // A second attempt is fatal.
    let record = forger.record(HANDSHAKE, &hello);
    assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
    // TLS 1.3 has no renegotiation.
    let mut forger = open(1);
    let record = forger.record(HANDSHAKE, &hello);
    assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
}

#[test]
fn handshake_messages_after_the_handshake_are_refused() {
    for version in 0..VERSIONS.len() {
        // Finished, Certificate, NewSessionTicket, HelloRequest, two KeyUpdates in one record, and half of one.
        for message in [
            &[20, 0, 0, 0][..],
            &[11, 0, 0, 4, 0, 0, 0, 0],
            &[4, 0, 0, 0],
            &[0, 0, 0, 0],
            &[24, 0, 0, 1, 0, 24, 0, 0, 1, 0],
            &[24, 0, 0],
            &[],
        ] {
            let mut forger = open(version);
            let record = forger.record(HANDSHAKE, message);
            assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
        }
    }
    // TLS 1.2 has no key update.
    let mut forger = open(0);
    let record = forger.record(HANDSHAKE, &[24, 0, 0, 1, 0]);
    assert_refused(forger.feed_server(&record), UNEXPECTED_MESSAGE);
}

#[test]
fn key_update_requests_get_one_response_before_the_next_data() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let mut pair = Pair::open(
        &acceptor,
        &Arc::new(config(&authority, &VERSIONS[1..], None)),
    );
    for _ in 0..20 {
        pair.client.refresh_traffic_keys().unwrap();
        let request = pair.seal(b"text");
        let mut wire = Vec::new();
        pair.feed_server(&request, &mut wire).unwrap();
        // A client that never reads does not fill the memory of the server.
        assert!(wire.is_empty());
    }
    let mut wire = Vec::new();
    pair.server.send(b"answer", &mut wire).unwrap();
    assert_eq!(wire.len(), (5 + 5 + 1 + 16) + (5 + 6 + 1 + 16));
    assert_eq!(pair.read(&wire), b"answer");
    assert_eq!(pair.download(b"another"), b"another");
}

#[test]
fn nothing_is_sent_after_close_notify() {
    for version in 0..VERSIONS.len() {
        let mut forger = open(version);
        let mut wire = Vec::new();
        forger.server.close(&mut wire);
        assert_eq!(forger.read(&wire), [(ALERT, vec![1, 0])]);
        let record = [&[APPLICATION_DATA, 3, 3, 0, 40][..], &[7; 40]].concat();
        let (progress, _, answers) = forger.feed_server(&record);
        assert!(progress.is_err());
        assert!(answers.is_empty());
    }
}

/// A valid or invalid record that a client sends.
#[derive(Clone, Debug)]
enum Action {
    Text(Vec<u8>, usize),
    Empty,
    Canceled,
    /// A valid record with one bit flipped.
    Flip(usize),
    Replay,
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        8 => (prop::collection::vec(any::<u8>(), 1..300), 0..300_usize)
            .prop_map(|(text, zeros)| Action::Text(text, zeros)),
        4 => Just(Action::Empty),
        2 => Just(Action::Canceled),
        1 => any::<usize>().prop_map(Action::Flip),
        1 => Just(Action::Replay),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The server yields exactly the data before the first invalid record, however the stream is split.
    #[test]
    fn data_is_read_up_to_the_first_bad_record(
        version in 0..2_usize, actions in prop::collection::vec(action(), 1..20), chunk_bytes in 1..400_usize,
    ) {
        let mut forger = open(version);
        let (mut wire, mut expected, mut good) = (Vec::new(), Vec::new(), true);
        let mut last = Vec::new();
        for action in &actions {
            let record = match action {
                Action::Text(text, zeros) => {
                    if good {
                        expected.extend_from_slice(text);
                    }
                    forger.padded(APPLICATION_DATA, text, *zeros)
                }
                Action::Empty => forger.record(APPLICATION_DATA, &[]),
                Action::Canceled => forger.record(ALERT, &[1, USER_CANCELED]),
                Action::Flip(bit) => {
                    good = false;
                    let mut record = forger.record(APPLICATION_DATA, b"forged");
                    // Spare the header: a wrong length would only delay the error.
                    let at = 5 + bit / 8 % (record.len() - 5);
                    record[at] ^= 1 << (bit % 8);
                    record
                }
                Action::Replay => {
                    good &= last.is_empty();
                    last.clone()
                }
            };
            wire.extend_from_slice(&record);
            last = record;
        }
        let mut read = Vec::new();
        let mut outcome = Ok(Progress::Established);
        for piece in wire.chunks(chunk_bytes) {
            let (progress, plain, _) = forger.feed_server(piece);
            read.extend_from_slice(&plain);
            if progress.is_err() {
                outcome = progress;
                break;
            }
        }
        prop_assert_eq!(outcome.is_ok(), good);
        prop_assert_eq!(read, expected);
    }
}
