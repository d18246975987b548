//! Servers that connect to each other, each with a certificate.

use std::time::SystemTime;

use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};
use shard_tls::{
    CertificateFiles, ClientAuthorities, Meeting, Met, Side, TlsAcceptor, TlsError, TlsSettings,
    TlsStream,
};

use crate::authority::Authority;

fn node(certificate: CertificateFiles, trust: ClientAuthorities) -> TlsAcceptor {
    let settings = TlsSettings {
        outdated_allowed: true,
        ..TlsSettings::for_peers(certificate, trust)
    };
    TlsAcceptor::new(&settings, SystemTime::now()).unwrap()
}

/// One end, and what it takes for the result.
struct End {
    meeting: Meeting,
    is_done: bool,
    wire: Vec<u8>,
}

impl End {
    fn new(node: &TlsAcceptor, side: Side) -> Self {
        let mut meeting = node.meet(side).unwrap();
        let mut wire = Vec::new();
        meeting.write(&mut wire);
        Self {
            meeting,
            is_done: false,
            wire,
        }
    }

    /// Takes what the other end has sent, record by record.
    fn take(&mut self, wire: &[u8]) -> Result<(), TlsError> {
        let mut rest = wire;
        while let Some((header, _)) = rest.split_first_chunk::<5>() {
            let (record, behind) = rest.split_at(5 + Meeting::body_bytes(*header)?);
            assert!(!self.is_done, "nothing follows a handshake");
            self.is_done = self.meeting.receive(record, &mut self.wire)?;
            rest = behind;
        }
        Ok(())
    }
}

/// What both ends have in the end: first the one that connected.
fn meet(one: &TlsAcceptor, other: &TlsAcceptor) -> [Result<Met, TlsError>; 2] {
    let mut ends = [
        End::new(one, Side::Connected),
        End::new(other, Side::Accepted),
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
        end.meeting.finish()
    })
}

fn carry(from: &mut TlsStream, to: &mut TlsStream, text: &[u8]) -> Vec<u8> {
    let (mut wire, mut plain) = (Vec::new(), Vec::new());
    from.seal_with(&mut wire, |out| out.extend(text));
    for piece in wire.chunks(7_001) {
        to.open(piece, &mut plain).unwrap();
    }
    plain
}

#[test]
fn two_nodes_with_certificates_of_one_authority_understand_each_other_and_nobody_else_does() {
    let authority = Authority::new();
    let node = |name| node(authority.server(&[name]), authority.trust());
    let (one, other) = (node("one"), node("other"));
    let [a, b] = meet(&one, &other).map(Result::unwrap);
    assert_eq!(a.binding, b.binding);
    assert_ne!(a.binding, meet(&one, &other).map(Result::unwrap)[0].binding);
    let (mut a, mut b) = (a.stream, b.stream);
    let long: Vec<u8> = (0..100_000_u32).map(|it| it.to_le_bytes()[1]).collect();
    for text in [
        b"hello",
        &long[..],
        &long[..TlsStream::RECORD_BYTES],
        &long[..=TlsStream::RECORD_BYTES],
        b"",
    ] {
        assert!(carry(&mut a, &mut b, text) == text);
        assert!(carry(&mut b, &mut a, text) == text);
    }
    let mut wire = Vec::new();
    a.seal_with(&mut wire, |out| out.push(1));
    wire[7] ^= 1;
    assert!(b.open(&wire, &mut Vec::new()).is_err());
}

#[test]
fn a_certificate_that_is_no_good_is_refused_at_both_ends() {
    let (authority, stranger) = (Authority::new(), Authority::new());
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
            stranger.server(&["good"]),
            "it is not signed by a trusted CA",
        ),
        (device.files, ""),
    ] {
        let bad = node(certificate, authority.trust());
        for (at, [one, other]) in [meet(&bad, &good), meet(&good, &bad)]
            .into_iter()
            .enumerate()
        {
            let (bad, good) = if at == 0 { (one, other) } else { (other, one) };
            match good.map(|_| ()) {
                Err(TlsError::ClientCertificate(found)) => assert!(found.contains(why), "{found}"),
                found => panic!("{why}: {found:?}"),
            }
            // Who connects is done before the other end has looked.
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
    let [_, found] = meet(&gone, &good);
    let revoked = TlsError::ClientCertificate("it is revoked".to_owned());
    assert_eq!(found.map(|_| ()), Err(revoked));
}

#[test]
fn who_has_certificates_for_clients_only_meets_nobody() {
    let authority = Authority::new();
    let settings = TlsSettings::new(authority.server(&["localhost"]));
    let listener = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
    assert!(listener.meet(Side::Connected).is_none());
}
