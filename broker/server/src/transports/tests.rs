//! Tests of expired certificates.

use std::fs;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::*;

/// Writes a key and a certificate that expires at the start of the year `until`.
fn certify(folder: &Path, until: i32) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.not_after = date_time_ymd(until, 1, 1);
    let certificate = params.self_signed(&key).unwrap();
    fs::write(folder.join("server.pem"), certificate.pem()).unwrap();
    fs::write(folder.join("server.key"), key.serialize_pem()).unwrap();
}

#[test]
fn an_expired_certificate_allows_startup_but_never_replaces_a_valid_one() {
    let folder = tempfile::tempdir().unwrap();
    certify(folder.path(), 2021);
    let file = |key: &str, name: &str| {
        let variable = format!("SKEIN__LISTENERS__SSL__DEFAULT__SSL_OPTIONS__{key}");
        (variable, folder.path().join(name).display().to_string())
    };
    let files = [
        file("CERTFILE", "server.pem"),
        file("KEYFILE", "server.key"),
    ];
    let config = broker_config::load(None, files).unwrap().config;
    let (_, mut certificates) = transports(&config, None).unwrap();
    let end = |certificates: &Certificates| certificates.expiries()[0].validity.end;
    assert!(end(&certificates) < SystemTime::now());
    certify(folder.path(), 2100);
    certificates.renew(true);
    let good = end(&certificates);
    assert!(good > SystemTime::now());
    certify(folder.path(), 2021);
    certificates.renew(true);
    assert_eq!(end(&certificates), good);
}
