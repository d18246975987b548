//! Heap usage of idle connections, measured by the allocator.

use std::mem::{forget, size_of, take};
use std::sync::Arc;

use allocation_counter::measure;
use shard_tls::{ClientCertificates, TlsConnection, TlsSettings};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};

/// Bytes that an idle connection may keep.
pub(crate) const IDLE_BYTES_MAX: u64 = 384;

/// Maximum memory of a connection before its hello is complete, excluding buffered input.
const SILENT_BYTES_MAX: u64 = 128;

/// Heap bytes still allocated after `act`, which must leak the value to measure.
fn retained_bytes(act: impl FnOnce()) -> u64 {
    u64::try_from(measure(act).bytes_current).unwrap()
}

#[test]
fn an_idle_connection_keeps_two_keys_and_little_else() {
    let authority = Authority::new();
    let device = authority.client("device");
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.client_certificates = ClientCertificates::Optional(authority.trust());
    let acceptor = acceptor(&settings);
    let inline = size_of::<TlsConnection>() as u64;
    for version in VERSIONS {
        for identity in [None, Some(&device)] {
            let mut config = config(&authority, &[version], identity);
            config.resumption = rustls::client::Resumption::disabled();
            let config = Arc::new(config);
            // Warm up, to exclude one-time allocations.
            drop(Pair::open(&acceptor, &config));
            let bytes = inline
                + retained_bytes(|| {
                    let mut pair = Pair::open(&acceptor, &config);
                    assert_eq!(pair.upload(b"CONNECT"), b"CONNECT");
                    assert_eq!(pair.download(b"CONNACK"), b"CONNACK");
                    drop(pair.server.take_peer());
                    forget(pair.server);
                });
            println!(
                "{version:?}, certificate {}: {bytes} bytes",
                identity.is_some()
            );
            assert!(bytes <= IDLE_BYTES_MAX, "{bytes} bytes");
        }
    }
}

#[test]
fn a_partial_record_is_kept_only_until_it_is_whole() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let mut pair = Pair::open(&acceptor, &Arc::new(config(&authority, &VERSIONS, None)));
    let record = pair.seal(&[7; 5000]);
    let (first, last) = record.split_at(3000);
    let (mut plain, mut wire) = (Vec::with_capacity(8000), Vec::new());
    let mut receive = |bytes: &[u8]| {
        let held = measure(|| {
            pair.server.receive(bytes, &mut plain, &mut wire).unwrap();
        });
        held.bytes_current
    };
    let partial = receive(first);
    assert!((3000..=4096).contains(&partial), "{partial} bytes");
    assert_eq!(receive(last), -partial);
    assert_eq!(plain.len(), 5000);
}

#[test]
fn a_silent_client_costs_nearly_nothing() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    let bytes = size_of::<TlsConnection>() as u64 + retained_bytes(|| forget(acceptor.accept()));
    println!("silent: {bytes} bytes");
    assert!(bytes <= SILENT_BYTES_MAX, "{bytes} bytes");
}

#[test]
fn records_are_made_without_allocations() {
    let authority = Authority::new();
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for version in VERSIONS {
        let mut pair = Pair::open(&acceptor, &Arc::new(config(&authority, &[version], None)));
        let record = pair.seal(&[7; 1000]);
        let (mut plain, mut wire) = (Vec::with_capacity(4096), Vec::with_capacity(4096));
        let held = measure(|| {
            pair.server.receive(&record, &mut plain, &mut wire).unwrap();
            pair.server.send(&plain, &mut wire).unwrap();
        });
        assert_eq!(held.count_total, 0);
        assert_eq!(pair.read(&take(&mut wire)), plain);
    }
}
