//! Several CRLs of one CA: the newest of each scope counts, in whatever order they are named.

use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use rcgen::{
    CertificateRevocationListParams, CrlDistributionPoint, CrlIssuingDistributionPoint, CrlScope,
    SerialNumber, date_time_ymd,
};
use shard_tls::{ClientCertificates, TlsAcceptor, TlsSettings};

use crate::authority::{Authority, Identity};
use crate::client::{Pair, VERSIONS, acceptor, config};

const REVOKED: &str = "client certificate refused: it is revoked";
const UNCOVERED: &str = "client certificate refused: no revocation list covers it";

fn settings(authority: &Authority, lists: &[&PathBuf]) -> TlsSettings {
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    let mut trust = authority.trust();
    trust.revocation_lists = lists.iter().copied().cloned().collect();
    settings.client_certificates = ClientCertificates::Required(trust);
    settings
}

/// "accepted", or the error.
fn connect(authority: &Authority, acceptor: &TlsAcceptor, client: &Identity) -> String {
    let config = config(authority, &[VERSIONS[1]], Some(client));
    let outcome = Pair::new(acceptor, &config.into(), "localhost").exchange();
    outcome.map_or_else(|error| error.to_string(), |()| "accepted".to_owned())
}

fn point(name: &str) -> CrlDistributionPoint {
    let uris = vec![format!("http://ca.example/{name}.crl")];
    CrlDistributionPoint { uris }
}

fn client(authority: &Authority, list: &str) -> Identity {
    authority.sign(&["client.example"], |params| {
        params.crl_distribution_points = vec![point(list)];
    })
}

fn later(list: &mut CertificateRevocationListParams) {
    list.this_update = date_time_ymd(2025, 6, 1);
}

#[test]
fn the_newest_list_counts_in_any_order() {
    let authority = Authority::new();
    let (released, revoked) = (authority.client("released"), authority.client("revoked"));
    let by_date = authority.revoke_with(&[revoked.serial], 2100, later);
    let by_number = authority.revoke_with(&[revoked.serial], 2100, |list| {
        list.crl_number = SerialNumber::from(256);
    });
    // An expired list does no harm once it has been replaced.
    for until in [2100, 2025] {
        let old = authority.revoke(&[released.serial], until);
        for lists in [[&old, &by_date], [&by_date, &old], [&old, &by_number]] {
            let acceptor = acceptor(&settings(&authority, &lists));
            assert!(!acceptor.is_outdated(SystemTime::now()));
            assert_eq!(connect(&authority, &acceptor, &revoked), REVOKED);
            assert_eq!(connect(&authority, &acceptor, &released), "accepted");
        }
    }
}

#[test]
fn lists_of_the_same_age_all_count() {
    let authority = Authority::new();
    let clients = [authority.client("one"), authority.client("two")];
    let lists = clients
        .each_ref()
        .map(|client| authority.revoke(&[client.serial], 2100));
    let acceptor = acceptor(&settings(&authority, &lists.each_ref()));
    for client in &clients {
        assert_eq!(connect(&authority, &acceptor, client), REVOKED);
    }
}

#[test]
fn a_list_counts_within_its_scope_only() {
    let authority = Authority::new();
    let [revoked, good, of_b, of_c] = ["a", "a", "b", "c"].map(|list| client(&authority, list));
    let scope = |name, scope| {
        let distribution_point = point(name);
        Some(CrlIssuingDistributionPoint {
            distribution_point,
            scope,
        })
    };
    let a = authority.revoke_with(&[revoked.serial], 2100, |list| {
        list.issuing_distribution_point = scope("a", None);
    });
    let b = authority.revoke_with(&[], 2100, |list| {
        later(list);
        list.issuing_distribution_point = scope("b", Some(CrlScope::UserCertsOnly));
    });
    let c = authority.revoke_with(&[], 2100, |list| {
        list.issuing_distribution_point = scope("c", Some(CrlScope::CaCertsOnly));
    });
    let acceptor = acceptor(&settings(&authority, &[&c, &b, &a]));
    let outcomes = [revoked, good, of_b, of_c].map(|it| connect(&authority, &acceptor, &it));
    assert_eq!(outcomes, [REVOKED, "accepted", "accepted", UNCOVERED]);
}

#[test]
fn a_list_is_downloaded_although_a_file_covers_the_client() {
    let authority = Authority::new();
    let (device, folder) = (client(&authority, "a"), tempfile::tempdir().unwrap());
    let mut settings = settings(&authority, &[&authority.revoke(&[], 2100)]);
    settings.crl_cache = Some(folder.path().to_owned());
    let (before, now) = (acceptor(&settings), SystemTime::now());
    assert_eq!(connect(&authority, &before, &device), "accepted");
    let source = before.missing_crls().pop_first().unwrap();
    let new = fs::read(authority.revoke_with(&[device.serial], 2100, later)).unwrap();
    let kept = source.check(&new, None, now).unwrap();
    // The file's name is a hash of this text, so it must be as OpenSSL writes it.
    let ca = openssl::x509::X509::from_pem(authority.pem().as_bytes()).unwrap();
    let key = ca.public_key().unwrap().public_key_to_pem().unwrap();
    assert!(kept.starts_with(&[&b"http://ca.example/a.crl\n"[..], &key].concat()));
    fs::write(source.file(folder.path()), kept).unwrap();
    let after = before.reload(&settings, now).unwrap();
    assert_eq!(connect(&authority, &after, &device), REVOKED);
    assert!(after.missing_crls().is_empty());
}
