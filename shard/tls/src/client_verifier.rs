//! Verification of client certificates.

use std::slice;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use tracing::info;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};
use x509_cert::Certificate;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode};
use x509_cert::name::Name;

use crate::error::{describe, refused};
use crate::limits::LOGGED_NAME_CHARS_MAX;
use crate::provider::ALGORITHMS;
use crate::revocation::{Chain, Revocation};
use crate::signatures;
use crate::trust_store::TrustStore;
use crate::version1::Version1Verifier;
use crate::x509::Fields;

/// Verifies clients' certificates against the CAs of a listener, and logs each refusal.
///
/// webpki builds the chain of a version 3 certificate, OpenSSL that of an older one. Both chains
/// pass the same checks of length and revocation.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    /// The listener's name; `None` between nodes, where the cluster logs refusals itself.
    pub(crate) listener: Option<String>,
    pub(crate) required: bool,
    /// The required extended key usage.
    pub(crate) usage: KeyUsage,
    pub(crate) trusted: TrustStore,
    /// `None` between nodes: version 1 has no key usage that tells a node from a device.
    pub(crate) version1: Option<Version1Verifier>,
    pub(crate) revocation: Revocation,
    pub(crate) chain_depth_max: usize,
}

impl ClientVerifier {
    /// Verifies the chain of a resumed session. Tickets are bound to the policy, so only expiry can change the result,
    /// and the full verification runs only if a certificate has expired.
    pub(crate) fn verify_resumed(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_unexpired = |certificate: &CertificateDer<'_>| {
            Certificate::from_der(certificate).is_ok_and(|parsed| {
                let end = parsed.tbs_certificate().validity().not_after;
                end.to_unix_duration().as_secs() >= now.as_secs()
            })
        };
        if is_unexpired(certificate) && intermediates.iter().all(is_unexpired) {
            return Ok(());
        }
        self.verify(certificate, intermediates, now)
    }

    /// Verifies a certificate chain, and logs the reason if it is refused.
    pub(crate) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verified = self.verify_chain(certificate, intermediates, now);
        let mut chain = intermediates.iter().chain([certificate]);
        verified
            .map_err(|error| {
                let is_unknown = error == CertificateError::UnknownIssuer;
                if is_unknown && chain.any(|it| self.trusted.has_non_issuer_of(it)) {
                    refused("its issuer is listed in `cacertfile`, but has CA:FALSE: reissue the CA's certificate with CA:TRUE")
                } else {
                    error
                }
            })
            .inspect_err(|error| self.log_refusal(certificate, &describe(error)))
            .map_err(Error::InvalidCertificate)
    }

    /// Logs why a client was refused; `certificate` is empty if it sent none. The log throttles
    /// the line.
    pub(crate) fn log_refusal(&self, certificate: &[u8], reason: &str) {
        let Some(listener) = &self.listener else {
            return;
        };
        let truncate = |text: String| text.chars().take(LOGGED_NAME_CHARS_MAX).collect::<String>();
        let name = |name: AnyRef<'_>| {
            let name = Name::from_der(&name.to_der().ok()?).ok()?;
            Some(truncate(name.to_string()))
        };
        let fields = Fields::of(certificate).ok();
        let subject = fields.as_ref().and_then(|fields| name(fields.subject));
        let issuer = fields.as_ref().and_then(|fields| name(fields.issuer));
        let serial = fields.map(|fields| truncate(hex::encode_upper(fields.serial.value())));
        info!(
            code = "client_certificate_refused",
            listener, reason, subject, issuer, serial, "Client certificate refused"
        );
    }

    pub(crate) fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let check = |chain: &Chain<'_>| {
            if chain.certificates.len() > self.chain_depth_max + 1 {
                return Err(webpki::Error::MaximumPathDepthExceeded);
            }
            self.revocation.check(chain, now)
        };
        let verify = |anchors: &[TrustAnchor<'_>],
                      intermediates: &[CertificateDer<'_>]|
         -> Result<(), webpki::Error> {
            EndEntityCert::try_from(certificate)?
                .verify_for_usage(
                    ALGORITHMS.all,
                    anchors,
                    intermediates,
                    now,
                    self.usage,
                    None,
                    Some(&|path: &VerifiedPath<'_>| check(&Chain::of(path))),
                )
                .map(drop)
        };
        // A listed certificate is first its own and only anchor: many devices may have the same subject.
        let is_listed = self.trusted.has_self_signed(certificate);
        let by_itself = is_listed.then(|| verify(&[anchor_from_trusted_cert(certificate)?], &[]));
        let verified = match by_itself {
            // A certificate that merely has the name of its CA is not self-signed.
            None
            | Some(Err(
                webpki::Error::InvalidSignatureForPublicKey
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            )) => verify(self.trusted.anchors(), intermediates),
            Some(verified) => verified,
        };
        let verified = match (verified, &self.version1) {
            (
                Err(webpki::Error::CaUsedAsEndEntity | webpki::Error::UnsupportedCertVersion),
                Some(_),
            ) if is_listed => {
                let own = Version1Verifier::new(slice::from_ref(certificate));
                check(&own.verify(certificate, &[])?)
            }
            // The same error stands for a version 1 intermediate, which stays refused.
            (Err(webpki::Error::UnsupportedCertVersion), Some(version1))
                if EndEntityCert::try_from(certificate).is_err() =>
            {
                check(&version1.verify(certificate, intermediates)?)
            }
            (verified, _) => verified,
        };
        verified.map_err(certificate_error)
    }

    fn log_bad_signature(&self, certificate: &[u8]) {
        let reason = "the handshake signature is invalid: the client has the wrong private key, or \
                      an unsupported one such as RSA below 2048 bits";
        self.log_refusal(certificate, reason);
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trusted.hints()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, intermediates, now)
            .map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_tls12_signature(message, certificate, signature)
            .inspect_err(|_| self.log_bad_signature(certificate))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify_tls13_signature(message, certificate, signature)
            .inspect_err(|_| self.log_bad_signature(certificate))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::signature_schemes()
    }
}

