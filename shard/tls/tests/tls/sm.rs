//! RFC 8998, the choice of protocol on one listener, SM2 client certificates and SM settings.

use std::mem::forget;
use std::sync::Arc;
use std::time::SystemTime;

use allocation_counter::measure;
use gmcrypto_core::sec1;
use gmcrypto_core::sm2::DEFAULT_SIGNER_ID;
use rcgen::{CrlDistributionPoint, date_time_ymd};
use rustls::ClientConfig;
use rustls::client::Resumption;
use shard_tls::{
    ClientCertificates, CrlDownloadError, SmSettings, TlsAcceptor, TlsConnection, TlsError,
    TlsSettings, TlsVersion, sm_provider,
};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config, config_with};
use crate::sm_authority::{SmAuthority, SmIdentity};
use crate::tlcp_client::{ECC_CBC, ECC_GCM, ECDHE_CBC, ECDHE_GCM, SUITES, Tlcp};

const RFC8998: &str = "TLS_SM4_GCM_SM3";

fn sm(settings: &mut TlsSettings) -> &mut SmSettings {
    settings.sm.as_mut().unwrap()
}

/// The suite that a client of rustls gets.
fn suite(acceptor: &TlsAcceptor, config: ClientConfig) -> Result<&'static str, TlsError> {
    let mut pair = Pair::new(acceptor, &Arc::new(config), "localhost");
    pair.chunk_bytes = 7;
    pair.exchange().map(|()| pair.server.peer().unwrap().suite)
}

fn tlcp(acceptor: &TlsAcceptor, suite: u16, pair: &[SmIdentity]) -> Result<(), TlsError> {
    Tlcp::new(acceptor, suite, pair).handshake(&|_, _| {})
}

#[test]
fn rfc_8998_carries_data_updates_keys_and_resumes_after_a_reload() {
    let authority = SmAuthority::new();
    let mut settings = authority.settings();
    settings.client_certificates = ClientCertificates::Required(authority.trust());
    let config = Arc::new(authority.client_config(Some(&authority.pair("device")[0])));
    let first = acceptor(&settings);
    let second = first.reload(&settings, SystemTime::now()).unwrap();
    for (acceptor, resumed) in [(first, false), (second, true)] {
        let mut pair = Pair::open(&acceptor, &config);
        let peer = pair.server.take_peer().unwrap();
        assert_eq!(
            (peer.version, peer.suite, peer.resumed),
            (TlsVersion::Tls13, RFC8998, resumed)
        );
        assert_eq!(peer.certificate.unwrap().subject_name().unwrap(), "device");
        for size in [1, 20_000, 300] {
            let text = vec![9; size];
            assert_eq!(pair.upload(&text), text);
            assert_eq!(pair.download(&text), text);
            pair.client.refresh_traffic_keys().unwrap();
        }
    }
}

#[test]
fn one_listener_serves_all_protocols_unless_it_is_for_sm_only() {
    let (authority, ordinary) = (SmAuthority::new(), Authority::new());
    let mut settings = authority.settings();
    settings.certificates = vec![ordinary.server(&["localhost"])];
    for only in [false, true] {
        sm(&mut settings).only = only;
        let acceptor = acceptor(&settings);
        assert_eq!(suite(&acceptor, authority.client_config(None)), Ok(RFC8998));
        assert_eq!(tlcp(&acceptor, ECC_GCM, &[]), Ok(()));
        for version in VERSIONS {
            match suite(&acceptor, config(&ordinary, &[version], None)) {
                Ok(suite) => assert!(!only && suite.contains("AES"), "{suite}"),
                Err(error) => assert!(only && matches!(error, TlsError::Incompatible(_))),
            }
        }
        // A client that offers SM4 last gets it only if there is nothing else.
        let mut provider = rustls::crypto::ring::default_provider();
        provider.cipher_suites.extend(sm_provider().cipher_suites);
        provider.kx_groups.extend(sm_provider().kx_groups);
        let mut config = config_with(provider, &ordinary, &VERSIONS, None);
        if only {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(authority.der.clone().into()).unwrap();
            let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(
                Arc::new(roots),
                Arc::new(sm_provider()),
            );
            config
                .dangerous()
                .set_certificate_verifier(verifier.build().unwrap());
        }
        assert_eq!(suite(&acceptor, config).unwrap() == RFC8998, only);
    }
}

