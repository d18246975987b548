//! The record layer: batching, in-place encryption, forgery, key updates and closing.

use std::sync::Arc;

use proptest::prelude::*;
use shard_tls::{Progress, TlsError, TlsSettings};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};

/// Bytes of a record's header.
const HEADER: usize = 5;

fn open(version: usize) -> Pair {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    Pair::open(
        &acceptor,
        &Arc::new(config(&authority, &VERSIONS[version..=version], None)),
    )
}

#[test]
fn a_batch_uses_the_fewest_records() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        for (size, records) in [(1, 1), (16_384, 1), (16_385, 2), (1 << 20, 64)] {
            let text = vec![7; size];
            let mut wire = Vec::new();
            pair.server.send(&text, &mut wire).unwrap();
            let overhead = wire.len() - size;
            let per_record = if version == 0 {
                HEADER + 8 + 16
            } else {
                HEADER + 1 + 16
            };
            assert_eq!(overhead, records * per_record, "{size} bytes");
            assert_eq!(pair.read(&wire), text);
        }
    }
}

#[test]
fn staged_data_is_encrypted_in_place() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        for pieces in [
            vec![1],
            vec![10, 2, 300],
            vec![16_384],
            vec![16_384, 1],
            vec![16_383, 2, 40_000, 0, 7],
        ] {
            let text = |size: usize| (0..251_u8).cycle().take(size);
            let (mut staged, mut whole) = (Vec::new(), Vec::new());
            for size in &pieces {
                let piece = text(*size).collect::<Vec<_>>();
                pair.server.stage(&piece, &mut staged);
                whole.extend(piece);
            }
            let (mut sent, mut wire) = (Vec::new(), Vec::new());
            pair.server.send(&whole, &mut sent).unwrap();
            assert!(pair.read(&sent) == whole);
            let sealed = pair.server.seal(&mut staged, &mut wire);
            assert_eq!(sealed, Ok(whole.len()));
            assert!(wire.is_empty() && staged.len() == sent.len());
            assert!(pair.read(&staged) == whole, "{pieces:?}");
        }
    }
}

#[test]
fn staged_data_is_cleared_if_sealing_fails() {
    let mut pair = open(1);
    let (mut staged, mut wire) = (Vec::new(), Vec::new());
    pair.server.stage(b"a secret", &mut staged);
    pair.server.close(&mut wire);
    let sealed = pair.server.seal(&mut staged, &mut wire);
    assert_eq!(sealed, Err(TlsError::NotOpen));
    assert!(staged.is_empty());
}

#[test]
fn records_are_decrypted_in_place_unless_split() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        let length = pair.seal(b"first ").len();
        let mut pair = open(version);
        for offset in [0, 1, 7, length, length + 3, length + 5, 2 * length] {
            let mut bytes = [
                pair.seal(b"first "),
                pair.seal(b"second "),
                pair.seal(b"third"),
            ]
            .concat();
            let (before, tail) = bytes.split_at_mut(offset);
            let (mut read, mut wire) = (Vec::new(), Vec::new());
            for piece in [before, tail] {
                let (mut text, mut plain) = (0, Vec::new());
                let progress = pair.server.open(piece, &mut text, &mut plain, &mut wire);
                assert_eq!(progress, Ok(Progress::Established));
                assert!(text == 0 || plain.is_empty());
                read.extend_from_slice(&piece[..text]);
                read.extend(plain);
            }
            assert_eq!(read, b"first second third", "cut at {offset}");
        }
    }
}

#[test]
fn an_empty_send_writes_no_record() {
    let mut pair = open(1);
    let mut wire = Vec::new();
    pair.server.send(&[], &mut wire).unwrap();
    assert!(wire.is_empty());
}

#[test]
fn data_sent_with_the_last_handshake_flight_is_read() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for version in VERSIONS {
        let config = Arc::new(config(&authority, &[version], None));
        let mut pair = Pair::new(&acceptor, &config, "localhost");
        std::io::Write::write_all(&mut pair.client.writer(), b"at once").unwrap();
        pair.exchange().unwrap();
        assert_eq!(pair.plain, b"at once");
    }
}

