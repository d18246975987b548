//! Mutual TLS between nodes.

use std::time::SystemTime;

use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};
use shard_tls::{
    CertificateFiles, ClientAuthorities, MutualHandshake, MutualSession, Side, TlsAcceptor,
    TlsError, TlsSettings, TlsStream,
};

use crate::authority::Authority;

fn node(certificate: CertificateFiles, trust: ClientAuthorities) -> TlsAcceptor {
    let settings = TlsSettings {
        outdated_allowed: true,
        ..TlsSettings::for_peers(certificate, trust)
    };
    TlsAcceptor::new(&settings, SystemTime::now()).unwrap()
}

/// One side of a handshake and its pending output.
struct Endpoint {
    handshake: MutualHandshake,
    is_done: bool,
    wire: Vec<u8>,
}

impl Endpoint {
    fn new(node: &TlsAcceptor, side: Side) -> Self {
        let mut handshake = node.mutual_handshake(side).unwrap();
        let mut wire = Vec::new();
        handshake.write(&mut wire);
        Self {
            handshake,
            is_done: false,
            wire,
        }
    }

    /// Takes what the other end has sent, record by record.
    fn take(&mut self, wire: &[u8]) -> Result<(), TlsError> {
        let mut rest = wire;
        while let Some((header, _)) = rest.split_first_chunk::<5>() {
            let (record, tail) = rest.split_at(5 + MutualHandshake::body_bytes(*header)?);
            assert!(!self.is_done, "nothing follows a handshake");
            self.is_done = self.handshake.receive(record, &mut self.wire)?;
            rest = tail;
        }
        Ok(())
    }
}

/// Runs a handshake and returns the results of the client and the server, in that order.
fn mutual_handshake(
    one: &TlsAcceptor,
    other: &TlsAcceptor,
) -> [Result<MutualSession, TlsError>; 2] {
    let mut ends = [
        Endpoint::new(one, Side::Connected),
        Endpoint::new(other, Side::Accepted),
    ];
    let mut results = [Ok(()), Ok(())];
    while ends.iter().any(|end| !end.wire.is_empty()) {
        for (from, to) in [(0, 1), (1, 0)] {
            let wire = std::mem::take(&mut ends[from].wire);
            if results[to].is_ok() && !(ends[to].is_done && results[from].is_err()) {
                results[to] = ends[to].take(&wire);
            }
        }
    }
    let mut results = results.into_iter();
    ends.map(|end| {
        results.next().unwrap()?;
        end.handshake.finish()
    })
}

fn transfer(from: &mut TlsStream, to: &mut TlsStream, text: &[u8]) -> Vec<u8> {
    let (mut wire, mut plain) = (Vec::new(), Vec::new());
    from.seal_with(&mut wire, |out| out.extend(text));
    for piece in wire.chunks(7_001) {
        to.open(piece, &mut plain).unwrap();
    }
    plain
}

#[test]
fn nodes_of_one_ca_share_a_channel_binding_and_exchange_data() {
    let authority = Authority::new();
    let node = |name| node(authority.server(&[name]), authority.trust());
    let (one, other) = (node("one"), node("other"));
    let [a, b] = mutual_handshake(&one, &other).map(Result::unwrap);
    assert_eq!(a.binding, b.binding);
    assert_ne!(
        a.binding,
        mutual_handshake(&one, &other).map(Result::unwrap)[0].binding
    );
    let (mut a, mut b) = (a.stream, b.stream);
    let long: Vec<u8> = (0..100_000_u32).map(|it| it.to_le_bytes()[1]).collect();
    for text in [
        b"hello",
        &long[..],
        &long[..TlsStream::RECORD_BYTES],
        &long[..=TlsStream::RECORD_BYTES],
        b"",
    ] {
        assert!(transfer(&mut a, &mut b, text) == text);
        assert!(transfer(&mut b, &mut a, text) == text);
    }
    let mut wire = Vec::new();
    a.seal_with(&mut wire, |out| out.push(1));
    wire[7] ^= 1;
    assert!(b.open(&wire, &mut Vec::new()).is_err());
}

#[test]
fn an_invalid_certificate_is_refused_in_both_roles() {
    let (authority, untrusted) = (Authority::new(), Authority::new());
    let good = node(authority.server(&["good"]), authority.trust());
    let expired = authority.sign(&["old"], |params| {
        (params.not_before, params.not_after) =
            (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
    });
    let device = authority.sign(&["device"], |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    for (certificate, why) in [
        (expired.files, "it expired"),
        (
            untrusted.server(&["good"]),
            "it is not signed by a trusted CA",
        ),
        (device.files, ""),
    ] {
        let bad = node(certificate, authority.trust());
        for (at, [one, other]) in [mutual_handshake(&bad, &good), mutual_handshake(&good, &bad)]
            .into_iter()
            .enumerate()
        {
            let (bad, good) = if at == 0 { (one, other) } else { (other, one) };
            match good.map(|_| ()) {
                Err(TlsError::ClientCertificate(found)) => assert!(found.contains(why), "{found}"),
                found => panic!("{why}: {found:?}"),
            }
            // The TLS client finishes before the server has verified its certificate.
            assert!(at == 0 || matches!(bad, Err(TlsError::PeerAlert(_))));
        }
    }
}

#[test]
fn a_revoked_node_is_refused() {
    let authority = Authority::new();
    let gone = authority.sign(&["gone"], |_| {});
    let trust = ClientAuthorities {
        revocation_lists: vec![authority.revoke(&[gone.serial], 2100)],
        ..authority.trust()
    };
    let (gone, good) = (
        node(gone.files, authority.trust()),
        node(authority.server(&["good"]), trust),
    );
    let [_, found] = mutual_handshake(&gone, &good);
    let revoked = TlsError::ClientCertificate("it is revoked".to_owned());
    assert_eq!(found.map(|_| ()), Err(revoked));
}

#[test]
fn a_client_listener_has_no_mutual_handshake() {
    let authority = Authority::new();
    let settings = TlsSettings::new(authority.server(&["localhost"]));
    let listener = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
    assert!(listener.mutual_handshake(Side::Connected).is_none());
}
