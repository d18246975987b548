//! The ECDSA variants that ring lacks, through OpenSSL: the curve P-521, and SHA-512 on any curve.

use std::sync::Arc;

use openssl::bn::BigNumContext;
use openssl::ec::{EcGroup, EcKey, EcPoint};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::sign::Verifier;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

type Curve = (Nid, AlgorithmIdentifier);
type Hash = (fn() -> MessageDigest, AlgorithmIdentifier);

const P256: Curve = (Nid::X9_62_PRIME256V1, alg_id::ECDSA_P256);
const P384: Curve = (Nid::SECP384R1, alg_id::ECDSA_P384);
const P521: Curve = (Nid::SECP521R1, alg_id::ECDSA_P521);

const SHA256: Hash = (MessageDigest::sha256, alg_id::ECDSA_SHA256);
const SHA384: Hash = (MessageDigest::sha384, alg_id::ECDSA_SHA384);
const SHA512: Hash = (MessageDigest::sha512, alg_id::ECDSA_SHA512);

/// TLS 1.3 uses the first algorithm of a scheme. In TLS 1.2 a scheme names the hash only, so each
/// hash must work with each curve.
static ADDED: [(SignatureScheme, Ecdsa); 5] = [
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(P521, SHA512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(P384, SHA512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(P256, SHA512)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Ecdsa(P521, SHA384)),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Ecdsa(P521, SHA256)),
];

/// `base`, followed by the algorithms of this module. Leaks its tables: call it once.
pub(crate) fn extend(base: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    let (mut all, mut mapping) = (base.all.to_vec(), base.mapping.to_vec());
    for (scheme, algorithm) in &ADDED {
        let algorithm: &dyn SignatureVerificationAlgorithm = algorithm;
        all.push(algorithm);
        match mapping.iter_mut().find(|(known, _)| known == scheme) {
            Some((_, known)) => *known = [*known, &[algorithm]].concat().leak(),
            None => mapping.push((*scheme, vec![algorithm].leak())),
        }
    }
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: mapping.leak(),
    }
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl Ecdsa {
    fn verify(&self, point: &[u8], message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
        let Self((curve, _), (hash, _)) = self;
        let group = EcGroup::from_curve_name(*curve)?;
        let mut context = BigNumContext::new()?;
        let point = EcPoint::from_bytes(&group, point, &mut context)?;
        let key = PKey::from_ec_key(EcKey::from_public_key(&group, &point)?)?;
        if point.is_infinity(&group) {
            return Ok(false);
        }
        Verifier::new(hash(), &key)?.verify_oneshot(signature, message)
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        match self.verify(public_key, message, signature) {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(InvalidSignature),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.1
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1.1
    }
}

/// A server's private key on the curve P-521.
#[derive(Clone, Debug)]
pub(crate) struct P521Key(PKey<Private>);

impl P521Key {
    /// Reads PKCS #8 or SEC 1; `None` for any other kind of key.
    pub(crate) fn load(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
        let key = PKey::private_key_from_der(der).ok()?;
        let curve = key.ec_key().ok()?.group().curve_name()?;
        (curve == Nid::SECP521R1).then(|| Arc::new(Self(key)) as _)
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_offered = offered.contains(&self.scheme());
        is_offered.then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.0.public_key_to_der().ok().map(Into::into)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        openssl::sign::Signer::new(MessageDigest::sha512(), &self.0)
            .and_then(|mut signer| signer.sign_oneshot_to_vec(message))
            .map_err(|error| Error::General(error.to_string()))
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