#[test]
fn without_an_encryption_certificate_there_is_only_rfc_8998() {
    let authority = SmAuthority::new();
    let mut settings = authority.settings();
    sm(&mut settings).encryption = None;
    let acceptor = acceptor(&settings);
    assert_eq!(suite(&acceptor, authority.client_config(None)), Ok(RFC8998));
    let mut client = Tlcp::new(&acceptor, ECC_GCM, &[]);
    let error = client.handshake(&|_, _| {}).unwrap_err();
    assert!(
        error.to_string().contains("encryption certificate"),
        "{error}"
    );
    assert_eq!(client.alert(), Some(70));
}

#[test]
fn configured_sm_suites_exclude_the_others() {
    let authority = SmAuthority::new();
    let (mut settings, pair) = (authority.settings(), authority.pair("device"));
    settings.suites = vec!["ECDHE_SM4_GCM_SM3".into(), "ECC-SM2-SM4-CBC-SM3".into()];
    let acceptor = acceptor(&settings);
    let accepted = SUITES
        .into_iter()
        .filter(|suite| tlcp(&acceptor, *suite, &pair).is_ok());
    assert_eq!(accepted.collect::<Vec<_>>(), [ECC_CBC, ECDHE_GCM]);
    let error = suite(&acceptor, authority.client_config(None)).unwrap_err();
    assert!(matches!(error, TlsError::Incompatible(_)), "{error}");
}

#[test]
fn expired_foreign_revoked_and_misused_certificates_are_refused() {
    let authority = SmAuthority::new();
    let [good, revoked] = ["good", "revoked"].map(|name| authority.pair(name));
    let expired = authority.pair_with("old", |it| it.not_after = date_time_ymd(2020, 1, 1));
    // The CAs for ordinary TLS do not count if there are some for SM.
    let other = SmAuthority::new();
    let (foreign, mut trust) = (other.pair("foreign"), other.trust());
    trust.revocation_lists = vec![authority.revoke(&[revoked[0].serial, revoked[1].serial])];
    let mut settings = authority.settings();
    settings.client_certificates = ClientCertificates::Required(trust);
    sm(&mut settings).roots = authority.trust().roots;
    let acceptor = acceptor(&settings);
    assert_eq!(tlcp(&acceptor, ECDHE_CBC, &good), Ok(()));
    assert_eq!(
        suite(&acceptor, authority.client_config(Some(&good[0]))),
        Ok(RFC8998)
    );
    let swapped = [good[1].clone(), good[0].clone()];
    for (pair, alert, reason) in [
        (&expired, 45, "expired"),
        (&foreign, 48, "it is not signed by a trusted CA"),
        (&revoked, 44, "revoked"),
        (&swapped, 46, "swapped"),
    ] {
        let error = suite(&acceptor, authority.client_config(Some(&pair[0]))).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        for mixed in [[&pair[0], &good[1]], [&good[0], &pair[1]]] {
            let mut client = Tlcp::new(&acceptor, ECDHE_GCM, &mixed.map(Clone::clone));
            let error = client.handshake(&|_, _| {}).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
            assert_eq!(client.alert(), Some(alert), "{error}");
        }
    }
    for outcome in [
        tlcp(&acceptor, ECC_GCM, &[]),
        suite(&acceptor, authority.client_config(None)).map(drop),
    ] {
        assert!(matches!(outcome, Err(TlsError::ClientCertificate(_))));
    }
}

#[test]
fn an_intermediate_ca_may_come_anywhere_and_sign_with_an_empty_signer_id() {
    let root = SmAuthority::new();
    let mut settings = root.settings();
    settings.client_certificates = ClientCertificates::Required(root.trust());
    let acceptor = acceptor(&settings);
    for (position, signer_id) in [(1, &DEFAULT_SIGNER_ID[..]), (2, b"")] {
        let intermediate = SmAuthority::below(Some(&root), signer_id);
        let pair = intermediate.pair("device");
        assert!(tlcp(&acceptor, ECDHE_GCM, &pair).is_err());
        let mut client = Tlcp::new(&acceptor, ECDHE_GCM, &pair);
        client.chain.insert(position, intermediate.der);
        assert_eq!(client.handshake(&|_, _| {}), Ok(()));
    }
}

#[test]
fn the_crl_that_an_sm2_certificate_names_is_fetched_and_verified() {
    let (authority, folder) = (SmAuthority::new(), tempfile::tempdir().unwrap());
    let pair = authority.pair_with("device", |params| {
        let uris = vec!["http://localhost/sm.crl".to_owned()];
        params.crl_distribution_points = vec![CrlDistributionPoint { uris }];
    });
    let mut settings = authority.settings();
    settings.client_certificates = ClientCertificates::Required(authority.trust());
    settings.crl_cache = Some(folder.path().to_owned());
    let before = acceptor(&settings);
    assert!(tlcp(&before, ECC_GCM, &pair).is_err());
    let source = before.missing_crls().pop_first().unwrap();
    let check = |signer: &SmAuthority| {
        let list = std::fs::read(signer.revoke(&[])).unwrap();
        source.check(&list, None, SystemTime::now())
    };
    assert_eq!(check(&SmAuthority::new()), Err(CrlDownloadError::Signature));
    std::fs::write(source.file(folder.path()), check(&authority).unwrap()).unwrap();
    assert_eq!(tlcp(&acceptor(&settings), ECC_GCM, &pair), Ok(()));
}

