//! Reads the status and the validity period from an OCSP response (RFC 6960 section 4.2.1).
//!
//! OpenSSL verifies responses, but finds a status only with the issuer's certificate, which a
//! listener with `ocsp_file` need not have.

use std::time::SystemTime;

use der::asn1::{Any, BitString, GeneralizedTime, ObjectIdentifier, OctetString};
use der::{Decode, Sequence, Tag, Tagged};
use x509_cert::serial_number::SerialNumber;

use super::OcspError;

/// `id-pkix-ocsp-basic`, the only type of response there is.
const BASIC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.1");

/// `CertID`: identifies a certificate by issuer and serial number.
#[derive(Sequence)]
struct CertificateId {
    hash_algorithm: Any,
    issuer_name_hash: OctetString,
    issuer_key_hash: OctetString,
    serial_number: SerialNumber,
}

/// A parsed, unverified response.
pub(super) struct Response {
    responses: Vec<SingleResponse>,
}

#[derive(Sequence)]
struct OcspResponse {
    status: Any,
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    bytes: Option<ResponseBytes>,
}

#[derive(Sequence)]
struct ResponseBytes {
    kind: ObjectIdentifier,
    response: OctetString,
}

#[derive(Sequence)]
struct BasicResponse {
    data: ResponseData,
    algorithm: Any,
    signature: BitString,
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    certificates: Option<Vec<Any>>,
}

#[derive(Sequence)]
struct ResponseData {
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    version: Option<u8>,
    responder: Any,
    produced_at: GeneralizedTime,
    responses: Vec<SingleResponse>,
    #[asn1(context_specific = "1", optional = "true", tag_mode = "EXPLICIT")]
    extensions: Option<Any>,
}

#[derive(Sequence)]
pub(super) struct SingleResponse {
    id: CertificateId,
    status: Any,
    this_update: GeneralizedTime,
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    next_update: Option<GeneralizedTime>,
    #[asn1(context_specific = "1", optional = "true", tag_mode = "EXPLICIT")]
    extensions: Option<Any>,
}

impl Response {
    /// Parses a response without verifying its signature.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, OcspError> {
        let response = OcspResponse::from_der(bytes).map_err(|_| OcspError::Malformed)?;
        let (
            &[0],
            Some(ResponseBytes {
                kind: BASIC,
                response,
            }),
        ) = (response.status.value(), response.bytes)
        else {
            return Err(OcspError::Unsuccessful);
        };
        let basic = BasicResponse::from_der(response.as_bytes());
        let responses = basic.map_err(|_| OcspError::Malformed)?.data.responses;
        Ok(Self { responses })
    }

    /// Finds the status for a serial number.
    pub(super) fn status_for(&self, number: &SerialNumber) -> Result<&SingleResponse, OcspError> {
        let mut responses = self.responses.iter();
        let found = responses.find(|single| single.id.serial_number == *number);
        found.ok_or(OcspError::OtherCertificate)
    }
}

impl SingleResponse {
    /// Checks that the status is `good` and unexpired at `now`, and returns `nextUpdate` if present.
    pub(super) fn valid_until(&self, now: SystemTime) -> Result<Option<SystemTime>, OcspError> {
        let Tag::ContextSpecific { number, .. } = self.status.tag() else {
            return Err(OcspError::Malformed);
        };
        match number.value() {
            0 => {}
            1 => return Err(OcspError::Revoked),
            _ => return Err(OcspError::Unknown),
        }
        let until = self.next_update.map(|until| until.to_system_time());
        if until.is_some_and(|until| until < now) {
            return Err(OcspError::Expired);
        }
        Ok(until)
    }

    /// The `thisUpdate` time.
    pub(super) fn since(&self) -> SystemTime {
        self.this_update.to_system_time()
    }
}
