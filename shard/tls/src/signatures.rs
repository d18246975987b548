//! Verifies handshake signatures. Unlike the functions of rustls, these accept a certificate of any
//! X.509 version, and P-521 keys.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};
use webpki::RawPublicKeyEntity;

use crate::provider::ALGORITHMS;
use crate::x509::Fields;

/// The signature schemes that can be verified, in order of preference.
#[must_use]
pub fn signature_schemes() -> Vec<SignatureScheme> {
    ALGORITHMS.supported_schemes()
}

/// Verifies that the owner of `certificate` signed `message` in a TLS 1.2 handshake.
///
/// # Errors
///
/// The certificate is malformed, the scheme was not offered, or the signature is invalid.
pub fn verify_tls12_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let mut schemes = ALGORITHMS.mapping.iter();
    let Some((_, algorithms)) = schemes.find(|(scheme, _)| *scheme == signed.scheme) else {
        return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
    };
    let key = public_key(certificate)?;
    if is_signed(&key, algorithms.iter(), message, signed.signature()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Verifies that the owner of `certificate` signed `message` in a TLS 1.3 handshake.
///
/// # Errors
///
/// As for [`verify_tls12_signature`].
pub fn verify_tls13_signature(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &ALGORITHMS)
}

/// Whether `key` signed `message` with one of `algorithms`.
pub(crate) fn is_signed<'a>(
    key: &SubjectPublicKeyInfoDer<'_>,
    mut algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(key).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let key = Fields::of(certificate).and_then(|fields| fields.public_key());
    key.map_err(|_| CertificateError::BadEncoding.into())
}
