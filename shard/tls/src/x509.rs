//! The fields of an X.509 certificate of any version, as they were encoded (RFC 5280 section 4.1).
//!
//! webpki reads version 3 only, and `x509-cert` rejects serial numbers and names that webpki
//! accepts. This view interprets nothing, so it reads every certificate that either verifier passes.

use der::asn1::{Any, AnyRef, BitString, BitStringRef, ObjectIdentifier};
use der::oid::AssociatedOid;
use der::{Decode, DecodeOwned, Encode, Sequence, Tag, Tagged};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage};

/// The position of `keyCertSign` in the key usage (RFC 5280 section 4.2.1.3).
const KEY_CERT_SIGN: usize = 5;

/// The envelope of a certificate or a CRL.
#[derive(Sequence)]
pub(crate) struct Signed<'a> {
    pub(crate) content: AnyRef<'a>,
    pub(crate) algorithm: AnyRef<'a>,
    pub(crate) signature: BitStringRef<'a>,
}

/// `TBSCertificate`.
#[derive(Sequence)]
pub(crate) struct Fields<'a> {
    #[asn1(context_specific = "0", optional = "true", tag_mode = "EXPLICIT")]
    version: Option<u8>,
    pub(crate) serial: AnyRef<'a>,
    algorithm: AnyRef<'a>,
    pub(crate) issuer: AnyRef<'a>,
    validity: AnyRef<'a>,
    pub(crate) subject: AnyRef<'a>,
    key: AnyRef<'a>,
    #[asn1(context_specific = "1", optional = "true", tag_mode = "IMPLICIT")]
    issuer_id: Option<BitString>,
    #[asn1(context_specific = "2", optional = "true", tag_mode = "IMPLICIT")]
    subject_id: Option<BitString>,
    #[asn1(context_specific = "3", optional = "true", tag_mode = "EXPLICIT")]
    extensions: Option<AnyRef<'a>>,
}

impl<'a> Fields<'a> {
    pub(crate) fn of(certificate: &'a [u8]) -> der::Result<Self> {
        Signed::from_der(certificate)?.content.decode_as()
    }

    pub(crate) fn public_key(&self) -> der::Result<SubjectPublicKeyInfoDer<'static>> {
        self.key.to_der().map(Into::into)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// The `CA` flag, if the certificate has readable basic constraints.
    pub(crate) fn ca_flag(&self) -> Option<bool> {
        // The type in `x509-cert` rejects a path length above 255, which Java's `keytool` writes.
        let constraints = self.extension::<Vec<Any>>(BasicConstraints::OID).ok()??;
        let is_true = |flag: &Any| flag.tag() == Tag::Boolean && flag.value() != [0];
        Some(constraints.first().is_some_and(is_true))
    }

    /// Whether it is recognizable as a CA: by its flag, or else by its key usage or as a version 1 root.
    pub(crate) fn is_marked_as_ca(&self) -> bool {
        let usage = self.extension::<BitString>(KeyUsage::OID).ok().flatten();
        let may_sign = usage.map(|usage| usage.bits().nth(KEY_CERT_SIGN) == Some(true));
        let is_version1_root = matches!(self.version, None | Some(0)) && self.is_self_issued();
        self.ca_flag().or(may_sign).unwrap_or(is_version1_root)
    }

    /// The extension with this identifier, if the certificate has it.
    pub(crate) fn extension<T>(&self, id: ObjectIdentifier) -> der::Result<Option<T>>
    where
        T: DecodeOwned<Error = der::Error>,
    {
        // Each has an identifier, an optional flag and a value. The others need not be readable.
        let all = self.extensions.map(AnyRef::decode_as::<Vec<Vec<Any>>>);
        let all = all.transpose()?.unwrap_or_default();
        let value = all.iter().find_map(|parts| match parts.as_slice() {
            [own, .., value] if own.value() == id.as_bytes() => Some(value.value()),
            _ => None,
        });
        value.map(T::from_der).transpose()
    }
}

/// The value of the extension with this identifier, if it is among `all`.
pub(crate) fn extension<T>(all: &[Extension], id: ObjectIdentifier) -> der::Result<Option<T>>
where
    T: DecodeOwned<Error = der::Error>,
{
    let found = all.iter().find(|extension| extension.extn_id == id);
    let value = found.map(|extension| T::from_der(extension.extn_value.as_bytes()));
    value.transpose()
}
