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

/// Everything that rustls can do with it.
#[cfg_attr(
    not(feature = "aws-lc-rs"),
    expect(
        deprecated,
        reason = "ring lacks key exchange against quantum computers, which decision 17 weighs"
    )
)]
pub(crate) fn provider() -> CryptoProvider {
    let mut provider = library::default_provider();
    // As strong as anybody needs, with fewer rounds and a hash that processors have instructions for.
    provider
        .cipher_suites
        .sort_by_key(|suite| !has_short_key(*suite));
    // rustls would choose P-384 wherever a client can do it: one more round trip, because clients guess X25519, and
    // many times the work. Every client of TLS 1.3 can do P-256.
    provider.kx_groups = vec![library::kx_group::X25519, library::kx_group::SECP256R1];
    provider
}

/// Whether it is AES with keys of 128 bits.
fn has_short_key(suite: SupportedCipherSuite) -> bool {
    matches!(
        suite.suite(),
        CipherSuite::TLS13_AES_128_GCM_SHA256
            | CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
            | CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
    )
}
