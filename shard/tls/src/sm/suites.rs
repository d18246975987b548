//! The SM cipher suites.

use crate::TlsSettingsError;

/// The IANA name of the one TLS 1.3 suite.
pub(crate) const RFC8998_SUITE: &str = "TLS_SM4_GCM_SM3";

/// A TLCP cipher suite, GB/T 38636 table 2.
#[derive(Debug)]
pub(super) struct TlcpSuite {
    pub(super) id: u16,
    pub(super) name: &'static str,
    /// The name in Tongsuo, a fork of OpenSSL.
    alias: &'static str,
    /// SM2 key agreement; otherwise the client encrypts the premaster secret.
    pub(super) is_ephemeral: bool,
    /// SM4-GCM; otherwise SM4-CBC with HMAC-SM3.
    pub(super) is_gcm: bool,
}

/// In order of preference. ECDHE comes last because it fails for a client without an encryption
/// certificate, and many such clients offer it.
static TLCP_SUITES: [TlcpSuite; 4] = [
    TlcpSuite {
        id: 0xE053,
        name: "ECC_SM4_GCM_SM3",
        alias: "ECC-SM2-SM4-GCM-SM3",
        is_ephemeral: false,
        is_gcm: true,
    },
    TlcpSuite {
        id: 0xE013,
        name: "ECC_SM4_CBC_SM3",
        alias: "ECC-SM2-SM4-CBC-SM3",
        is_ephemeral: false,
        is_gcm: false,
    },
    TlcpSuite {
        id: 0xE051,
        name: "ECDHE_SM4_GCM_SM3",
        alias: "ECDHE-SM2-SM4-GCM-SM3",
        is_ephemeral: true,
        is_gcm: true,
    },
    TlcpSuite {
        id: 0xE011,
        name: "ECDHE_SM4_CBC_SM3",
        alias: "ECDHE-SM2-SM4-CBC-SM3",
        is_ephemeral: true,
        is_gcm: false,
    },
];

/// The configured cipher suites, by protocol.
pub(super) struct Suites {
    pub(super) has_rfc8998: bool,
    pub(super) tlcp: Vec<&'static TlcpSuite>,
    /// The names for ordinary TLS.
    pub(super) others: Vec<String>,
}

impl Suites {
    /// Sorts `names` by protocol. If none is an SM suite, all SM suites are enabled.
    pub(super) fn split(names: &[String], has_encryption: bool) -> Result<Self, TlsSettingsError> {
        let (mut has_rfc8998, mut tlcp, mut others) = (false, Vec::new(), Vec::new());
        for name in names {
            let mut known = TLCP_SUITES.iter();
            match known.find(|suite| name == suite.name || name == suite.alias) {
                Some(suite) if has_encryption => tlcp.push(suite),
                Some(_) => return Err(TlsSettingsError::NoEncryptionCertificate(name.clone())),
                None if name == RFC8998_SUITE => has_rfc8998 = true,
                None => others.push(name.clone()),
            }
        }
        if !has_rfc8998 && tlcp.is_empty() {
            (has_rfc8998, tlcp) = (true, TLCP_SUITES.iter().collect());
        }
        Ok(Self {
            has_rfc8998,
            tlcp,
            others,
        })
    }
}