#[test]
fn bad_sm_settings_are_named() {
    let authority = SmAuthority::new();
    let good = authority.settings();
    let ordinary = Authority::new();
    let refusal = |change: &dyn Fn(&mut SmSettings)| {
        let mut settings = good.clone();
        settings.suites = vec!["ECC_SM4_GCM_SM3".into()];
        change(sm(&mut settings));
        let error = TlsAcceptor::new(&settings, SystemTime::now()).err();
        error.unwrap().to_string()
    };
    let encryption = good.sm.clone().unwrap().encryption.unwrap();
    let error =
        refusal(&|sm| sm.encryption = Some(std::mem::replace(&mut sm.signing, encryption.clone())));
    assert!(
        error.starts_with(encryption.chain.to_str().unwrap()) && error.contains("swapped"),
        "{error}"
    );
    assert!(
        refusal(&|sm| sm.encryption = Some(sm.signing.clone())).contains("not allow encryption")
    );
    assert!(refusal(&|sm| sm.signing.key.clone_from(&encryption.key)).contains("does not belong"));
    assert!(refusal(&|sm| sm.signing = ordinary.server(&["localhost"])).contains("not an SM2 key"));
    assert!(refusal(&|sm| sm.encryption = None).contains("needs an SM2 encryption certificate"));
}

#[test]
fn sm_files_are_watched_and_their_expiry_is_known() {
    let authority = SmAuthority::new();
    let end = date_time_ymd(2100, 1, 1);
    let [_, mut encryption] = authority.pair_with("localhost", |params| params.not_after = end);
    let point = encryption.key.public_key().to_sec1_uncompressed();
    let key = sec1::encode(&encryption.key.to_bytes_be(), Some(&point));
    encryption.files.key = authority.write("SM2 PRIVATE KEY", &key);
    let mut settings = authority.settings();
    sm(&mut settings).encryption = Some(encryption.files);
    sm(&mut settings).roots = authority.trust().roots;
    assert_eq!(settings.files().len(), 5);
    assert_eq!(acceptor(&settings).valid_until(), Some(end.into()));
}

#[test]
fn the_secrets_of_both_protocols_are_logged_on_request() {
    let authority = SmAuthority::new();
    let mut settings = authority.settings();
    settings.key_log_enabled = true;
    let acceptor = acceptor(&settings);
    let master = hex::encode(Tlcp::open(&acceptor, ECC_GCM, &[]).master);
    let line = format!("CLIENT_RANDOM {} {master}", "07".repeat(32));
    assert_eq!(acceptor.take_secrets(), [line.into()]);
    suite(&acceptor, authority.client_config(None)).unwrap();
    let lines = acceptor.take_secrets();
    assert!(
        lines
            .iter()
            .any(|line| line.starts_with("SERVER_TRAFFIC_SECRET_0 "))
    );
}

#[test]
fn an_idle_sm_connection_keeps_less_than_a_kibibyte() {
    let authority = SmAuthority::new();
    let (mut settings, identities) = (authority.settings(), authority.pair("device"));
    settings.client_certificates = ClientCertificates::Required(authority.trust());
    let acceptor = acceptor(&settings);
    let mut config = authority.client_config(Some(&identities[0]));
    config.resumption = Resumption::disabled();
    let config = Arc::new(config);
    let connect = |suite: Option<u16>| {
        let mut server = match suite {
            Some(suite) => Tlcp::open(&acceptor, suite, &identities).server,
            None => Pair::open(&acceptor, &config).server,
        };
        server.send(b"CONNACK", &mut Vec::new()).unwrap();
        drop(server.take_peer());
        server
    };
    for suite in SUITES.map(Some).into_iter().chain([None]) {
        // Warm up, to exclude one-time allocations.
        drop(connect(suite));
        let heap = measure(|| forget(connect(suite))).bytes_current;
        let bytes = usize::try_from(heap).unwrap() + size_of::<TlsConnection>();
        println!("{suite:x?}: {bytes} bytes");
        assert!(bytes < 1024, "{suite:x?}: {bytes} bytes");
    }
}
