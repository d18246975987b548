//! Verification and parsing of client certificates.

use std::sync::Arc;

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, SanType, date_time_ymd};
use shard_tls::{ClientAuthorities, ClientCertificates, TlsError, TlsSettings};

use crate::authority::{Authority, Identity};
use crate::client::{Pair, VERSIONS, acceptor, config};

/// Connects with `identity` under the policy `clients`, in both TLS versions.
fn connect(
    authority: &Authority,
    clients: &ClientCertificates,
    identity: Option<&Identity>,
) -> Result<Pair, TlsError> {
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.client_certificates = clients.clone();
    settings.outdated_allowed = true;
    let acceptor = acceptor(&settings);
    let mut outcomes = VERSIONS.into_iter().map(|version| {
        let config = Arc::new(config(authority, &[version], identity));
        let mut pair = Pair::new(&acceptor, &config, "localhost");
        pair.exchange().map(|()| pair)
    });
    let (old, new) = (outcomes.next().unwrap(), outcomes.next().unwrap());
    assert_eq!(old.as_ref().err(), new.as_ref().err(), "versions differ");
    new
}

/// The reason why `identity` is refused.
fn refusal(authority: &Authority, trust: ClientAuthorities, identity: Option<&Identity>) -> String {
    match connect(authority, &ClientCertificates::Required(trust), identity) {
        Err(TlsError::ClientCertificate(reason)) => reason,
        Err(error) => panic!("refused for another reason: {error}"),
        Ok(_) => panic!("the client was accepted"),
    }
}

#[test]
fn certificates_are_required_optional_or_not_asked_for() {
    let authority = Authority::new();
    let device = authority.client("device");
    let required = ClientCertificates::Required(authority.trust());
    let optional = ClientCertificates::Optional(authority.trust());
    let presented = |clients: &ClientCertificates, identity| {
        let pair = connect(&authority, clients, identity).unwrap();
        pair.server.peer().unwrap().certificate.is_some()
    };
    assert!(presented(&required, Some(&device)));
    assert!(presented(&optional, Some(&device)));
    assert!(!presented(&optional, None));
    assert!(!presented(&ClientCertificates::Off, Some(&device)));
    assert_eq!(
        refusal(&authority, authority.trust(), None),
        "there is none"
    );
    // An optional certificate must still be valid.
    let other = Authority::new();
    let untrusted = other.client("stranger");
    assert!(connect(&authority, &optional, Some(&untrusted)).is_err());
}

#[test]
fn untrusted_expired_and_wrong_purpose_certificates_are_refused() {
    let authority = Authority::new();
    let refusal = |identity: &Identity| refusal(&authority, authority.trust(), Some(identity));
    let sign = |change: fn(&mut CertificateParams)| authority.sign(&["x"], change);
    let other = Authority::new();
    let untrusted = refusal(&other.client("stranger"));
    assert!(
        untrusted.contains("not signed by a trusted CA"),
        "{untrusted}"
    );
    let old = refusal(&sign(|params| params.not_after = date_time_ymd(2020, 1, 1)));
    assert!(old.contains("expired"), "{old}");
    let early = refusal(&sign(|params| {
        params.not_before = date_time_ymd(2200, 1, 1);
    }));
    assert!(early.contains("not valid yet"), "{early}");
    refusal(&sign(|params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    }));
}

#[test]
fn the_chain_depth_is_limited() {
    let authority = Authority::new();
    let intermediate = authority.intermediate();
    let device = intermediate.client("device");
    let mut trust = authority.trust();
    refusal(&authority, trust.clone(), Some(&device));
    trust.chain_depth_max = 1;
    connect(
        &authority,
        &ClientCertificates::Required(trust),
        Some(&device),
    )
    .unwrap();
}

#[test]
fn revoked_certificates_and_those_without_a_crl_are_refused() {
    let authority = Authority::new();
    let (good, bad) = (authority.client("good"), authority.client("bad"));
    let mut trust = authority.trust();
    trust.revocation_lists = vec![authority.revoke(&[bad.serial], 2100)];
    let clients = ClientCertificates::Required(trust.clone());
    connect(&authority, &clients, Some(&good)).unwrap();
    let reason = refusal(&authority, trust.clone(), Some(&bad));
    assert!(reason.contains("revoked"), "{reason}");
    let other = Authority::new();
    trust.revocation_lists = vec![other.revoke(&[], 2100)];
    refusal(&authority, trust.clone(), Some(&good));
    // An expired CRL may lack later revocations.
    trust.revocation_lists = vec![authority.revoke(&[], 2025)];
    let reason = refusal(&authority, trust, Some(&good));
    assert!(reason.contains("revocation list expired"), "{reason}");
}

#[test]
fn certificate_fields_are_parsed() {
    let authority = Authority::new();
    let device = authority.sign(&["device.example", "10.0.0.7"], |params| {
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Example, Inc.");
        params
            .distinguished_name
            .push(DnType::CommonName, "Gerät 7");
        params.subject_alt_names.extend([
            SanType::URI("urn:device:7".try_into().unwrap()),
            SanType::Rfc822Name("seven@example.org".try_into().unwrap()),
        ]);
    });
    let clients = ClientCertificates::Required(authority.trust());
    let mut pair = connect(&authority, &clients, Some(&device)).unwrap();
    let peer = pair.server.take_peer().unwrap();
    assert!(pair.server.peer().is_none());
    let certificate = peer.certificate.unwrap();
    assert_eq!(certificate.subject_name().as_deref(), Some("Gerät 7"));
    assert_eq!(
        certificate.subject().as_deref(),
        Some(r"CN=Gerät 7,O=Example\, Inc.")
    );
    let names = [
        "device.example",
        "10.0.0.7",
        "urn:device:7",
        "seven@example.org",
    ];
    assert_eq!(certificate.alternative_names(), names);
    assert_eq!(certificate.fingerprint().len(), 32);
    assert_eq!(certificate.der()[0], 0x30);
}
