//! Information about a client from its handshake.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use crate::TlsVersion;
use crate::provider::digest::{SHA256, digest};

/// The negotiated parameters and the client's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The protocol version.
    pub version: TlsVersion,
    /// The cipher suite, by its IANA name.
    pub suite: &'static str,
    /// The requested server name (SNI).
    pub server_name: Option<Box<str>>,
    /// The application protocol (ALPN).
    pub protocol: Option<Box<str>>,
    /// Whether the session was resumed with a ticket.
    pub resumed: bool,
    /// The PSK identity.
    pub identity: Option<Box<str>>,
    /// The client certificate. For a resumed session, it was verified in the original handshake.
    pub certificate: Option<ClientCertificate>,
}

/// A verified client certificate. Fields are parsed from the DER on demand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    der: Box<[u8]>,
    /// The other certificates that the client sent.
    pub(crate) issuers: Vec<CertificateDer<'static>>,
}

impl ClientCertificate {
    /// Wraps a DER certificate that the caller has verified, and the rest of the client's chain.
    #[must_use]
    pub fn new(der: &[u8], issuers: &[impl AsRef<[u8]>]) -> Self {
        let issuers = issuers.iter().map(|it| it.as_ref().to_vec().into());
        Self {
            der: der.into(),
            issuers: issuers.collect(),
        }
    }

    /// The certificate as it was sent.
    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The subject's common name (CN), the first if there are several.
    #[must_use]
    pub fn subject_name(&self) -> Option<String> {
        let name = self.parse()?.tbs_certificate().subject().common_name();
        let name = name.ok().flatten()?.value().into_owned();
        (!name.is_empty()).then_some(name)
    }

    /// The subject as RFC 4514 writes it: `CN=sensor 7,O=Example`.
    #[must_use]
    pub fn subject(&self) -> Option<String> {
        Some(self.parse()?.tbs_certificate().subject().to_string())
    }

    /// The subject's alternative names: host names, mail addresses, addresses and URIs, as text.
    #[must_use]
    pub fn alternative_names(&self) -> Vec<String> {
        let Some(certificate) = self.parse() else {
            return Vec::new();
        };
        let found = certificate.tbs_certificate().get_extension();
        let Ok(Some((_, SubjectAltName(names)))) = found else {
            return Vec::new();
        };
        names.iter().filter_map(text).collect()
    }

    /// The SHA-256 fingerprint of the DER encoding.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
        let mut fingerprint = [0; 32];
        fingerprint.copy_from_slice(digest(&SHA256, &self.der).as_ref());
        fingerprint
    }

    fn parse(&self) -> Option<Certificate> {
        Certificate::from_der(&self.der).ok()
    }
}

fn text(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::Rfc822Name(name)
        | GeneralName::DnsName(name)
        | GeneralName::UniformResourceIdentifier(name) => Some(name.to_string()),
        GeneralName::IpAddress(address) => {
            let bytes = address.as_bytes();
            let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        GeneralName::OtherName(_)
        | GeneralName::DirectoryName(_)
        | GeneralName::EdiPartyName(_)
        | GeneralName::RegisteredId(_) => None,
    }
}
