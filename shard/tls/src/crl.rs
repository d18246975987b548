//! A certificate revocation list of version 1 or 2 (RFC 5280 section 5).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::SystemTime;

use der::asn1::{AnyRef, ObjectIdentifier, Uint};
use der::oid::AssociatedOid;
use der::{Decode, Encode, Sequence};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::crl::dp::{DistributionPoint, IssuingDistributionPoint};
use x509_cert::ext::pkix::name::{DistributionPointName, GeneralName};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, CrlDistributionPoints};
use x509_cert::time::Time;

use crate::chain_serials::Serial;
use crate::provider::ALGORITHMS;
use crate::signatures::is_signed;
use crate::x509::{Fields, Signed, extension};

const NUMBER: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.20");
const REASON: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.21");
const INVALIDITY_DATE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.24");
const DELTA: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.27");
const SCOPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.28");
const ENTRY_ISSUER: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.29");
const KEY_ID: ObjectIdentifier = AuthorityKeyIdentifier::OID;

/// Why a CRL cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CrlError {
    #[error("it is malformed: {0}")]
    Malformed(#[from] der::Error),
    #[error("delta CRLs are not supported")]
    Delta,
    #[error("indirect CRLs, and CRLs for some reasons or a relative name only, are not supported")]
    Scope,
    #[error("its critical extension {0} is not supported")]
    Critical(ObjectIdentifier),
}

/// A parsed CRL. Its signature is verified when a client's chain supplies the issuer's key.
#[derive(Debug)]
pub(crate) struct Crl {
    issuer: Vec<u8>,
    key_id: Option<AuthorityKeyIdentifier>,
    scope: Option<IssuingDistributionPoint>,
    /// `thisUpdate`, then the length and the digits of the CRL number: greater is newer.
    recency: (SystemTime, usize, Vec<u8>),
    pub(crate) next_update: Option<Time>,
    serials: BTreeSet<Box<[u8]>>,
    content: Vec<u8>,
    algorithm: Vec<u8>,
    signature: Vec<u8>,
    /// The key that verified the signature, so that a large CRL is not hashed for each client.
    signer: OnceLock<SubjectPublicKeyInfoDer<'static>>,
}

/// `TBSCertList`. The type in `x509-cert` demands the version field, which version 1 lacks.
#[derive(Sequence)]
struct Content<'a> {
    version: Option<u8>,
    algorithm: AnyRef<'a>,
    issuer: AnyRef<'a>,
    this_update: Time,
    next_update: Option<Time>,
    entries: Option<Vec<Entry<'a>>>,
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    extensions: Option<Vec<Extension>>,
}

#[derive(Sequence)]
struct Entry<'a> {
    serial: AnyRef<'a>,
    date: AnyRef<'a>,
    extensions: Option<Vec<Extension>>,
}

impl Crl {
    pub(crate) fn from_der(der: &[u8]) -> Result<Self, CrlError> {
        let signed = Signed::from_der(der)?;
        let content: Content<'_> = signed.content.decode_as()?;
        let extensions = content.extensions.unwrap_or_default();
        let entries = content.entries.unwrap_or_default();
        let of_entries = entries.iter().flat_map(|it| it.extensions.iter().flatten());
        for extension in extensions.iter().chain(of_entries) {
            match extension.extn_id {
                DELTA => return Err(CrlError::Delta),
                ENTRY_ISSUER => return Err(CrlError::Scope),
                NUMBER | REASON | INVALIDITY_DATE | SCOPE | KEY_ID => {}
                other if extension.critical => return Err(CrlError::Critical(other)),
                _ => {}
            }
        }
        let scope: Option<IssuingDistributionPoint> = extension(&extensions, SCOPE)?;
        if scope.as_ref().is_some_and(|scope| !is_supported(scope)) {
            return Err(CrlError::Scope);
        }
        let number: Option<Uint> = extension(&extensions, NUMBER)?;
        let number = number.map_or_else(Vec::new, |number| number.as_bytes().to_vec());
        Ok(Self {
            issuer: content.issuer.value().to_vec(),
            key_id: extension(&extensions, KEY_ID).unwrap_or_default(),
            scope,
            recency: (content.this_update.to_system_time(), number.len(), number),
            next_update: content.next_update,
            serials: entries.iter().map(|it| it.serial.value().into()).collect(),
            content: signed.content.to_der()?,
            algorithm: signed.algorithm.value().to_vec(),
            signature: signed.signature.raw_bytes().to_vec(),
            signer: OnceLock::new(),
        })
    }