/// Converts to the rustls error, which determines the alert.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other errors differ only in their message"
)]
fn certificate_error(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::BadDer | webpki::Error::TrailingData(_) => CertificateError::BadEncoding,
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        webpki::Error::CertRevoked => CertificateError::Revoked,
        webpki::Error::CrlExpired { time, next_update } => {
            CertificateError::ExpiredRevocationListContext { time, next_update }
        }
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::UnknownRevocationStatus => CertificateError::UnknownRevocationStatus,
        webpki::Error::CaUsedAsEndEntity => {
            refused("it is a CA certificate, and not a listed self-signed one")
        }
        webpki::Error::EndEntityUsedAsCa => {
            refused("its issuer is not a CA: it has CA:FALSE, or no basic constraints")
        }
        webpki::Error::InvalidCrlSignatureForPublicKey => {
            refused("the signature of its CRL is invalid or uses an unsupported algorithm")
        }
        webpki::Error::IssuerNotCrlSigner => refused("its issuer may not sign CRLs"),
        webpki::Error::MaximumPathDepthExceeded => refused("its chain is too long"),
        webpki::Error::RequiredEkuNotFoundContext(_) => {
            refused("its extended key usage does not allow this use")
        }
        webpki::Error::UnsupportedCertVersion => {
            refused("no trusted chain of X.509 version 3 certificates leads to it")
        }
        webpki::Error::UnsupportedSignatureAlgorithmContext(_)
        | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            refused("it is signed with an unsupported algorithm, such as SHA-1")
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Parameters for a certificate that expires on 1 January of the year `until`.
    fn params(until: i32, is_ca: bool) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        if is_ca {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        params
    }

    #[test]
    fn a_resumed_chain_is_verified_again_once_a_certificate_expires() {
        let [root_key, key, leaf_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let root = params(2200, true).self_signed(&root_key).unwrap();
        let issuer = Issuer::new(params(2200, true), root_key);
        let intermediate = params(2100, true).signed_by(&key, &issuer).unwrap();
        let issuer = Issuer::new(params(2100, true), key);
        let leaf = params(2150, false).signed_by(&leaf_key, &issuer).unwrap();
        let mut trusted = TrustStore::default();
        trusted.add(root.der()).unwrap();
        let verifier = ClientVerifier {
            listener: None,
            version1: None,
            required: true,
            usage: KeyUsage::client_auth(),
            trusted,
            revocation: Revocation::default(),
            chain_depth_max: 1,
        };
        let year = |year: u64| {
            let days = (year - 1970) * 365 + (year - 1970) / 4;
            UnixTime::since_unix_epoch(Duration::from_hours(days * 24))
        };
        let chain = [intermediate.der().clone()];
        let check = |time| verifier.verify_resumed(leaf.der(), &chain, time);
        assert_eq!(check(year(2090)), Ok(()));
        // The leaf is still valid, but the intermediate has expired.
        let error = check(year(2120)).unwrap_err();
        assert!(
            matches!(
                error,
                Error::InvalidCertificate(CertificateError::ExpiredContext { .. })
            ),
            "{error}"
        );
        // An expired certificate outside the verified path is ignored.
        let old = params(2030, true).self_signed(&leaf_key).unwrap();
        let chain = [intermediate.der().clone(), old.der().clone()];
        assert_eq!(
            verifier.verify_resumed(leaf.der(), &chain, year(2090)),
            Ok(())
        );
    }
}
