//! The PSK file.

use std::collections::BTreeMap;
use std::path::Path;

use zeroize::Zeroizing;

use crate::files::{decode_hex, read_text, unusable};
use crate::{PskFormat, TlsSettingsError};

/// Minimum key size. A shorter key could be found by brute force from a recorded handshake.
pub(super) const KEY_BYTES_MIN: usize = 16;

/// Maximum key size, which RFC 4279 section 5.3 requires to be supported.
const KEY_BYTES_MAX: usize = 64;

/// Maximum identity size (RFC 4279 section 5.3), which is also OpenSSL's limit.
const IDENTITY_BYTES_MAX: usize = 128;

const SHARED_KEY: &str = "shared key";

/// Pre-shared keys by identity.
pub(super) struct Identities(BTreeMap<Box<str>, Zeroizing<Vec<u8>>>);

impl Identities {
    /// Reads lines of `identity:key`. Empty lines and those that start with `#` are skipped.
    pub(super) fn read(path: &Path, format: PskFormat) -> Result<Self, TlsSettingsError> {
        let text = read_text(path, SHARED_KEY)?;
        Self::parse(&text, format).map_err(|reason| unusable(path, SHARED_KEY, &reason))
    }

    fn parse(text: &str, format: PskFormat) -> Result<Self, String> {
        let mut keys = BTreeMap::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let refuse = |reason| Err(format!("line {} {reason}", index + 1));
            let fields = match format {
                // A hexadecimal key has no colon, so the identity may have some.
                PskFormat::Hex => without_comment(line).rsplit_once(':'),
                PskFormat::Text => line.split_once(':'),
            };
            let Some((identity, key)) = fields else {
                return refuse("is not `identity:key`");
            };
            if !(1..=IDENTITY_BYTES_MAX).contains(&identity.len()) {
                return refuse("has no identity of 1 to 128 bytes");
            }
            let (key, problem) = match format {
                PskFormat::Hex => (
                    decode_hex(key.trim()),
                    "has no key of 16 to 64 bytes in hexadecimal",
                ),
                PskFormat::Text => (
                    Some(Zeroizing::new(key.as_bytes().to_vec())),
                    "has no key of 16 to 64 bytes",
                ),
            };
            let Some(key) = key.filter(|key| (KEY_BYTES_MIN..=KEY_BYTES_MAX).contains(&key.len()))
            else {
                return refuse(problem);
            };
            if keys.insert(identity.into(), key).is_some() {
                return refuse("repeats an earlier identity");
            }
        }
        if keys.is_empty() {
            return Err("it is empty".to_owned());
        }
        Ok(Self(keys))
    }

    /// The identity and its key, if there is one.
    pub(super) fn find(&self, identity: &[u8]) -> Option<(&str, &[u8])> {
        let (identity, key) = self.0.get_key_value(std::str::from_utf8(identity).ok()?)?;
        Some((identity, key))
    }
}

/// `line` without a comment behind its hexadecimal key. A `#` elsewhere belongs to the identity.
fn without_comment(line: &str) -> &str {
    let mut heads = line.match_indices('#').map(|(at, _)| line[..at].trim_end());
    let ends_in_key = |head: &&str| {
        let key = head.rsplit_once(':');
        let key = key.and_then(|(_, key)| decode_hex(key.trim()));
        key.is_some_and(|key| key.len() >= KEY_BYTES_MIN)
    };
    heads.find(ends_in_key).unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_hexadecimal_with_a_comment_or_text() {
        let key = "00112233445566778899aabbccddeeff";
        let text = format!("unit #7: {key}  # room: 12\n");
        let identities = Identities::parse(&text, PskFormat::Hex).unwrap();
        assert_eq!(identities.find(b"unit #7").unwrap().1[..2], [0, 0x11]);
        let text = format!("one:{key} \ntwo:a pass phrase: #2\n");
        let identities = Identities::parse(&text, PskFormat::Text).unwrap();
        assert_eq!(identities.find(b"one").unwrap().1, key.as_bytes());
        assert_eq!(identities.find(b"two").unwrap().1, b"a pass phrase: #2");
        let short = Identities::parse("one:secret", PskFormat::Text).err();
        assert_eq!(short.unwrap(), "line 1 has no key of 16 to 64 bytes");
    }

    #[test]
    fn a_file_of_keys_is_read_or_refused_by_its_line() {
        let key = "0123456789abcdefABCDEF0123456789";
        let text = format!("# devices\n\n one:{key}\r\nurn:two:{key}00\n");
        let identities = Identities::parse(&text, PskFormat::Hex).unwrap();
        let (identity, found) = identities.find(b"one").unwrap();
        assert_eq!((identity, found.len(), found[1]), ("one", 16, 0x23));
        assert_eq!(identities.find(b"urn:two").unwrap().1.len(), 17);
        assert!(identities.find(b"urn").is_none() && identities.find(b"\xff").is_none());
        for (text, reason) in [
            ("# nobody\n".to_owned(), "it is empty"),
            ("\none".to_owned(), "line 2 is not `identity:key`"),
            (
                format!(":{key}"),
                "line 1 has no identity of 1 to 128 bytes",
            ),
            (
                format!("{}:{key}", "i".repeat(129)),
                "line 1 has no identity of 1 to 128 bytes",
            ),
            (
                "one:1234".to_owned(),
                "line 1 has no key of 16 to 64 bytes in hexadecimal",
            ),
            (
                format!("one:{key}x0"),
                "line 1 has no key of 16 to 64 bytes in hexadecimal",
            ),
            (
                format!("one:{key}\none:{key}"),
                "line 2 repeats an earlier identity",
            ),
        ] {
            assert_eq!(
                Identities::parse(&text, PskFormat::Hex).err().as_deref(),
                Some(reason)
            );
        }
    }
}
