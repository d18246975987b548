//! JSON Web Key Sets (RFC 7517).

use serde_json::{Map, Value};

use super::token_key::{Algorithm, KeyError, TokenKey, decode};

/// Maximum number of keys, since a token without `kid` is tried with each. Larger sets are
/// rejected.
const KEYS_MAX: usize = 64;

/// The public keys of a token issuer.
#[derive(Debug, Default)]
pub struct KeySet {
    keys: Vec<Jwk>,
    skipped: Vec<String>,
}

#[derive(Debug)]
struct Jwk {
    id: Option<Box<str>>,
    /// The algorithm that the key is restricted to, if any.
    algorithm: Option<Box<str>>,
    key: TokenKey,
}

impl KeySet {
    /// Parses `{"keys": [...]}`, skipping unsupported keys and symmetric ones, which must never be
    /// public. `None` if the set is malformed or too large.
    #[must_use]
    pub fn parse(json: &[u8]) -> Option<Self> {
        let set: Map<String, Value> = serde_json::from_slice(json).ok()?;
        let keys = set.get("keys")?.as_array()?;
        if keys.len() > KEYS_MAX {
            return None;
        }
        let mut set = Self::default();
        for (index, value) in keys.iter().enumerate() {
            let text = |name: &str| value.get(name).and_then(Value::as_str);
            if text("use").is_some_and(|purpose| purpose != "sig") {
                continue;
            }
            match public_key(value) {
                Ok(key) => set.keys.push(Jwk {
                    id: text("kid").map(Into::into),
                    algorithm: text("alg").map(Into::into),
                    key,
                }),
                Err(KeyError::Form) => set.skipped.push(format!("keys[{index}] is malformed")),
                Err(error) => set.skipped.push(format!("keys[{index}] {error}")),
            }
        }
        Some(set)
    }

    /// The signing keys that were left out, each with the cause.
    #[must_use]
    pub fn skipped(&self) -> &[String] {
        &self.skipped
    }

    /// The number of usable keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there are no usable keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether the set has the key with this ID. Always true without an ID.
    pub(crate) fn has(&self, id: Option<&str>) -> bool {
        id.is_none() || self.keys.iter().any(|key| key.id.as_deref() == id)
    }

    /// Verifies a signature with the key `id`, or with any key if there is no ID.
    pub(crate) fn verify(
        &self,
        id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> bool {
        let matches = |key: &&Jwk| {
            let is_named = id.is_none() || key.id.as_deref() == id;
            is_named
                && key
                    .algorithm
                    .as_deref()
                    .is_none_or(|only| only == algorithm)
        };
        let mut keys = self.keys.iter().filter(matches);
        keys.any(|key| key.key.verify(algorithm, signed, signature))
    }
}

fn public_key(value: &Value) -> Result<TokenKey, KeyError> {
    let text = |name: &str| value.get(name).and_then(Value::as_str);
    // RFC 7518 demands base64url without padding, which not every issuer writes.
    let bytes = |name: &str| text(name).and_then(decode).ok_or(KeyError::Form);
    let sized = |name: &str, length: usize| {
        let bytes = Some(bytes(name)?).filter(|bytes| bytes.len() == length);
        bytes.ok_or(KeyError::Form)
    };
    // Uncompressed, SEC 1 section 2.3.3.
    let point = |length| -> Result<_, KeyError> {
        Ok([vec![4], sized("x", length)?, sized("y", length)?].concat())
    };
    let (algorithm, key) = match (text("kty"), text("crv")) {
        (Some("RSA"), _) => {
            let parts = [integer(&bytes("n")?), integer(&bytes("e")?)];
            (Algorithm::Rsa, der(0x30, &parts.concat()))
        }
        (Some("EC"), Some("P-256")) => (Algorithm::EcdsaP256, point(32)?),
        (Some("EC"), Some("P-384")) => (Algorithm::EcdsaP384, point(48)?),
        (Some("OKP"), Some("Ed25519")) => (Algorithm::Ed25519, sized("x", 32)?),
        _ => return Err(KeyError::Kind),
    };
    TokenKey::from_raw(algorithm, key)
}

/// Encodes a non-negative DER integer (X.690 section 8.3).
fn integer(bytes: &[u8]) -> Vec<u8> {
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    let mut content = bytes[zeros..].to_vec();
    if content.first().is_none_or(|byte| *byte >= 0x80) {
        content.insert(0, 0);
    }
    der(2, &content)
}

/// Encodes a DER tag, length and content (X.690 section 8.1.3).
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let zeros = length.iter().take_while(|byte| **byte == 0).count();
    let mut bytes = vec![tag];
    match length[zeros..] {
        [] => bytes.push(0),
        [short] if short < 0x80 => bytes.push(short),
        ref long => {
            bytes.push(0x80 | u8::try_from(long.len()).expect("a usize has at most eight bytes"));
            bytes.extend(long);
        }
    }
    bytes.extend(content);
    bytes
}
