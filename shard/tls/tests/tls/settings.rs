//! Error messages for invalid settings, certificate expiry and OCSP stapling.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use rcgen::date_time_ymd;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use shard_tls::{
    CertificateFiles, ClientAuthorities, ClientCertificates, OcspError, SessionTickets, Staple,
    TlsAcceptor, TlsSettings, TlsVersion,
};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};

/// The error message for the settings after `change`, without the folder.
fn error_message(authority: &Authority, change: impl FnOnce(&mut TlsSettings)) -> String {
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    assert!(TlsAcceptor::new(&settings, SystemTime::now()).is_ok());
    change(&mut settings);
    let error = TlsAcceptor::new(&settings, SystemTime::now())
        .err()
        .unwrap();
    let folder = format!("{}/", authority.folder.path().display());
    error.to_string().replace(&folder, "")
}

#[test]
fn certificates_and_keys() {
    let authority = Authority::new();
    let error_message = |change: &dyn Fn(&mut TlsSettings)| error_message(&authority, change);
    assert_eq!(
        error_message(&|settings| settings.certificates[0].chain = "/nowhere/a.pem".into()),
        "/nowhere/a.pem cannot be read: No such file or directory (os error 2)"
    );
    let empty = authority.write("empty.pem", "");
    assert_eq!(
        error_message(&|settings| settings.certificates[0].chain.clone_from(&empty)),
        "empty.pem holds no usable certificate: there is none in PEM"
    );
    let other = authority.server(&["localhost"]);
    let expected = error_message(&|settings| settings.certificates[0].key.clone_from(&other.key));
    assert!(expected.starts_with("the key in "), "{expected}");
    assert!(expected.contains(" does not belong to the certificate in "));
    let old = authority.sign(&["localhost"], |params| {
        params.not_after = date_time_ymd(2020, 2, 3);
    });
    let name = old.files.chain.file_name().unwrap().to_str().unwrap();
    assert_eq!(
        error_message(&|settings| settings.certificates.push(old.files.clone())),
        format!("{name} expired at 2020-02-03T00:00:00Z")
    );
    let mut tolerant = TlsSettings::new(old.files.clone());
    tolerant.outdated_allowed = true;
    let acceptor = TlsAcceptor::new(&tolerant, SystemTime::now()).unwrap();
    assert!(acceptor.valid_until().unwrap() < SystemTime::now());
    let early = authority.sign(&["x"], |params| {
        params.not_before = date_time_ymd(2100, 1, 1);
    });
    assert!(
        error_message(&|settings| settings.certificates = vec![early.files.clone()])
            .ends_with("is not valid before 2100-01-01T00:00:00Z")
    );
    let staple = authority.write("staple.der", "not DER");
    assert_eq!(
        error_message(&|settings| settings.certificates[0].staple = Staple::File(staple.clone())),
        "staple.der holds no usable OCSP response: it is malformed"
    );
    let gone = authority.folder.path().join("gone.der");
    assert_eq!(
        error_message(&|settings| settings.certificates[0].staple = Staple::File(gone.clone())),
        "gone.der cannot be read: No such file or directory (os error 2)"
    );
    let other = fs::read(staples().join("good.der")).unwrap();
    fs::write(&staple, other).unwrap();
    assert_eq!(
        error_message(&|settings| settings.certificates[0].staple = Staple::File(staple.clone())),
        "staple.der holds no usable OCSP response: it is about another certificate"
    );
    assert_eq!(
        error_message(&|settings| settings.certificates.clear()),
        "a TLS listener needs a certificate"
    );
}

#[test]
fn versions_suites_and_tickets() {
    let authority = Authority::new();
    let error_message = |change: &dyn Fn(&mut TlsSettings)| error_message(&authority, change);
    assert_eq!(
        error_message(&|settings| settings.versions.clear()),
        "a TLS listener needs a version"
    );
    assert_eq!(
        error_message(&|settings| settings.suites = vec!["DES-CBC3-SHA".to_owned()]),
        "the cipher suite DES-CBC3-SHA is not supported"
    );
    assert_eq!(
        error_message(&|settings| settings.suites = vec!["TLS_AES_128_GCM_SHA256".to_owned()]),
        "none of the cipher suites is for TLS 1.2"
    );
    let days = |days: u64| Duration::from_secs(days * 24 * 3600);
    assert_eq!(
        error_message(&|settings| settings.tickets = SessionTickets::OwnKeys { lifetime: days(8) }),
        "the lifetime of session tickets must be from one second to seven days"
    );
    let path = authority.write("tickets", "abc\n");
    let tickets = SessionTickets::KeyFile {
        path,
        lifetime: days(1),
    };
    assert_eq!(
        error_message(&|settings| settings.tickets = tickets.clone()),
        "tickets holds no usable ticket secret: a line is not 32 bytes or more in hexadecimal"
    );
    assert_eq!(TlsVersion::Tls13.to_string(), "TLS 1.3");
}