    /// Whether this is a later CRL of the same issuer and scope. Two CRLs of the same age replace
    /// neither, so both count.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        let keys = self.key_id.as_ref().zip(other.key_id.as_ref());
        let keys = keys.and_then(|(a, b)| a.key_identifier.as_ref().zip(b.key_identifier.as_ref()));
        self.recency > other.recency
            && self.issuer == other.issuer
            && self.scope == other.scope
            && keys.is_none_or(|(own, other)| own == other)
    }

    pub(crate) fn is_expired(&self, now: SystemTime) -> bool {
        self.next_update
            .is_some_and(|end| end.to_system_time() <= now)
    }

    /// Whether `certificate` is within the scope of this CRL (RFC 5280 section 6.3.3 b).
    pub(crate) fn covers(&self, certificate: &Fields<'_>, is_ca: bool) -> bool {
        if self.issuer != certificate.issuer.value() {
            return false;
        }
        let Some(scope) = &self.scope else {
            return true;
        };
        if (scope.only_contains_user_certs && is_ca) || (scope.only_contains_ca_certs && !is_ca) {
            return false;
        }
        let Some(DistributionPointName::FullName(own)) = &scope.distribution_point else {
            return true;
        };
        match certificate.extension(CrlDistributionPoints::OID) {
            Ok(Some(points)) => locations(&points).any(|name| own.contains(name)),
            Ok(None) => true,
            Err(_) => false,
        }
    }

    pub(crate) fn is_signed_by(&self, key: &SubjectPublicKeyInfoDer<'static>) -> bool {
        if self.signer.get() == Some(key) {
            return true;
        }
        let algorithms = ALGORITHMS.all.iter();
        let algorithms = algorithms.filter(|it| it.signature_alg_id().as_ref() == self.algorithm);
        let is_valid = is_signed(key, algorithms, &self.content, &self.signature);
        if is_valid {
            self.signer.get_or_init(|| key.clone());
        }
        is_valid
    }

    /// From `thisUpdate` to `nextUpdate`, if it has one.
    pub(crate) fn validity(&self) -> Option<Range<SystemTime>> {
        Some(self.recency.0..self.next_update?.to_system_time())
    }

    pub(crate) fn revoked(&self) -> impl Iterator<Item = Serial> {
        self.serials.iter().map(|it| Serial::new(&self.issuer, it))
    }

    pub(crate) fn lists(&self, certificate: &Fields<'_>) -> bool {
        self.serials.contains(certificate.serial.value())
    }
}

/// The locations of complete CRLs that the certificate's own issuer signs.
pub(crate) fn locations(points: &CrlDistributionPoints) -> impl Iterator<Item = &GeneralName> {
    let is_complete = |it: &&DistributionPoint| it.reasons.is_none() && it.crl_issuer.is_none();
    let points = points.0.iter().filter(is_complete);
    let names = points.filter_map(|point| match &point.distribution_point {
        Some(DistributionPointName::FullName(names)) => Some(names),
        _ => None,
    });
    names.flatten()
}

fn is_supported(scope: &IssuingDistributionPoint) -> bool {
    let is_relative = matches!(
        scope.distribution_point,
        Some(DistributionPointName::NameRelativeToCRLIssuer(_))
    );
    let is_partial = scope.only_some_reasons.is_some() || scope.only_contains_attribute_certs;
    !(is_relative || is_partial || scope.indirect_crl)
}
