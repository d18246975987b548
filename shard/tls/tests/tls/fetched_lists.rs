//! Revocation lists that come from where certificates name them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, CrlDistributionPoint, ExtendedKeyUsagePurpose};
use shard_tls::{ClientCertificates, ListError, ListSource, TlsAcceptor, TlsSettings};

use crate::authority::{Authority, Identity};
use crate::client::{BOTH, Pair, config};

const ADDRESS: &str = "http://lists.example/ca.crl";

/// A client's certificate that names `addresses`.
fn client(authority: &Authority, addresses: &[&str]) -> Identity {
    authority.sign(&["client.example"], |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.crl_distribution_points = vec![CrlDistributionPoint {
            uris: addresses.iter().map(ToString::to_string).collect(),
        }];
    })
}

fn settings(authority: &Authority, folder: &Path) -> TlsSettings {
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.client_certificates = ClientCertificates::Required(authority.trust());
    settings.fetched_lists = Some(folder.to_owned());
    settings
}

fn addresses(sources: &BTreeSet<ListSource>) -> Vec<Vec<&str>> {
    let addresses = sources.iter().map(|source| source.addresses().collect());
    addresses.collect()
}

#[test]
fn a_client_is_let_in_once_its_list_is_there_and_says_nothing_of_it() {
    let authority = Authority::new();
    let folder = authority.folder.path().join("lists");
    let settings = settings(&authority, &folder);
    assert!(settings.files().contains(&&*folder));
    let good = client(
        &authority,
        &["ldap://lists.example/ca", ADDRESS, "http://a b/\n"],
    );
    let revoked = client(&authority, &[ADDRESS]);
    let acceptor = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
    let connect = |acceptor: &TlsAcceptor, client, version| {
        let config = config(&authority, &[version], Some(client));
        let outcome = Pair::new(acceptor, &config.into(), "localhost").exchange();
        outcome.map_err(|error| error.to_string())
    };
    for version in BOTH {
        let refused = connect(&acceptor, &good, version).unwrap_err();
        assert!(
            refused.contains("no revocation list covers it"),
            "{refused}"
        );
    }
    let missing = acceptor.missing_lists();
    assert_eq!(addresses(&missing), [[ADDRESS]]);
    let source = missing.first().unwrap();
    let list = fs::read(authority.revoke(&[revoked.serial], 2100)).unwrap();
    fs::create_dir(&folder).unwrap();
    let text = source.check(&list, None, SystemTime::now()).unwrap();
    fs::write(source.file(&folder), text).unwrap();
    assert_eq!(ListSource::kept(&folder), missing);
    let acceptor = acceptor.reload(&settings, SystemTime::now()).unwrap();
    for version in BOTH {
        assert_eq!(connect(&acceptor, &good, version), Ok(()));
        let refused = connect(&acceptor, &revoked, version).unwrap_err();
        assert!(refused.contains("it is revoked"), "{refused}");
    }
    assert!(acceptor.missing_lists().is_empty());
    // What is broken is as if it were not there.
    fs::write(source.file(&folder), "none").unwrap();
    let acceptor = acceptor.reload(&settings, SystemTime::now()).unwrap();
    assert!(connect(&acceptor, &good, BOTH[0]).is_err());
    assert_eq!(acceptor.missing_lists(), missing);
}

#[test]
fn nobody_but_the_authority_has_lists_asked_for_or_taken() {
    let (authority, stranger) = (Authority::new(), Authority::new());
    let folder = authority.folder.path().join("lists");
    let acceptor = TlsAcceptor::new(&settings(&authority, &folder), SystemTime::now()).unwrap();
    let connect = |client: &Identity| {
        let config = config(&authority, &[BOTH[0]], Some(client));
        let mut pair = Pair::new(&acceptor, &config.into(), "localhost");
        assert!(pair.exchange().is_err());
    };
    connect(&client(&stranger, &["http://stranger.example/"]));
    assert!(acceptor.missing_lists().is_empty());
    connect(&client(&authority, &[ADDRESS, "http://second.example/"]));
    let missing = acceptor.missing_lists();
    assert_eq!(addresses(&missing), [[ADDRESS, "http://second.example/"]]);
    let source = missing.first().unwrap();
    let now = SystemTime::now();
    let check = |authority: &Authority, until, now| {
        let list = fs::read(authority.revoke(&[], until)).unwrap();
        source.check(&list, None, now).map(|_| ())
    };
    assert_eq!(check(&authority, 2100, now), Ok(()));
    assert_eq!(check(&stranger, 2100, now), Err(ListError::Signature));
    assert_eq!(check(&authority, 2025, now), Err(ListError::Expired));
    let later = now + Duration::from_hours(100 * 8766);
    assert_eq!(check(&authority, 2100, later), Err(ListError::Expired));
    let broken = source.check(b"<html>", None, now).unwrap_err().to_string();
    assert_eq!(
        broken,
        "it is not a usable revocation list: there is none in DER or PEM"
    );
}
