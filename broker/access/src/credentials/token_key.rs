//! Keys that verify JWT signatures (RFC 7518).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ring::hmac;
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use x509_cert::der::asn1::{ObjectIdentifier, UintRef};
use x509_cert::der::{Decode as _, Document};
use x509_cert::spki::SubjectPublicKeyInfoRef;
use zeroize::Zeroizing;

/// The family of signature algorithms that a key supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// `ES256`.
    EcdsaP256,
    /// `ES384`.
    EcdsaP384,
    /// `EdDSA` with Ed25519.
    Ed25519,
    /// `HS256`, `HS384` and `HS512`. The key is symmetric, so it can also sign tokens.
    Hmac,
    /// `RS256` to `RS512` and `PS256` to `PS512`.
    Rsa,
}

/// A JWT verification key.
pub struct TokenKey {
    algorithm: Algorithm,
    bytes: Zeroizing<Vec<u8>>,
}

/// Why a key is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The key is malformed or lacks `BEGIN PUBLIC KEY`.
    #[error("is not a public key in PEM format (BEGIN PUBLIC KEY)")]
    Form,
    /// The key type matches no [`Algorithm`].
    #[error("is an unsupported type of key; supported are RSA, ECDSA P-256 and P-384, and Ed25519")]
    Kind,
    /// The secret is not valid base64.
    #[error("is not valid base64")]
    Base64,
    /// The secret is too short to resist guessing.
    #[error("is shorter than 32 bytes; use a longer secret, or set `allow_short_secret = true`")]
    Short,
    /// Anyone could sign with an empty secret.
    #[error("is empty")]
    Empty,
    /// No signature can be verified with an RSA key of this size.
    #[error("is an RSA key of {0} bits; 2048 to 8192 are supported")]
    RsaSize(usize),
}

/// Minimum length of an HMAC secret (RFC 7518 section 3.2).
const SECRET_BYTES_MIN: usize = 32;

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");

impl TokenKey {
    /// Creates an HMAC key from a secret shared with the issuer.
    ///
    /// # Errors
    ///
    /// [`KeyError::Short`].
    pub fn secret(bytes: &[u8]) -> Result<Self, KeyError> {
        if bytes.len() < SECRET_BYTES_MIN {
            return Err(KeyError::Short);
        }
        Self::short_secret(bytes)
    }

    /// Like [`Self::secret`], without a minimum length.
    ///
    /// # Errors
    ///
    /// [`KeyError::Empty`].
    pub fn short_secret(bytes: &[u8]) -> Result<Self, KeyError> {
        if bytes.is_empty() {
            return Err(KeyError::Empty);
        }
        Ok(Self {
            algorithm: Algorithm::Hmac,
            bytes: Zeroizing::new(bytes.to_vec()),
        })
    }

    /// Decodes a secret in standard or URL-safe base64.
    ///
    /// # Errors
    ///
    /// [`KeyError::Base64`].
    pub fn decode_secret(text: &str) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        decode(text).map(Zeroizing::new).ok_or(KeyError::Base64)
    }

    /// Parses the issuer's public key from PEM.
    ///
    /// # Errors
    ///
    /// [`KeyError::Form`], [`KeyError::Kind`] and [`KeyError::RsaSize`].
    pub fn public(pem: &str) -> Result<Self, KeyError> {
        let (label, document) = Document::from_pem(pem.trim()).map_err(|_| KeyError::Form)?;
        if label != "PUBLIC KEY" {
            return Err(KeyError::Form);
        }
        let info = SubjectPublicKeyInfoRef::from_der(document.as_bytes());
        let info = info.map_err(|_| KeyError::Form)?;
        let (kind, curve) = (info.algorithm.oid, info.algorithm.parameters_oid().ok());
        let algorithm = if kind == RSA {
            Algorithm::Rsa
        } else if kind == ED25519 {
            Algorithm::Ed25519
        } else if (kind, curve) == (EC, Some(P256)) {
            Algorithm::EcdsaP256
        } else if (kind, curve) == (EC, Some(P384)) {
            Algorithm::EcdsaP384
        } else {
            return Err(KeyError::Kind);
        };
        Self::from_raw(algorithm, info.subject_public_key.raw_bytes().to_vec())
    }

    /// Creates a public key from the algorithm's raw encoding.
    pub(crate) fn from_raw(algorithm: Algorithm, bytes: Vec<u8>) -> Result<Self, KeyError> {
        if algorithm == Algorithm::Rsa {
            // Modulus and exponent, RFC 8017 appendix A.1.1.
            let numbers = Vec::<UintRef<'_>>::from_der(&bytes).unwrap_or_default();
            let modulus = numbers.first().ok_or(KeyError::Form)?;
            let bits = modulus.as_bytes().len() * 8;
            if !(2048..=8192).contains(&bits) {
                return Err(KeyError::RsaSize(bits));
            }
        }
        let bytes = Zeroizing::new(bytes);
        Ok(Self { algorithm, bytes })
    }

    /// The key's algorithm family.
    #[must_use]
    pub const fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Verifies a signature made with the algorithm `name`. False if the key does not support it.
    pub(crate) fn verify(&self, name: &str, signed: &[u8], signature: &[u8]) -> bool {
        let hash = match (self.algorithm, name) {
            (Algorithm::Hmac, "HS256") => hmac::HMAC_SHA256,
            (Algorithm::Hmac, "HS384") => hmac::HMAC_SHA384,
            (Algorithm::Hmac, "HS512") => hmac::HMAC_SHA512,
            _ => return self.verify_asymmetric(name, signed, signature),
        };
        hmac::verify(&hmac::Key::new(hash, &self.bytes), signed, signature).is_ok()
    }

    fn verify_asymmetric(&self, name: &str, signed: &[u8], signature: &[u8]) -> bool {
        let function: &'static dyn VerificationAlgorithm = match (self.algorithm, name) {
            (Algorithm::Rsa, "RS256") => &signature::RSA_PKCS1_2048_8192_SHA256,
            (Algorithm::Rsa, "RS384") => &signature::RSA_PKCS1_2048_8192_SHA384,
            (Algorithm::Rsa, "RS512") => &signature::RSA_PKCS1_2048_8192_SHA512,
            (Algorithm::Rsa, "PS256") => &signature::RSA_PSS_2048_8192_SHA256,
            (Algorithm::Rsa, "PS384") => &signature::RSA_PSS_2048_8192_SHA384,
            (Algorithm::Rsa, "PS512") => &signature::RSA_PSS_2048_8192_SHA512,
            (Algorithm::EcdsaP256, "ES256") => &signature::ECDSA_P256_SHA256_FIXED,
            (Algorithm::EcdsaP384, "ES384") => &signature::ECDSA_P384_SHA384_FIXED,
            (Algorithm::Ed25519, "EdDSA") => &signature::ED25519,
            _ => return false,
        };
        UnparsedPublicKey::new(function, self.bytes.as_slice())
            .verify(signed, signature)
            .is_ok()
    }
}

/// Decodes base64 of either alphabet, with or without padding and white space.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let letters = text.chars().filter(|letter| !letter.is_whitespace());
    let letters = letters.map(|letter| match letter {
        '-' => '+',
        '_' => '/',
        other => other,
    });
    let letters = Zeroizing::new(letters.collect::<String>());
    STANDARD_NO_PAD.decode(letters.trim_end_matches('=')).ok()
}

/// Never shows the secret.
impl core::fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "TokenKey({:?})", self.algorithm)
    }
}
