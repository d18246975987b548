//! OCSP stapling (RFC 6960): builds requests, validates responses and loads them for handshakes.

mod response;

use std::cmp::Ordering;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use der::Decode;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::ocsp::{OcspBasicResponse, OcspCertId, OcspFlag, OcspRequest, OcspResponse};
use openssl::stack::Stack;
use openssl::x509::X509;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use x509_cert::Certificate;
use x509_cert::serial_number::SerialNumber;

use crate::files::CERTIFICATE;
use crate::{Staple, TlsSettingsError, files};
use response::Response;

/// How far the responder's clock may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(5);

/// Why an OCSP response cannot be stapled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OcspError {
    /// It is outside its validity period.
    #[error("it has expired")]
    Expired,
    /// It cannot be parsed.
    #[error("it is malformed")]
    Malformed,
    /// It is for another certificate, such as the one before a renewal.
    #[error("it is about another certificate")]
    OtherCertificate,
    /// The certificate is revoked. Clients that check its status will refuse it.
    #[error("the certificate is revoked")]
    Revoked,
    /// It is signed by neither the CA nor a delegated responder.
    #[error("it is not signed by the CA")]
    Signature,
    /// The responder does not know the certificate.
    #[error("the responder does not know the certificate")]
    Unknown,
    /// The responder returned an error status.
    #[error("the responder returned an error")]
    Unsuccessful,
}

/// The validity period of an OCSP response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OcspValidity {
    /// The `thisUpdate` time.
    pub since: SystemTime,
    /// The `nextUpdate` time, if present.
    pub until: Option<SystemTime>,
}

/// An OCSP request for a server certificate, with the data to validate the response. The caller sends it.
#[derive(Clone, Debug)]
pub struct OcspQuery {
    certificate: X509,
    issuer: X509,
    serial: SerialNumber,
    request: Vec<u8>,
    responder: Option<String>,
}

impl OcspQuery {
    /// Builds the request for the first certificate in a PEM file. The second must be its issuer.
    ///
    /// # Errors
    ///
    /// If the file is unusable or lacks the issuer. The message names the file.
    pub fn new(chain: &Path) -> Result<Self, TlsSettingsError> {
        let refuse = |reason: &'static str| files::unusable(chain, "issuer's certificate", &reason);
        let certificates = files::read_certificates(chain)?;
        let [leaf, issuer, ..] = &certificates[..] else {
            return Err(refuse("it must follow the server's own"));
        };
        let invalid = |error: &dyn ToString| files::unusable(chain, CERTIFICATE, error);
        let parsed = Certificate::from_der(leaf).map_err(|error| invalid(&error))?;
        let certificate = X509::from_der(leaf).map_err(|error| invalid(&error))?;
        let issuer = X509::from_der(issuer).map_err(|error| invalid(&error))?;
        let order = certificate.issuer_name().try_cmp(issuer.subject_name());
        if !order.is_ok_and(Ordering::is_eq) {
            return Err(refuse("the second certificate is not the issuer's"));
        }
        let request = OcspRequest::new().and_then(|mut request| {
            request.add_id(id(&certificate, &issuer)?)?;
            request.to_der()
        });
        let descriptions = certificate.authority_info();
        let mut descriptions = descriptions.iter().flatten();
        let responder = descriptions.find_map(|description| {
            let address = description.location().uri()?;
            (description.method().nid() == Nid::AD_OCSP).then(|| address.to_owned())
        });
        Ok(Self {
            certificate,
            issuer,
            serial: parsed.tbs_certificate().serial_number().clone(),
            request: request.map_err(|error| invalid(&error))?,
            responder,
        })
    }

    /// The address of the responder, if the certificate names one.
    #[must_use]
    pub fn responder(&self) -> Option<&str> {
        self.responder.as_deref()
    }

    /// The body of the request, of the type `application/ocsp-request`.
    #[must_use]
    pub fn request(&self) -> Vec<u8> {
        self.request.clone()
    }

    /// Checks that a response is for this certificate, is signed on behalf of its CA, and is valid at `now`.
    ///
    /// # Errors
    ///
    /// The reason why the response must not be stapled.
    pub fn check(&self, encoded: &[u8], now: SystemTime) -> Result<OcspValidity, OcspError> {
        let response = Response::read(encoded)?;
        let status = response.status_for(&self.serial)?;
        let basic = OcspResponse::from_der(encoded).and_then(|response| response.basic());
        let basic = basic.map_err(|_| OcspError::Malformed)?;
        let id = id(&self.certificate, &self.issuer);
        if !id.is_ok_and(|id| basic.find_status(&id).is_some()) {
            return Err(OcspError::OtherCertificate);
        }
        self.check_signature(&basic, now)
            .map_err(|_| OcspError::Signature)?;
        let since = status.since();
        if since > now + CLOCK_SKEW_MAX {
            return Err(OcspError::Expired);
        }
        let until = status.valid_until(now)?;
        Ok(OcspValidity { since, until })
    }

    /// RFC 6960 section 4.2.2.2: the signer is the issuer or a responder that it has authorized.
    fn check_signature(
        &self,
        basic: &OcspBasicResponse,
        now: SystemTime,
    ) -> Result<(), ErrorStack> {
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut parameters = X509VerifyParam::new()?;
        parameters.set_time(seconds.try_into().unwrap_or_default());
        // The issuer is the trust anchor, even if it is an intermediate CA.
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        let mut store = X509StoreBuilder::new()?;
        store.set_param(&parameters)?;
        store.add_cert(self.issuer.clone())?;
        let mut issuer = Stack::new()?;
        issuer.push(self.issuer.clone())?;
        let flags = OcspFlag::TRUST_OTHER | OcspFlag::NO_EXPLICIT;
        basic.verify(&issuer, &store.build(), flags)
    }
}