#[test]
fn authorities_of_clients() {
    let authority = Authority::new();
    let error_message = |trust: ClientAuthorities| {
        error_message(&authority, |settings| {
            settings.client_certificates = ClientCertificates::Optional(trust);
        })
    };
    assert_eq!(
        error_message(ClientAuthorities::default()),
        "verifying client certificates requires a CA bundle"
    );
    let mut trust = authority.trust();
    let old = authority.revoke(&[], 2025);
    trust.revocation_lists = vec![old.clone()];
    let name = old.file_name().and_then(|name| name.to_str()).unwrap();
    assert_eq!(
        error_message(trust.clone()),
        format!("{name} expired at 2025-01-01T00:00:00Z")
    );
    trust.revocation_lists = vec![authority.file()];
    assert_eq!(
        error_message(trust),
        "authority.pem holds no usable revocation list: there is none in PEM"
    );
}

#[test]
fn a_staple_reaches_the_client() {
    let authority = Authority::new();
    let settings = stapled(Staple::File(staples().join("good.der")));
    let staple = fs::read(staples().join("good.der")).unwrap();
    for version in VERSIONS {
        let recorder = Arc::new(StapleRecorder::default());
        let mut config = config(&authority, &[version], None);
        config
            .dangerous()
            .set_certificate_verifier(Arc::clone(&recorder) as Arc<dyn ServerCertVerifier>);
        Pair::open(&acceptor(&settings), &Arc::new(config));
        assert_eq!(recorder.0.get().map(Vec::as_slice), Some(&staple[..]));
    }
}

/// The folder with the OCSP fixtures.
fn staples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/ocsp")
}

fn stapled(staple: Staple) -> TlsSettings {
    TlsSettings::new(CertificateFiles {
        chain: staples().join("chain.pem"),
        key: staples().join("server.key"),
        staple,
    })
}

#[test]
fn the_earliest_certificate_expiry_is_reported() {
    let authority = Authority::new();
    let ending = |year| {
        let sign = |params: &mut rcgen::CertificateParams| {
            params.not_after = date_time_ymd(year, 1, 1);
        };
        authority.sign(&["localhost"], sign).files
    };
    let mut settings = TlsSettings::new(ending(2101));
    settings.certificates.push(ending(2100));
    let acceptor = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
    let end = u64::try_from(date_time_ymd(2100, 1, 1).unix_timestamp()).unwrap();
    let end = SystemTime::UNIX_EPOCH + Duration::from_secs(end);
    assert_eq!(acceptor.valid_until(), Some(end));
}

#[test]
fn an_expired_revoked_or_unknown_status_is_not_stapled() {
    let now = SystemTime::now();
    for (name, error) in [
        ("expired.der", OcspError::Expired),
        ("revoked.der", OcspError::Revoked),
        ("unknown.der", OcspError::Unknown),
    ] {
        let path = staples().join(name);
        let acceptor = TlsAcceptor::new(&stapled(Staple::File(path.clone())), now).unwrap();
        let rejected: Vec<_> = acceptor.rejected_staples().collect();
        assert_eq!(rejected, [(&*path, error)]);
        assert_eq!(acceptor.staples_until(), None);
    }
}

#[test]
fn a_fetched_response_is_stapled_while_it_is_valid() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("fetched.der");
    let settings = stapled(Staple::Fetched(path.clone()));
    assert!(settings.files().contains(&&*path));
    let now = SystemTime::now();
    let acceptor = TlsAcceptor::new(&settings, now).unwrap();
    assert_eq!(acceptor.staples_until(), None);
    fs::copy(staples().join("good.der"), &path).unwrap();
    let acceptor = acceptor.reload(&settings, now).unwrap();
    let until = acceptor.staples_until().unwrap();
    assert!(until > now && acceptor.rejected_staples().next().is_none());
    // A cached response for an earlier certificate is ignored until the next download.
    fs::copy(staples().join("other.der"), &path).unwrap();
    let acceptor = acceptor.reload(&settings, now).unwrap();
    assert_eq!(acceptor.staples_until(), None);
    assert!(acceptor.rejected_staples().next().is_none());
}

/// Accepts any server certificate and records the stapled response.
#[derive(Debug, Default)]
struct StapleRecorder(OnceLock<Vec<u8>>);

impl ServerCertVerifier for StapleRecorder {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        staple: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.get_or_init(|| staple.to_vec());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}
