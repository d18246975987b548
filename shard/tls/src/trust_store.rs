//! The certificates of a listener's CA bundles, by what each may vouch for.

use std::collections::BTreeSet;

use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, TrustAnchor};
use webpki::anchor_from_trusted_cert;

use crate::limits::CA_NAMES_BYTES_MAX;
use crate::x509::Fields;

/// Trusted CAs and self-signed device certificates.
///
/// webpki ignores the basic constraints of a trust anchor, so only CAs become anchors.
#[derive(Debug, Default)]
pub(crate) struct TrustStore {
    anchors: Vec<TrustAnchor<'static>>,
    /// Includes root CAs, because `openssl req -x509` marks a device's certificate as one.
    self_signed: BTreeSet<Vec<u8>>,
    names: Vec<DistinguishedName>,
    names_bytes: usize,
    has_devices: bool,
}

impl TrustStore {
    /// Adds a certificate. Returns whether it is a device's: self-signed, and not a CA.
    pub(crate) fn add(&mut self, certificate: &CertificateDer<'_>) -> Result<bool, webpki::Error> {
        let anchor = anchor_from_trusted_cert(certificate)?;
        let fields = Fields::of(certificate).ok();
        let is_self_signed = fields.as_ref().is_some_and(Fields::is_self_issued);
        let is_ca = fields.is_some_and(|fields| fields.is_ca().unwrap_or(false));
        if is_self_signed {
            self.self_signed.insert(certificate.to_vec());
        }
        if is_ca {
            let name = DistinguishedName::in_sequence(&anchor.subject);
            self.names_bytes += size_of::<u16>() + name.as_ref().len();
            self.names.push(name);
            if self.names_bytes > CA_NAMES_BYTES_MAX {
                self.names.clear();
            }
            self.anchors.push(anchor.to_owned());
        }
        let is_device = is_self_signed && !is_ca;
        self.has_devices |= is_device;
        Ok(is_device)
    }

    pub(crate) fn anchors(&self) -> &[TrustAnchor<'static>] {
        &self.anchors
    }

    /// Whether exactly this certificate is listed, and self-signed.
    pub(crate) fn has_self_signed(&self, certificate: &[u8]) -> bool {
        self.self_signed.contains(certificate)
    }

    /// The names of all CAs, or of none if they exceed [`CA_NAMES_BYTES_MAX`].
    pub(crate) fn ca_names(&self) -> &[DistinguishedName] {
        &self.names
    }

    /// The issuers that a certificate request names. There are none if devices are listed, because
    /// some clients withhold a certificate whose issuer is missing from a non-empty list.
    pub(crate) fn hints(&self) -> &[DistinguishedName] {
        if self.has_devices {
            &[]
        } else {
            self.ca_names()
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    #[test]
    fn only_a_certificate_that_may_issue_others_is_an_anchor_and_a_hint() {
        let ca = || IsCa::Ca(BasicConstraints::Constrained(0));
        for (constraints, usages, count) in [
            (ca(), vec![], 1),
            (ca(), vec![KeyCertSign], 1),
            (ca(), vec![DigitalSignature], 0),
            (IsCa::ExplicitNoCa, vec![], 0),
            (IsCa::ExplicitNoCa, vec![KeyCertSign], 0),
            (IsCa::NoCa, vec![], 0),
            (IsCa::NoCa, vec![KeyCertSign], 1),
        ] {
            let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
            (params.is_ca, params.key_usages) = (constraints, usages);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let mut store = TrustStore::default();
            store.add(certificate.der()).unwrap();
            assert_eq!(
                [store.anchors().len(), store.hints().len()],
                [count; 2],
                "{params:?}"
            );
            assert!(store.has_self_signed(certificate.der()));
        }
    }
}
