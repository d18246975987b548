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

/// The TLS 1.2 suites with CBC or RSA key exchange, which a listener has only if it names them.
pub(crate) const LEGACY_SUITES: [&str; 14] = [
    "ECDHE-ECDSA-AES128-SHA256",
    "ECDHE-ECDSA-AES256-SHA384",
    "ECDHE-ECDSA-AES128-SHA",
    "ECDHE-ECDSA-AES256-SHA",
    "ECDHE-RSA-AES128-SHA256",
    "ECDHE-RSA-AES256-SHA384",
    "ECDHE-RSA-AES128-SHA",
    "ECDHE-RSA-AES256-SHA",
    "AES128-GCM-SHA256",
    "AES256-GCM-SHA384",
    "AES128-SHA256",
    "AES256-SHA256",
    "AES128-SHA",
    "AES256-SHA",
];

/// Says whether a listener with these suites serves old devices. `is_default`: the other broker chose its suites itself.
pub(crate) fn note_legacy(suites: &[String], is_default: bool, from: &str, draft: &mut Draft) {
    if suites.iter().any(|it| LEGACY_SUITES.contains(&it.as_str())) {
        let why = "suites with CBC or RSA key exchange stay enabled: remove them unless a device needs them";
        draft.note(from, why);
    } else if is_default {
        let how = "a device that has only CBC or RSA key exchange needs its suite in `ssl_options.ciphers`";
        draft.differs(from, how);
    }
}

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
