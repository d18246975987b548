//! Checks a verified chain against the CRLs of a listener.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use der::oid::AssociatedOid;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::{Cert, Error, VerifiedPath, spki_for_anchor};
use x509_cert::ext::pkix::KeyUsage;

use crate::CrlSource;
use crate::chain_serials::Serial;
use crate::crl::Crl;
use crate::crl_source::MissingCrls;
use crate::x509::Fields;

/// A chain whose signatures and validity periods have been verified.
pub(crate) struct Chain<'a> {
    /// The client's certificate, then the intermediate CAs.
    pub(crate) certificates: Vec<CertificateDer<'a>>,
    /// The public key of the trust anchor.
    pub(crate) anchor_key: SubjectPublicKeyInfoDer<'static>,
}

impl<'a> Chain<'a> {
    pub(crate) fn of(path: &'a VerifiedPath<'a>) -> Self {
        let mut certificates = vec![path.end_entity().der()];
        certificates.extend(path.intermediate_certificates().map(Cert::der));
        Self {
            certificates,
            anchor_key: spki_for_anchor(path.anchor()),
        }
    }
}

/// The CRLs of a listener. Without any, and without downloads, revocation is not checked.
#[derive(Debug, Default)]
pub(crate) struct Revocation {
    pub(crate) configured: Vec<Crl>,
    pub(crate) fetched: Vec<Crl>,
    /// The CRLs to download, if downloads are enabled.
    pub(crate) missing: Option<MissingCrls>,
    /// The entries of the current CRLs, for checking established connections.
    pub(crate) revoked: BTreeSet<Serial>,
}

impl Revocation {
    /// Whether a newer CRL has taken the place of `list`.
    pub(crate) fn is_replaced(&self, list: &Crl) -> bool {
        self.lists().any(|other| other.replaces(list))
    }

    /// The CRLs that have not been replaced.
    pub(crate) fn current(&self) -> impl Iterator<Item = &Crl> {
        self.lists().filter(|list| !self.is_replaced(list))
    }

    /// When the first CRL expires that has not been replaced.
    pub(crate) fn valid_until(&self) -> Option<SystemTime> {
        let ends = self.current().filter_map(|list| list.next_update);
        ends.map(|end| end.to_system_time()).min()
    }

    /// Fails closed: each certificate of the chain must be covered by a CRL that has not expired.
    pub(crate) fn check(&self, chain: &Chain<'_>, now: UnixTime) -> Result<(), Error> {
        if self.missing.is_none() && self.configured.is_empty() {
            return Ok(());
        }
        let certificates = chain.certificates.iter().map(|der| Fields::of(der));
        let certificates: der::Result<Vec<_>> = certificates.collect();
        let certificates = certificates.map_err(|_| Error::BadDer)?;
        let mut outcome = Ok(());
        // No early return, so that the CRLs of the whole chain are downloaded in one round.
        for (index, certificate) in certificates.iter().enumerate() {
            let key = match certificates.get(index + 1) {
                Some(issuer) => signing_key(issuer)?,
                None => chain.anchor_key.clone(),
            };
            outcome = outcome.and(self.check_one(certificate, index > 0, &key, now));
        }
        outcome
    }

    fn check_one(
        &self,
        certificate: &Fields<'_>,
        is_ca: bool,
        issuer_key: &SubjectPublicKeyInfoDer<'static>,
        time: UnixTime,
    ) -> Result<(), Error> {
        let now = UNIX_EPOCH + Duration::from_secs(time.as_secs());
        let applies =
            |list: &&Crl| list.covers(certificate, is_ca) && list.is_signed_by(issuer_key);
        let mut lists: Vec<_> = self.fetched.iter().filter(applies).collect();
        // A CRL from a file does not stop the download: the CA may have published a newer one.
        if let Some(missing) = &self.missing
            && lists.iter().all(|list| list.is_expired(now))
            && let Some(source) = CrlSource::of(certificate, issuer_key)
        {
            missing.request(&source);
        }
        lists.extend(self.configured.iter().filter(applies));
        let is_newest = |list: &&&Crl| !lists.iter().any(|other| other.replaces(list));
        let mut newest = lists.iter().filter(is_newest);
        if newest.clone().any(|list| list.lists(certificate)) {
            Err(Error::CertRevoked)
        } else if newest.clone().any(|list| !list.is_expired(now)) {
            Ok(())
        } else if let Some(end) = newest.find_map(|list| list.next_update) {
            let next_update = UnixTime::since_unix_epoch(end.to_unix_duration());
            Err(Error::CrlExpired { time, next_update })
        } else if self.lists().any(|list| list.covers(certificate, is_ca)) {
            Err(Error::InvalidCrlSignatureForPublicKey)
        } else {
            Err(Error::UnknownRevocationStatus)
        }
    }

    fn lists(&self) -> impl Iterator<Item = &Crl> {
        self.fetched.iter().chain(&self.configured)
    }
}

/// The key of an intermediate CA, if its key usage allows signing CRLs.
fn signing_key(issuer: &Fields<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let usage = issuer.extension::<KeyUsage>(KeyUsage::OID);
    match usage.map_err(|_| Error::BadDer)? {
        Some(usage) if !usage.crl_sign() => Err(Error::IssuerNotCrlSigner),
        _ => issuer.public_key().map_err(|_| Error::BadDer),
    }
}
