//! The TLS 1.2 cipher suites that a listener has only if it names them.

use crate::offer::Offer;

/// A suite with CBC or RSA key exchange.
pub(crate) struct LegacySuite {
    id: u16,
    /// The name in the IANA registry.
    pub(crate) name: &'static str,
    pub(super) openssl: &'static str,
}

/// The safest first.
static SUITES: [LegacySuite; 14] = [
    suite(
        0xC023,
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
        "ECDHE-ECDSA-AES128-SHA256",
    ),
    suite(
        0xC024,
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384",
        "ECDHE-ECDSA-AES256-SHA384",
    ),
    suite(
        0xC009,
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
        "ECDHE-ECDSA-AES128-SHA",
    ),
    suite(
        0xC00A,
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
        "ECDHE-ECDSA-AES256-SHA",
    ),
    suite(
        0xC027,
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
        "ECDHE-RSA-AES128-SHA256",
    ),
    suite(
        0xC028,
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384",
        "ECDHE-RSA-AES256-SHA384",
    ),
    suite(
        0xC013,
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
        "ECDHE-RSA-AES128-SHA",
    ),
    suite(
        0xC014,
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
        "ECDHE-RSA-AES256-SHA",
    ),
    suite(
        0x009C,
        "TLS_RSA_WITH_AES_128_GCM_SHA256",
        "AES128-GCM-SHA256",
    ),
    suite(
        0x009D,
        "TLS_RSA_WITH_AES_256_GCM_SHA384",
        "AES256-GCM-SHA384",
    ),
    suite(0x003C, "TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256"),
    suite(0x003D, "TLS_RSA_WITH_AES_256_CBC_SHA256", "AES256-SHA256"),
    suite(0x002F, "TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA"),
    suite(0x0035, "TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA"),
];

impl LegacySuite {
    /// Finds a suite by either of its names.
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        SUITES
            .iter()
            .find(|suite| name == suite.name || name == suite.openssl)
    }

    /// The legacy suites in a hello, the safest first.
    pub(crate) fn offered(offer: &Offer<'_>) -> impl Iterator<Item = &'static Self> {
        SUITES.iter().filter(|suite| suite.is_in(offer))
    }

    pub(super) fn is_in(&self, offer: &Offer<'_>) -> bool {
        offer.suites().any(|id| id == self.id)
    }
}

const fn suite(id: u16, name: &'static str, openssl: &'static str) -> LegacySuite {
    LegacySuite { id, name, openssl }
}
