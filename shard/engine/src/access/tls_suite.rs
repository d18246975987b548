//! The protocol and cipher suite of a connection in one byte, for the client list.

use core::num::NonZeroU8;

const TLS12: &str = "tlsv1.2";
const TLS13: &str = "tlsv1.3";
const TLCP: &str = "tlcp";

/// The suites that listeners negotiate; each belongs to one protocol.
const SUITES: [(&str, &str); 32] = [
    (TLS13, "TLS_AES_128_GCM_SHA256"),
    (TLS13, "TLS_AES_256_GCM_SHA384"),
    (TLS13, "TLS_CHACHA20_POLY1305_SHA256"),
    (TLS13, "TLS_SM4_GCM_SM3"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"),
    (TLS12, "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
    (TLS12, "TLS_ECDHE_PSK_WITH_CHACHA20_POLY1305_SHA256"),
    (TLS12, "TLS_PSK_WITH_AES_128_GCM_SHA256"),
    (TLS12, "TLS_PSK_WITH_AES_256_GCM_SHA384"),
    (TLS12, "TLS_PSK_WITH_CHACHA20_POLY1305_SHA256"),
    (TLCP, "ECC_SM4_GCM_SM3"),
    (TLCP, "ECC_SM4_CBC_SM3"),
    (TLCP, "ECDHE_SM4_GCM_SM3"),
    (TLCP, "ECDHE_SM4_CBC_SM3"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"),
    (TLS12, "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"),
    (TLS12, "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA"),
    (TLS12, "TLS_RSA_WITH_AES_128_GCM_SHA256"),
    (TLS12, "TLS_RSA_WITH_AES_256_GCM_SHA384"),
    (TLS12, "TLS_RSA_WITH_AES_128_CBC_SHA256"),
    (TLS12, "TLS_RSA_WITH_AES_256_CBC_SHA256"),
    (TLS12, "TLS_RSA_WITH_AES_128_CBC_SHA"),
    (TLS12, "TLS_RSA_WITH_AES_256_CBC_SHA"),
];

/// A cipher suite of TLS or TLCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsSuite(NonZeroU8);

impl TlsSuite {
    /// The suite with this standard name, if listeners negotiate it.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let (_, number) = SUITES.iter().zip(1..).find(|((_, own), _)| *own == name)?;
        NonZeroU8::new(number).map(Self)
    }

    /// `tlsv1.2`, `tlsv1.3` or `tlcp`.
    #[must_use]
    pub fn protocol(self) -> &'static str {
        SUITES[usize::from(self.0.get() - 1)].0
    }

    /// The name in the IANA registry, or in GB/T 38636 for TLCP.
    #[must_use]
    pub fn name(self) -> &'static str {
        SUITES[usize::from(self.0.get() - 1)].1
    }
}
