//! The fields of an X.509 certificate of any version, as they were encoded (RFC 5280 section 4.1).
//!
//! webpki reads version 3 only, and `x509-cert` rejects serial numbers and names that webpki
//! accepts. This view interprets nothing, so it reads every certificate that either verifier passes.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use der::{Decode, DecodeOwned, Encode, Sequence};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use x509_cert::ext::Extension;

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

    /// The extension with this identifier, if the certificate has it.
    pub(crate) fn extension<T>(&self, id: ObjectIdentifier) -> der::Result<Option<T>>
    where
        T: DecodeOwned<Error = der::Error>,
    {
        let all = self.extensions.map(AnyRef::decode_as::<Vec<Extension>>);
        extension(&all.transpose()?.unwrap_or_default(), id)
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
