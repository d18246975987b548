//! The algorithms of RFC 8998, as a provider for rustls.

use std::sync::Arc;

use crypto_bigint::U256;
use gmcrypto_core::hmac::HmacSm3;
use gmcrypto_core::sm2::{self, DEFAULT_SIGNER_ID, Sm2PrivateKey, Sm2PublicKey};
use gmcrypto_core::{sm3, spki};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter,
    Nonce, OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload, Tls13AeadAlgorithm,
    UnsupportedOperationError, make_tls13_aad,
};
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{
    ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, KeyProvider, SharedSecret,
    SupportedKxGroup, WebPkiSupportedAlgorithms, hash, hmac,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{
    CipherSuite, ConnectionTrafficSecrets, ContentType, Error, NamedGroup, PeerMisbehaved,
    ProtocolVersion, SignatureAlgorithm, SignatureScheme, SupportedCipherSuite, Tls13CipherSuite,
};
use zeroize::Zeroizing;

use super::gcm::{KEY_BYTES, Sm4Gcm, TAG_BYTES};
use super::keys::{Random, SystemRandom, ephemeral_key, private_key};

pub(crate) const TLS_SM4_GCM_SM3: CipherSuite = CipherSuite::Unknown(0x00C6);
pub(super) const CURVE_SM2: NamedGroup = NamedGroup::Unknown(41);
const SM2SIG_SM3: SignatureScheme = SignatureScheme::Unknown(0x0708);

/// The signer ID of handshake signatures, RFC 8998 section 3.2.1.
const HANDSHAKE_ID: &[u8] = b"TLSv1.3+GM+Cipher+Suite";

/// Signatures of certificates and CRLs. GM/T 0009 prescribes the first signer ID; OpenSSL uses the
/// empty one unless it is told otherwise.
pub(crate) static CERTIFICATE_SIGNATURE: Sm2Signature = Sm2Signature(&[DEFAULT_SIGNER_ID, b""]);

pub(super) static SM_ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[&CERTIFICATE_SIGNATURE],
    mapping: &[(SM2SIG_SM3, &[&Sm2Signature(&[HANDSHAKE_ID])])],
};

static SUITE: Tls13CipherSuite = Tls13CipherSuite {
    common: CipherSuiteCommon {
        suite: TLS_SM4_GCM_SM3,
        hash_provider: &Sm3,
        confidentiality_limit: 1 << 24,
    },
    hkdf_provider: &HkdfUsingHmac(&Sm3),
    aead_alg: &Sm4,
    quic: None,
};

/// The algorithms of RFC 8998 and no others, for a rustls client or server of TLS 1.3.
#[must_use]
pub fn sm_provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![SupportedCipherSuite::Tls13(&SUITE)],
        kx_groups: vec![&Sm2],
        signature_verification_algorithms: SM_ALGORITHMS,
        secure_random: &SystemRandom,
        key_provider: &Sm2,
    }
}

struct Sm3;

impl hash::Hash for Sm3 {
    fn start(&self) -> Box<dyn hash::Context> {
        Box::new(Sm3Context(sm3::Sm3::new()))
    }

    fn hash(&self, data: &[u8]) -> hash::Output {
        hash::Output::new(&sm3::hash(data))
    }

    fn output_len(&self) -> usize {
        sm3::DIGEST_SIZE
    }

    fn algorithm(&self) -> hash::HashAlgorithm {
        hash::HashAlgorithm::Unknown(7)
    }
}

struct Sm3Context(sm3::Sm3);

impl hash::Context for Sm3Context {
    fn fork_finish(&self) -> hash::Output {
        hash::Output::new(&self.0.clone().finalize())
    }

    fn fork(&self) -> Box<dyn hash::Context> {
        Box::new(Self(self.0.clone()))
    }

    fn finish(self: Box<Self>) -> hash::Output {
        self.fork_finish()
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }
}

impl hmac::Hmac for Sm3 {
    fn with_key(&self, key: &[u8]) -> Box<dyn hmac::Key> {
        Box::new(HmacKey(Zeroizing::new(key.to_vec())))
    }