/// Identifies a certificate by SHA-1, which every responder knows. Nothing depends on its strength.
fn id(certificate: &X509, issuer: &X509) -> Result<OcspCertId, ErrorStack> {
    OcspCertId::from_cert(MessageDigest::sha1(), certificate, issuer)
}

/// The OCSP response loaded for a certificate.
#[derive(Debug, Default)]
pub(crate) struct Stapled {
    pub(crate) response: Option<Vec<u8>>,
    /// Expiry time of the response.
    pub(crate) until: Option<SystemTime>,
    /// The file and the reason, if a response exists but cannot be stapled.
    pub(crate) rejected: Option<(PathBuf, OcspError)>,
}

impl Stapled {
    /// Loads the response for a serial number. The signature is not checked here, because clients verify it.
    pub(crate) fn read(
        staple: &Staple,
        serial: &SerialNumber,
        now: SystemTime,
    ) -> Result<Self, TlsSettingsError> {
        let (path, bytes) = match staple {
            Staple::None => return Ok(Self::default()),
            Staple::File(path) => (path, files::read(path)?),
            Staple::Fetched(path) => match fs::read(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
                _ => (path, files::read(path)?),
            },
        };
        let found = Response::read(&bytes);
        let until = found.and_then(|response| response.status_for(serial)?.valid_until(now));
        match until {
            Ok(until) => Ok(Self {
                response: Some(bytes),
                until,
                rejected: None,
            }),
            // The next download replaces it.
            Err(_) if matches!(staple, Staple::Fetched(_)) => Ok(Self::default()),
            Err(
                error @ (OcspError::Malformed
                | OcspError::Unsuccessful
                | OcspError::OtherCertificate
                | OcspError::Signature),
            ) => Err(files::unusable(path, "OCSP response", &error)),
            Err(error) => Ok(Self {
                rejected: Some((path.clone(), error)),
                ..Self::default()
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ocsp");

    fn file(name: &str) -> PathBuf {
        Path::new(FOLDER).join(name)
    }

    fn year(year: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_hours((year - 1970) * 8766)
    }

    #[test]
    fn the_request_matches_the_reference_encoding() {
        let query = OcspQuery::new(&file("chain.pem")).unwrap();
        assert_eq!(query.request(), fs::read(file("request.der")).unwrap());
        assert_eq!(query.responder(), Some("http://127.0.0.1:8888/status"));
    }

    #[test]
    fn only_valid_responses_authorized_by_the_ca_are_accepted() {
        let query = OcspQuery::new(&file("chain.pem")).unwrap();
        let check = |name, now| {
            let encoded = fs::read(file(name)).unwrap();
            query.check(&encoded, now).map(|found| found.until)
        };
        let now = year(2026);
        let end = check("good.der", now).unwrap().unwrap();
        assert!(end > year(2119) && end < year(2121));
        assert_eq!(check("delegated.der", now), Ok(Some(end)));
        assert_eq!(check("endless.der", now), Ok(None));
        for (name, error) in [
            ("expired.der", OcspError::Expired),
            ("revoked.der", OcspError::Revoked),
            ("unknown.der", OcspError::Unknown),
            ("other.der", OcspError::OtherCertificate),
            ("forged.der", OcspError::Signature),
            ("usurped.der", OcspError::Signature),
            ("later.der", OcspError::Unsuccessful),
            ("server.key", OcspError::Malformed),
        ] {
            assert_eq!(check(name, now), Err(error), "{name}");
        }
        assert_eq!(check("good.der", year(2019)), Err(OcspError::Expired));
        assert_eq!(check("good.der", year(2122)), Err(OcspError::Expired));
        // The delegated responder's certificate has expired by then.
        assert_eq!(
            check("delegated.der", year(2122)),
            Err(OcspError::Signature)
        );
    }

    #[test]
    fn a_corrupted_or_truncated_response_is_rejected() {
        let query = OcspQuery::new(&file("chain.pem")).unwrap();
        let encoded = fs::read(file("good.der")).unwrap();
        let good = query.check(&encoded, year(2026));
        for index in 0..encoded.len() {
            let mut corrupted = encoded.clone();
            corrupted[index] ^= 4;
            let found = query.check(&corrupted, year(2026));
            // A change is tolerated only in bytes without effect, such as the algorithm name beside the signature.
            assert!(found.is_err() || found == good, "byte {index}");
            assert!(query.check(&encoded[..index], year(2026)).is_err());
        }
    }

    #[test]
    fn the_chain_must_include_the_issuer() {
        let folder = tempfile::tempdir().unwrap();
        let text = fs::read_to_string(file("chain.pem")).unwrap();
        let end = text.find("-----END CERTIFICATE-----\n").unwrap() + 26;
        let (leaf, issuer) = text.split_at(end);
        let path = folder.path().join("a.pem");
        for (chain, wanted) in [
            (leaf.to_owned(), "it must follow the server's own"),
            (
                [leaf, leaf].concat(),
                "the second certificate is not the issuer's",
            ),
        ] {
            fs::write(&path, chain).unwrap();
            let error = OcspQuery::new(&path).unwrap_err().to_string();
            assert!(error.ends_with(wanted), "{error}");
        }
        fs::write(&path, [leaf, issuer].concat()).unwrap();
        assert!(OcspQuery::new(&path).is_ok());
    }
}
