//! The cryptography library behind rustls and the record layer: chosen here, named nowhere else.

use std::sync::LazyLock;

#[cfg(feature = "aws-lc-rs")]
pub(crate) use aws_lc_rs::{aead, digest, hkdf, hmac, rand};
#[cfg(not(feature = "aws-lc-rs"))]
pub(crate) use ring::{aead, digest, hkdf, hmac, rand};
#[cfg(feature = "aws-lc-rs")]
use rustls::crypto::aws_lc_rs as library;
#[cfg(not(feature = "aws-lc-rs"))]
use rustls::crypto::ring as library;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::{CipherSuite, SupportedCipherSuite};

use crate::{ecdsa, sm};

/// The signature algorithms of certificates, CRLs and handshakes: the library's, P-521, and SM2
/// for certificates and CRLs only.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let mut algorithms = ecdsa::extend(provider().signature_verification_algorithms);
    algorithms.all = [algorithms.all, &[&sm::CERTIFICATE_SIGNATURE]]
        .concat()
        .leak();
    algorithms
});

/// The rustls provider, with the preferred suite order and key exchange groups.
#[cfg_attr(
    not(feature = "aws-lc-rs"),
    expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; see ADR 17"
    )
)]
pub(crate) fn provider() -> CryptoProvider {
    let mut provider = library::default_provider();
    // Prefer AES-128: it is strong enough, has fewer rounds, and comes with SHA-256, which CPUs accelerate.
    provider
        .cipher_suites
        .sort_by_key(|suite| !is_aes_128(*suite));
    // rustls would choose P-384 whenever a client supports it. That takes many times the CPU, and an extra round trip
    // because clients send an X25519 key share. Every TLS 1.3 client supports P-256.
    provider.kx_groups = vec![library::kx_group::X25519, library::kx_group::SECP256R1];
    provider
}

fn is_aes_128(suite: SupportedCipherSuite) -> bool {
    matches!(
        suite.suite(),
        CipherSuite::TLS13_AES_128_GCM_SHA256
            | CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
            | CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
    )
}