    fn hash_output_len(&self) -> usize {
        sm3::DIGEST_SIZE
    }
}

struct HmacKey(Zeroizing<Vec<u8>>);

impl hmac::Key for HmacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> hmac::Tag {
        let mut mac = HmacSm3::new(&self.0);
        for part in [first].iter().chain(middle).chain(&[last]) {
            mac.update(part);
        }
        hmac::Tag::new(&mac.finalize())
    }

    fn tag_len(&self) -> usize {
        sm3::DIGEST_SIZE
    }
}

struct Sm4;

impl Tls13AeadAlgorithm for Sm4 {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(RecordKey::new(&key, iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(RecordKey::new(&key, iv))
    }

    fn key_len(&self) -> usize {
        KEY_BYTES
    }

    /// rustls has no variant for SM4, and tells the sequence numbers only together with keys. The
    /// record layer ignores these keys and derives its own from the traffic secrets.
    fn extract_keys(
        &self,
        key: AeadKey,
        iv: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Ok(ConnectionTrafficSecrets::Aes128Gcm { key, iv })
    }
}

struct RecordKey(Sm4Gcm, Iv);

impl RecordKey {
    fn new(key: &AeadKey, iv: Iv) -> Self {
        let key = key.as_ref().try_into().expect("rustls keeps to `key_len`");
        Self(Sm4Gcm::new(key), iv)
    }
}

impl MessageEncrypter for RecordKey {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = self.encrypted_payload_len(message.payload.len());
        let mut payload = PrefixedPayload::with_capacity(length);
        payload.extend_from_chunks(&message.payload);
        payload.extend_from_slice(&[message.typ.into()]);
        let nonce = Nonce::new(&self.1, sequence).0;
        let additional = make_tls13_aad(length);
        let tag = self.0.seal(&nonce, &additional, payload.as_mut());
        payload.extend_from_slice(&tag);
        let (content, version) = (ContentType::ApplicationData, ProtocolVersion::TLSv1_2);
        Ok(OutboundOpaqueMessage::new(content, version, payload))
    }

    fn encrypted_payload_len(&self, text_bytes: usize) -> usize {
        text_bytes + 1 + TAG_BYTES
    }
}

impl MessageDecrypter for RecordKey {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let nonce = Nonce::new(&self.1, sequence).0;
        let additional = make_tls13_aad(message.payload.len());
        let length = self.0.open(&nonce, &additional, &mut message.payload);
        message.payload.truncate(length.ok_or(Error::DecryptError)?);
        message.into_tls13_unpadded_message()
    }
}

#[derive(Debug)]
struct Sm2;

impl SupportedKxGroup for Sm2 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let key = ephemeral_key(&SystemRandom)?;
        let point = key.public_key().to_sec1_uncompressed();
        Ok(Box::new(Exchange { key, point }))
    }

    fn name(&self) -> NamedGroup {
        CURVE_SM2
    }
}

/// Plain ECDH on the SM2 curve, not the SM2 key agreement that TLCP uses.
struct Exchange {
    key: Sm2PrivateKey,
    point: [u8; 65],
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // The point is on the curve and finite. The group has prime order, so the product is too.
        let peer = Sm2PublicKey::from_sec1_bytes(peer).ok_or(PeerMisbehaved::InvalidKeyShare)?;
        let bytes = Zeroizing::new(self.key.to_bytes_be());
        let scalar = Zeroizing::new(sm2::Fn::new(&U256::from_be_slice(&*bytes)));
        let product = Sm2PublicKey::from_point(sm2::mul_var(&scalar, &peer.point()));
        let product = Zeroizing::new(product.to_sec1_uncompressed());
        Ok(product[1..33].into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.point
    }

    fn group(&self) -> NamedGroup {
        CURVE_SM2
    }
}

