//! What the authority behind a certificate says about it (OCSP, RFC 6960), for clients that want to know: the server
//! gives it to them with the certificate.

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

/// How much a responder's clock may be ahead.
const AHEAD_MAX: Duration = Duration::from_mins(5);

/// Why an OCSP response is of no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OcspError {
    /// Its time is over.
    #[error("it has expired")]
    Expired,
    /// It is no response at all, or a broken one.
    #[error("it is malformed")]
    Malformed,
    /// It is about another certificate, perhaps the former one.
    #[error("it is about another certificate")]
    OtherCertificate,
    /// The certificate is revoked. Clients that ask will refuse it.
    #[error("the certificate is revoked")]
    Revoked,
    /// Nobody signed it who may speak for the authority.
    #[error("it is not signed by the CA")]
    Signature,
    /// The responder does not know the certificate.
    #[error("the responder does not know the certificate")]
    Unknown,
    /// The responder has no answer now.
    #[error("the responder returned an error")]
    Unsuccessful,
}

/// From when to when a response holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OcspValidity {
    /// Its beginning.
    pub since: SystemTime,
    /// Its end, if the responder says one.
    pub until: Option<SystemTime>,
}

/// A question about a certificate of the server: to be sent to a responder by somebody who does such things.
#[derive(Clone, Debug)]
pub struct OcspQuestion {
    certificate: X509,
    issuer: X509,
    serial: SerialNumber,
    request: Vec<u8>,
    responder: Option<String>,
}

impl OcspQuestion {
    /// Asks about the first certificate in a PEM file, in which that of its issuer must follow.
    ///
    /// # Errors
    ///
    /// One sentence that names the file.
    pub fn new(chain: &Path) -> Result<Self, TlsSettingsError> {
        let refuse = |reason: &'static str| files::unusable(chain, "issuer's certificate", &reason);
        let certificates = files::read_certificates(chain)?;
        let [own, issuer, ..] = &certificates[..] else {
            return Err(refuse("it must follow the server's own"));
        };
        let broken = |error: &dyn ToString| files::unusable(chain, CERTIFICATE, error);
        let parsed = Certificate::from_der(own).map_err(|error| broken(&error))?;
        let certificate = X509::from_der(own).map_err(|error| broken(&error))?;
        let issuer = X509::from_der(issuer).map_err(|error| broken(&error))?;
        let order = certificate.issuer_name().try_cmp(issuer.subject_name());
        if !order.is_ok_and(Ordering::is_eq) {
            return Err(refuse("the second certificate is not the issuer's"));
        }
        let request = OcspRequest::new().and_then(|mut request| {
            request.add_id(id(&certificate, &issuer)?)?;
            request.to_der()
        });
        let places = certificate.authority_info();
        let mut places = places.iter().flatten();
        let responder = places.find_map(|place| {
            let address = place.location().uri()?;
            (place.method().nid() == Nid::AD_OCSP).then(|| address.to_owned())
        });
        Ok(Self {
            certificate,
            issuer,
            serial: parsed.tbs_certificate().serial_number().clone(),
            request: request.map_err(|error| broken(&error))?,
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

    /// Checks an answer: that it is about this certificate, that the authority stands behind it, and that it holds at
    /// `now`.
    ///
    /// # Errors
    ///
    /// Why no client should get it.
    pub fn check(&self, answer: &[u8], now: SystemTime) -> Result<OcspValidity, OcspError> {
        let response = Response::read(answer)?;
        let about = response.about(&self.serial)?;
        let basic = OcspResponse::from_der(answer).and_then(|response| response.basic());
        let basic = basic.map_err(|_| OcspError::Malformed)?;
        let id = id(&self.certificate, &self.issuer);
        if !id.is_ok_and(|id| basic.find_status(&id).is_some()) {
            return Err(OcspError::OtherCertificate);
        }
        self.check_signature(&basic, now)
            .map_err(|_| OcspError::Signature)?;
        let since = about.since();
        if since > now + AHEAD_MAX {
            return Err(OcspError::Expired);
        }
        let until = about.good_until(now)?;
        Ok(OcspValidity { since, until })
    }

    /// RFC 6960 section 4.2.2.2: the issuer signs, or somebody whom it has given the right to.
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

/// The response that clients get with a certificate.
#[derive(Debug, Default)]
pub(crate) struct Stapled {
    pub(crate) response: Option<Vec<u8>>,
    /// When it ends.
    pub(crate) until: Option<SystemTime>,
    /// A response that is there and can't be given to anybody, and why.
    pub(crate) unfit: Option<(PathBuf, OcspError)>,
}

impl Stapled {
    /// Reads the response for the certificate with this number. Who signed it is left to the clients, who look anyway.
    pub(crate) fn read(
        staple: &Staple,
        number: &SerialNumber,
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
        let until = found.and_then(|response| response.about(number)?.good_until(now));
        match until {
            Ok(until) => Ok(Self {
                response: Some(bytes),
                until,
                unfit: None,
            }),
            // Another one will come.
            Err(_) if matches!(staple, Staple::Fetched(_)) => Ok(Self::default()),
            Err(
                error @ (OcspError::Malformed
                | OcspError::Unsuccessful
                | OcspError::OtherCertificate
                | OcspError::Signature),
            ) => Err(files::unusable(path, "OCSP response", &error)),
            Err(error) => Ok(Self {
                unfit: Some((path.clone(), error)),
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
    fn the_question_is_the_one_that_others_ask() {
        let question = OcspQuestion::new(&file("chain.pem")).unwrap();
        assert_eq!(question.request(), fs::read(file("request.der")).unwrap());
        assert_eq!(question.responder(), Some("http://127.0.0.1:8888/status"));
    }

    #[test]
    fn only_answers_that_the_authority_stands_behind_are_good() {
        let question = OcspQuestion::new(&file("chain.pem")).unwrap();
        let check = |name, now| {
            let answer = fs::read(file(name)).unwrap();
            question.check(&answer, now).map(|found| found.until)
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
        // The right to sign has ended by then.
        assert_eq!(
            check("delegated.der", year(2122)),
            Err(OcspError::Signature)
        );
    }

    #[test]
    fn no_bit_of_an_answer_can_be_turned() {
        let question = OcspQuestion::new(&file("chain.pem")).unwrap();
        let answer = fs::read(file("good.der")).unwrap();
        let good = question.check(&answer, year(2026));
        for place in 0..answer.len() {
            let mut turned = answer.clone();
            turned[place] ^= 4;
            let found = question.check(&turned, year(2026));
            // Whatever says nothing, such as the name of the algorithm beside the signature, may differ.
            assert!(found.is_err() || found == good, "byte {place}");
            assert!(question.check(&answer[..place], year(2026)).is_err());
        }
    }

    #[test]
    fn the_issuer_must_be_there() {
        let folder = tempfile::tempdir().unwrap();
        let text = fs::read_to_string(file("chain.pem")).unwrap();
        let end = text.find("-----END CERTIFICATE-----\n").unwrap() + 26;
        let (own, issuer) = text.split_at(end);
        let path = folder.path().join("a.pem");
        for (chain, wanted) in [
            (own.to_owned(), "it must follow the server's own"),
            (
                [own, own].concat(),
                "the second certificate is not the issuer's",
            ),
        ] {
            fs::write(&path, chain).unwrap();
            let error = OcspQuestion::new(&path).unwrap_err().to_string();
            assert!(error.ends_with(wanted), "{error}");
        }
        fs::write(&path, [own, issuer].concat()).unwrap();
        assert!(OcspQuestion::new(&path).is_ok());
    }
}
