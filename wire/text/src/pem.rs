//! Distinguishes inline PEM from a file path.

/// Characters of the shortest private key in base64, one for Ed25519.
const KEY_CHARACTERS_MIN: usize = 64;

/// Whether the value of a setting that takes a PEM file is content, and not a path.
///
/// Damaged PEM and bare base64 count as content, so that no error quotes a key as the name of a missing file.
#[must_use]
pub fn is_inline_pem(value: &str) -> bool {
    let value = value.trim();
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/= ".contains(&byte);
    // The base64 of a DER sequence, or of PEM text.
    let is_encoded = ["MC", "MF", "MH", "MI", "LS0tLS1"]
        .iter()
        .any(|start| value.starts_with(start))
        && value.len() >= KEY_CHARACTERS_MIN
        && value.bytes().all(is_base64);
    is_encoded
        || ["-----BEGIN", "-----END", "\n"]
            .iter()
            .any(|mark| value.contains(mark))
}

/// Whether a PEM bundle has been emptied: it has only blank lines and `#` comments.
#[must_use]
pub fn is_empty_bundle(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim);
    lines.all(|line| line.is_empty() || line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_keys_are_content_and_paths_are_not() {
        let body = format!("MIG{}", "A/".repeat(40));
        for value in [
            "\n-----BEGIN PRIVATE KEY----- a",
            "a -----END PRIVATE KEY-----",
            "ab\ncd",
            &body,
        ] {
            assert!(is_inline_pem(value), "{value}");
        }
        for value in ["", "MINE/key", "/etc/key.pem\n", &format!("{body}.pem")] {
            assert!(!is_inline_pem(value), "{value}");
        }
    }
}