impl KeyProvider for Sm2 {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let key = private_key(&Zeroizing::new(key));
        let key = key.ok_or_else(|| Error::General("the key is not an SM2 key".to_owned()))?;
        Ok(Arc::new(Sm2Signer(key)))
    }
}

/// Signs TLS 1.3 handshakes.
#[derive(Clone, Debug)]
pub(super) struct Sm2Signer(pub(super) Sm2PrivateKey);

impl SigningKey for Sm2Signer {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_offered = offered.contains(&SM2SIG_SM3);
        is_offered.then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(spki::encode(&self.0.public_key()).into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Sm2Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        sm2::sign_with_id(&self.0, HANDSHAKE_ID, message, &mut Random(&SystemRandom))
            .map_err(|_| Error::FailedToGetRandomBytes)
    }

    fn scheme(&self) -> SignatureScheme {
        SM2SIG_SM3
    }
}

/// SM2 with SM3, under any of these signer IDs.
#[derive(Debug)]
pub(crate) struct Sm2Signature(&'static [&'static [u8]]);

impl SignatureVerificationAlgorithm for Sm2Signature {
    fn verify_signature(
        &self,
        point: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = Sm2PublicKey::from_sec1_bytes(point).ok_or(InvalidSignature)?;
        let mut ids = self.0.iter();
        let is_valid = ids.any(|id| sm2::verify_with_id(&key, id, message, signature));
        is_valid.then_some(()).ok_or(InvalidSignature)
    }

    /// `id-ecPublicKey` on the curve 1.2.156.10197.1.301.
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(
            b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x81\x1c\xcf\x55\x01\x82\x2d",
        )
    }

    /// 1.2.156.10197.1.501.
    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(b"\x06\x08\x2a\x81\x1c\xcf\x55\x01\x83\x75")
    }
}

#[cfg(test)]
mod tests {
    use rustls::crypto::hash::Hash as _;

    use super::*;

    #[test]
    fn the_hash_matches_gb_t_32905_appendix_a() {
        assert_eq!(
            hex::encode(Sm3.hash(b"abc")),
            "66c7f0f462eeedd9d1f2d46bdc10e4e24167c4875cf2f7a2297da02b8f4ba8e0"
        );
        let mut context = Sm3.start();
        (0..16).for_each(|_| context.update(b"abcd"));
        assert_eq!(
            hex::encode(context.finish()),
            "debe9ff92275b8a138604889c18e5a4d6fdb70e5387e5765293dcba39c0c5732"
        );
    }

    #[test]
    fn signatures_match_gb_t_32918_5_appendix_a() {
        let point = "0409f9df311e5421a150dd7d161e4bc5c672179fad1833fc076bb08ff356f35020\
                     ccea490ce26775a52dc6ea718cc1aa600aed05fbf35e084a6632f6072da9ad13";
        let signature = "3046\
            022100f5a03b0648d2c4630eeac513e1bb81a15944da3827d5b74143ac7eaceee720b3\
            022100b1b6aa29df212fd8763182bc0d421ca1bb9038fd1f7f42d4840b69c485bbc1aa";
        let [point, signature] = [point, signature].map(|digits| hex::decode(digits).unwrap());
        let verifies = |algorithm: &Sm2Signature, message: &[u8]| {
            let verified = algorithm.verify_signature(&point, message, &signature);
            verified.is_ok()
        };
        assert!(verifies(&CERTIFICATE_SIGNATURE, b"message digest"));
        assert!(!verifies(&CERTIFICATE_SIGNATURE, b"message digest."));
        assert!(!verifies(&Sm2Signature(&[HANDSHAKE_ID]), b"message digest"));
    }

    #[test]
    fn a_key_share_that_is_not_on_the_curve_is_refused() {
        let mut point = Sm2.start().unwrap().pub_key().to_vec();
        assert!(Sm2.start().unwrap().complete(&point).is_ok());
        point[64] ^= 1;
        for share in [&point[..], &point[..33], &[0], &[]] {
            assert!(Sm2.start().unwrap().complete(share).is_err());
        }
    }
}
