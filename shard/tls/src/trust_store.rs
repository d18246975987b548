//! The certificates of a listener's CA bundles, by what each may vouch for.

use std::collections::BTreeSet;

use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, TrustAnchor};
use webpki::anchor_from_trusted_cert;

use crate::limits::CA_NAMES_BYTES_MAX;
use crate::x509::Fields;

/// Trusted CAs and self-signed device certificates.
///
/// webpki ignores the basic constraints of a trust anchor, so a certificate with `CA:FALSE` does not become one.
/// One without basic constraints does, because home-made CAs often lack them.
#[derive(Debug, Default)]
pub(crate) struct TrustStore {
    anchors: Vec<TrustAnchor<'static>>,
    /// Includes root CAs, because `openssl req -x509` marks a device's certificate as one.
    self_signed: BTreeSet<Vec<u8>>,
    /// The subjects of the certificates with `CA:FALSE`.
    non_issuers: BTreeSet<Vec<u8>>,
    names: Vec<DistinguishedName>,
    names_bytes: usize,
    /// Whether an accepted issuer is left out of `names`, because it may be a device.
    has_unnamed: bool,
}

impl TrustStore {
    /// Adds a certificate. Returns whether it may issue others.
    pub(crate) fn add(&mut self, certificate: &CertificateDer<'_>) -> Result<bool, webpki::Error> {
        let anchor = anchor_from_trusted_cert(certificate)?;
        let fields = Fields::of(certificate).ok();
        let is_self_signed = fields.as_ref().is_some_and(Fields::is_self_issued);
        let is_ca = fields.as_ref().is_some_and(Fields::is_marked_as_ca);
        let may_issue = fields.as_ref().and_then(Fields::ca_flag) != Some(false);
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
        }
        if may_issue {
            self.anchors.push(anchor.to_owned());
        } else {
            self.non_issuers.insert(anchor.subject.to_vec());
        }
        self.has_unnamed |= !is_ca && (is_self_signed || may_issue);
        Ok(may_issue)
    }

    pub(crate) fn anchors(&self) -> &[TrustAnchor<'static>] {
        &self.anchors
    }

    /// Whether exactly this certificate is listed, and self-signed.
    pub(crate) fn has_self_signed(&self, certificate: &[u8]) -> bool {
        self.self_signed.contains(certificate)
    }

    /// Whether the certificate names a listed one with `CA:FALSE` as its issuer. Its signature is not checked.
    pub(crate) fn has_non_issuer_of(&self, certificate: &[u8]) -> bool {
        Fields::of(certificate)
            .is_ok_and(|it| !it.is_self_issued() && self.non_issuers.contains(it.issuer.value()))
    }

    /// The names of all marked CAs, or of none if they exceed [`CA_NAMES_BYTES_MAX`].
    pub(crate) fn ca_names(&self) -> &[DistinguishedName] {
        &self.names
    }

    /// The issuers that a certificate request names. There are none if one must stay unnamed, because
    /// some clients withhold a certificate whose issuer is missing from a non-empty list.
    pub(crate) fn hints(&self) -> &[DistinguishedName] {
        if self.has_unnamed {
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
    fn all_but_ca_false_are_anchors_and_only_marked_cas_are_hints() {
        let ca = || IsCa::Ca(BasicConstraints::Constrained(0));
        for (constraints, usages, counts) in [
            (ca(), vec![], [1, 1]),
            (ca(), vec![KeyCertSign], [1, 1]),
            (ca(), vec![DigitalSignature], [1, 1]),
            (IsCa::ExplicitNoCa, vec![], [0, 0]),
            (IsCa::ExplicitNoCa, vec![KeyCertSign], [0, 0]),
            (IsCa::NoCa, vec![], [1, 0]),
            (IsCa::NoCa, vec![DigitalSignature], [1, 0]),
            (IsCa::NoCa, vec![KeyCertSign], [1, 1]),
        ] {
            let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
            (params.is_ca, params.key_usages) = (constraints, usages);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let mut store = TrustStore::default();
            store.add(certificate.der()).unwrap();
            assert_eq!(
                [store.anchors().len(), store.hints().len()],
                counts,
                "{params:?}"
            );
            assert!(store.has_self_signed(certificate.der()));
        }
    }
}
