//! Verifies SM2 client certificates.

use std::sync::Arc;

use gmcrypto_core::sm2::Sm2PublicKey;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::EndEntityCert;

use super::keys::Role;
use super::provider::SM_ALGORITHMS;
use crate::client_verifier::ClientVerifier;
use crate::error::refused;

/// The usual checks of chain, validity and revocation, and those of key type and key usage. An
/// encryption key is often held in escrow, so its certificate must not authenticate a client.
#[derive(Debug)]
pub(crate) struct SmVerifier(pub(crate) Arc<ClientVerifier>);

impl SmVerifier {
    /// The key of `certificate`, if that is trusted for `role`. Logs a refusal.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        role: Role,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Sm2PublicKey, Error> {
        let key = match EndEntityCert::try_from(certificate) {
            Err(webpki::Error::UnsupportedCertVersion) => {
                Err("SM2 certificates must have X.509 version 3")
            }
            _ => role.public_key(certificate),
        };
        let key = key.inspect_err(|reason| self.0.log_refusal(certificate, reason));
        let key = key.map_err(refused)?;
        self.0.verify(certificate, intermediates, now)?;
        Ok(key)
    }
}

impl ClientCertVerifier for SmVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.0.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.trusted.hints()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, Role::Signing, intermediates, now)
            .map(|_| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // TLS 1.2 has no SM suites.
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &SM_ALGORITHMS)
            .inspect_err(|_| self.0.log_refusal(certificate, BAD_SIGNATURE))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SM_ALGORITHMS.supported_schemes()
    }
}

/// The reason in the log if a client cannot prove that it has the key of its certificate.
pub(super) const BAD_SIGNATURE: &str =
    "the handshake signature is invalid: the client has the wrong private key or SM2 signer ID";
