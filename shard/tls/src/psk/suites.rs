//! The PSK cipher suites that the record layer supports.

use crate::direction::Cipher;
use crate::{TlsSettingsError, TlsVersion};

/// A suite by its names in the IANA registry and in OpenSSL.
pub(super) struct Suite {
    pub(super) name: &'static str,
    openssl: &'static str,
    version: TlsVersion,
    pub(super) cipher: Cipher,
}

const fn suite(
    name: &'static str,
    openssl: &'static str,
    version: TlsVersion,
    cipher: Cipher,
) -> Suite {
    Suite {
        name,
        openssl,
        version,
        cipher,
    }
}

/// In order of preference. Only those with a key exchange (ECDHE and TLS 1.3) have forward secrecy.
static SUITES: [Suite; 6] = [
    suite(
        "TLS_AES_128_GCM_SHA256",
        "TLS_AES_128_GCM_SHA256",
        TlsVersion::Tls13,
        Cipher::Aes128Gcm,
    ),
    suite(
        "TLS_CHACHA20_POLY1305_SHA256",
        "TLS_CHACHA20_POLY1305_SHA256",
        TlsVersion::Tls13,
        Cipher::Chacha20Poly1305,
    ),
    suite(
        "TLS_ECDHE_PSK_WITH_CHACHA20_POLY1305_SHA256",
        "ECDHE-PSK-CHACHA20-POLY1305",
        TlsVersion::Tls12,
        Cipher::Chacha20Poly1305,
    ),
    suite(
        "TLS_PSK_WITH_AES_256_GCM_SHA384",
        "PSK-AES256-GCM-SHA384",
        TlsVersion::Tls12,
        Cipher::Aes256Gcm,
    ),
    suite(
        "TLS_PSK_WITH_AES_128_GCM_SHA256",
        "PSK-AES128-GCM-SHA256",
        TlsVersion::Tls12,
        Cipher::Aes128Gcm,
    ),
    suite(
        "TLS_PSK_WITH_CHACHA20_POLY1305_SHA256",
        "PSK-CHACHA20-POLY1305",
        TlsVersion::Tls12,
        Cipher::Chacha20Poly1305,
    ),
];

/// Colon-separated cipher lists for OpenSSL.
pub(super) struct CipherLists {
    pub(super) tls12: String,
    pub(super) tls13: String,
}

/// The suites in `names`, in that order, or all of them if there are none.
pub(super) fn choose(
    names: &[String],
    versions: &[TlsVersion],
) -> Result<CipherLists, TlsSettingsError> {
    if versions.is_empty() {
        return Err(TlsSettingsError::NoVersion);
    }
    let wanted = names.iter().map(|name| {
        SUITES
            .iter()
            .find(|suite| name == suite.name || name == suite.openssl)
            .ok_or_else(|| TlsSettingsError::UnknownSuite(name.clone()))
    });
    let mut chosen = wanted.collect::<Result<Vec<_>, _>>()?;
    if chosen.is_empty() {
        chosen.extend(&SUITES);
    }
    let list = |version: TlsVersion| {
        let matching = chosen.iter().filter(|suite| suite.version == version);
        matching
            .map(|suite| suite.openssl)
            .collect::<Vec<_>>()
            .join(":")
    };
    for version in versions {
        if list(*version).is_empty() {
            return Err(TlsSettingsError::VersionWithoutSuite(*version));
        }
    }
    Ok(CipherLists {
        tls12: list(TlsVersion::Tls12),
        tls13: list(TlsVersion::Tls13),
    })
}

/// Finds a suite by its IANA name.
pub(super) fn find(name: &str) -> Option<&'static Suite> {
    SUITES.iter().find(|suite| suite.name == name)
}
