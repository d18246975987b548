//! TLS versions and cipher suites.

use crate::draft::Draft;

pub(crate) const TLS13_SUITES: [&str; 3] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
];

pub(crate) const TLS12_SUITES: [&str; 6] = [
    "ECDHE-ECDSA-AES128-GCM-SHA256",
    "ECDHE-ECDSA-AES256-GCM-SHA384",
    "ECDHE-ECDSA-CHACHA20-POLY1305",
    "ECDHE-RSA-AES128-GCM-SHA256",
    "ECDHE-RSA-AES256-GCM-SHA384",
    "ECDHE-RSA-CHACHA20-POLY1305",
];

/// Those of `wanted` that are `supported`, with a note on the others.
pub(crate) fn supported(
    wanted: Vec<String>,
    supported: &[&str],
    from: &str,
    draft: &mut Draft,
) -> Vec<String> {
    let is_supported = |name: &String| supported.contains(&name.as_str());
    let (kept, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(is_supported);
    if !others.is_empty() {
        let others = others.join(", ");
        draft.differs(from, &format!("Skein does not support {others}"));
    }
    kept
}
