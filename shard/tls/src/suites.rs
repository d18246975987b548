//! Cipher suite names in IANA and OpenSSL notation.

use rustls::crypto::CryptoProvider;
use rustls::{CipherSuite, SupportedCipherSuite};

use crate::legacy::LegacySuite;
use crate::sm::{RFC8998_SUITE, TLS_SM4_GCM_SM3};
use crate::{TlsSettingsError, TlsVersion};

/// Suites, each with its name in the IANA registry and in OpenSSL.
const NAMES: [(CipherSuite, &str, &str); 10] = [
    (
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        "TLS_AES_128_GCM_SHA256",
        "TLS_AES_128_GCM_SHA256",
    ),
    (
        CipherSuite::TLS13_AES_256_GCM_SHA384,
        "TLS_AES_256_GCM_SHA384",
        "TLS_AES_256_GCM_SHA384",
    ),
    (
        CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
        "TLS_CHACHA20_POLY1305_SHA256",
        "TLS_CHACHA20_POLY1305_SHA256",
    ),
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        "ECDHE-ECDSA-AES128-GCM-SHA256",
    ),
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        "ECDHE-ECDSA-AES256-GCM-SHA384",
    ),
    (
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        "ECDHE-ECDSA-CHACHA20-POLY1305",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "ECDHE-RSA-AES128-GCM-SHA256",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "ECDHE-RSA-AES256-GCM-SHA384",
    ),
    (
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "ECDHE-RSA-CHACHA20-POLY1305",
    ),
    (TLS_SM4_GCM_SM3, RFC8998_SUITE, RFC8998_SUITE),
];

/// The IANA name of `suite`.
pub(crate) fn name(suite: SupportedCipherSuite) -> Option<&'static str> {
    let known = NAMES.iter().find(|(id, ..)| *id == suite.suite());
    known.map(|(_, name, _)| *name)
}

/// Whether `suite` is a supported AES suite.
pub(crate) fn is_aes(suite: CipherSuite) -> bool {
    let known = NAMES.iter().find(|(id, ..)| *id == suite);
    known.is_some_and(|(_, name, _)| name.contains("_AES_"))
}

/// Restricts `provider` to the suites in `names`, in that order. An empty list keeps all suites. Legacy suites
/// are left to OpenSSL.
pub(crate) fn restrict(
    provider: &mut CryptoProvider,
    names: &[String],
    versions: &[TlsVersion],
) -> Result<(), TlsSettingsError> {
    let is_legacy = |name: &String| LegacySuite::named(name).is_some();
    if !names.is_empty() {
        provider.cipher_suites = names
            .iter()
            .filter(|name| !is_legacy(name))
            .map(|wanted| {
                find(&provider.cipher_suites, wanted)
                    .ok_or_else(|| TlsSettingsError::UnknownSuite(wanted.clone()))
            })
            .collect::<Result<_, _>>()?;
    }
    for version in versions {
        let has_legacy = *version == TlsVersion::Tls12 && names.iter().any(is_legacy);
        if !has_legacy && !has_version(provider, *version) {
            return Err(TlsSettingsError::VersionWithoutSuite(*version));
        }
    }
    Ok(())
}

/// Whether `provider` has a suite for `version`.
pub(crate) fn has_version(provider: &CryptoProvider, version: TlsVersion) -> bool {
    let mut suites = provider.cipher_suites.iter();
    suites.any(|suite| suite.tls13().is_some() == (version == TlsVersion::Tls13))
}

fn find(supported: &[SupportedCipherSuite], wanted: &str) -> Option<SupportedCipherSuite> {
    let (id, ..) = NAMES
        .iter()
        .find(|(_, registry, openssl)| wanted == *registry || wanted == *openssl)?;
    supported.iter().find(|suite| suite.suite() == *id).copied()
}