#[test]
fn a_forged_record_ends_the_connection_with_an_alert() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        let good = pair.seal(b"good");
        let mut forged = pair.seal(b"forged");
        *forged.last_mut().unwrap() ^= 1;
        let mut wire = Vec::new();
        let error = pair
            .feed_server(&[good, forged].concat(), &mut wire)
            .unwrap_err();
        assert!(matches!(error, TlsError::Protocol(_)), "{error}");
        assert_eq!(pair.plain, b"good");
        pair.client.read_tls(&mut wire.as_slice()).unwrap();
        let alert = pair.client.process_new_packets().unwrap_err();
        assert_eq!(
            alert,
            rustls::Error::AlertReceived(rustls::AlertDescription::BadRecordMac)
        );
        assert_eq!(pair.server.send(b"more", &mut wire), Err(TlsError::NotOpen));
    }
}

#[test]
fn replayed_or_reordered_records_are_refused() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        let first = pair.seal(b"first");
        assert_eq!(pair.feed_server(&first, &mut Vec::new()), Ok(()));
        assert!(pair.feed_server(&first, &mut Vec::new()).is_err());
        let mut pair = open(version);
        let (_, second) = (pair.seal(b"first"), pair.seal(b"second"));
        assert!(pair.feed_server(&second, &mut Vec::new()).is_err());
    }
}

#[test]
fn an_invalid_header_is_refused_before_the_body_arrives() {
    for header in [[23, 3, 3, 0xff, 0xff], [23, 3, 3, 0, 0], [23, 9, 9, 0, 20]] {
        for version in 0..VERSIONS.len() {
            let mut pair = open(version);
            let error = pair.feed_server(&header, &mut Vec::new()).unwrap_err();
            assert!(matches!(error, TlsError::Protocol(_)), "{error}");
        }
    }
}

#[test]
fn both_sides_can_close_first() {
    for version in 0..VERSIONS.len() {
        let mut pair = open(version);
        pair.client.send_close_notify();
        pair.exchange().unwrap();
        assert_eq!(pair.progress, Progress::PeerClosed);
        // The other direction is still open.
        assert_eq!(pair.download(b"the rest"), b"the rest");
        let mut wire = Vec::new();
        pair.server.close(&mut wire);
        pair.server.close(&mut wire);
        pair.client.read_tls(&mut wire.as_slice()).unwrap();
        assert!(pair.client.process_new_packets().unwrap().peer_has_closed());

        let mut pair = open(version);
        let mut wire = Vec::new();
        pair.server.close(&mut wire);
        let once = wire.len();
        pair.server.close(&mut wire);
        assert_eq!(wire.len(), once);
        assert_eq!(pair.server.send(b"more", &mut wire), Err(TlsError::NotOpen));
        // What the client had sent is still read.
        assert_eq!(pair.upload(b"on its way"), b"on its way");
    }
}

#[test]
fn the_server_follows_key_updates() {
    let mut pair = open(1);
    for round in 0..100 {
        pair.client.refresh_traffic_keys().unwrap();
        let text = format!("round {round}").into_bytes();
        assert_eq!(pair.upload(&text), text);
        assert_eq!(pair.download(&text), text);
    }
}

#[test]
fn a_key_update_flood_ends_the_connection() {
    let mut pair = open(1);
    let changes = (0..40).try_for_each(|_| {
        pair.client.refresh_traffic_keys().unwrap();
        pair.exchange()
    });
    assert!(matches!(changes, Err(TlsError::Protocol(_))), "{changes:?}");
}

#[test]
fn a_connection_moves_between_threads() {
    fn is_send<T: Send>(_: &T) {}
    let mut pair = open(1);
    is_send(&pair.server);
    let Pair { server, .. } = &mut pair;
    let mut wire = Vec::new();
    std::thread::scope(|scope| {
        let sent = scope.spawn(|| server.send(b"from afar", &mut wire));
        sent.join().unwrap().unwrap();
    });
    assert_eq!(pair.read(&wire), b"from afar");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever is injected into the stream, the server yields only what the client wrote.
    #[test]
    fn injected_bytes_never_become_plaintext(
        version in 0..2_usize, garbage in prop::collection::vec(any::<u8>(), 1..200), at in 0..60_usize,
    ) {
        let mut pair = open(version);
        let mut wire = pair.seal(b"a text of the client");
        let at = at.min(wire.len());
        wire.splice(at..at, garbage);
        let outcome = pair.feed_server(&wire, &mut Vec::new());
        prop_assert!(b"a text of the client".starts_with(&pair.plain));
        if at < wire.len() && !pair.plain.is_empty() {
            prop_assert!(outcome.is_err() || pair.progress == Progress::Established);
        }
    }
}
