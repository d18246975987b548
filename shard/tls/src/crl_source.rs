//! CRL distribution points (RFC 5280 section 4.2.1.13) and the cache of downloaded CRLs. The caller does the downloads.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use der::oid::AssociatedOid;
use openssl::asn1::Asn1Time;
use openssl::base64::encode_block;
use openssl::pkey::PKey;
use openssl::x509::X509Crl;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use x509_cert::ext::pkix::CrlDistributionPoints;
use x509_cert::ext::pkix::name::GeneralName;

use crate::crl::{Crl, locations};
use crate::limits::MISSING_CRLS_MAX;
use crate::provider::digest::{Context, SHA256};
use crate::x509::Fields;

/// File extension of cached CRLs.
const EXTENSION: &str = "crl";

/// Bytes that one line of PEM encodes.
const PEM_LINE_BYTES: usize = 48;

/// Why a downloaded CRL is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CrlDownloadError {
    /// It is malformed or of an unsupported kind.
    #[error("it is not a usable revocation list: {0}")]
    Unusable(String),
    /// It has expired.
    #[error("it has expired")]
    Expired,
    /// The cached CRL is newer.
    #[error("it is older than the cached one")]
    Older,
    /// It is not signed by the CA.
    #[error("it is not signed by the CA")]
    Signature,
}

/// The URLs of a CRL, and the public key of the CA that must have signed it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CrlSource {
    /// Alternative URLs, separated by spaces.
    addresses: Box<str>,
    /// As PEM.
    key: Box<str>,
}

impl CrlSource {
    /// Reads the `http` distribution points of a certificate; other schemes are ignored. `key` is the issuer's
    /// `SubjectPublicKeyInfo`.
    pub(crate) fn of(certificate: &Fields<'_>, key: &[u8]) -> Option<Self> {
        let points = certificate.extension(CrlDistributionPoints::OID).ok()??;
        let addresses = locations(&points).filter_map(|name| {
            if let GeneralName::UniformResourceIdentifier(address) = name {
                Some(address.as_str())
            } else {
                None
            }
        });
        let addresses = addresses.filter(|address| {
            address.starts_with("http://") && address.bytes().all(|byte| byte.is_ascii_graphic())
        });
        let addresses = addresses.collect::<Vec<_>>().join(" ");
        // OpenSSL would write the same, but takes long to parse a key, and this runs in handshakes.
        let lines: Vec<_> = key.chunks(PEM_LINE_BYTES).map(encode_block).collect();
        let lines = lines.join("\n");
        let key = format!("-----BEGIN PUBLIC KEY-----\n{lines}\n-----END PUBLIC KEY-----\n");
        (!addresses.is_empty()).then(|| Self {
            addresses: addresses.into(),
            key: key.into(),
        })
    }

    /// The URLs, which all serve the same CRL.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.split(' ')
    }

    /// The path of this CRL in the cache `folder`.
    ///
    /// # Panics
    ///
    /// Never: a SHA-256 digest is longer than the prefix used.
    #[must_use]
    pub fn file(&self, folder: &Path) -> PathBuf {
        let mut hash = Context::new(&SHA256);
        hash.update(self.addresses.as_bytes());
        hash.update(self.key.as_bytes());
        let hash = hash.finish();
        let name = hash.as_ref().first_chunk();
        let name = u128::from_be_bytes(*name.expect("SHA-256 has 32 bytes"));
        folder.join(format!("{name:032x}.{EXTENSION}"))
    }

    /// The sources of all CRLs cached in `folder`.
    #[must_use]
    pub fn cached(folder: &Path) -> BTreeSet<Self> {
        let texts = files(folder).into_iter().map(fs::read_to_string);
        texts.filter_map(|text| Self::parse(&text.ok()?)).collect()
    }

    /// Parses the header of a cache file: the URLs, then the key.
    fn parse(text: &str) -> Option<Self> {
        let (addresses, rest) = text.split_once('\n')?;
        let (key, _) = rest.split_once("-----BEGIN X509 CRL")?;
        Some(Self {
            addresses: addresses.into(),
            key: key.into(),
        })
    }

    /// Whether the CA signed `list` in a way that OpenSSL does not verify: SM2 with the standard signer ID.
    fn has_signed(&self, list: &X509Crl) -> bool {
        let key = SubjectPublicKeyInfoDer::from_pem_slice(self.key.as_bytes());
        let list = list.to_der().ok().and_then(|der| Crl::from_der(&der).ok());
        list.zip(key.ok())
            .is_some_and(|(list, key)| list.is_signed_by(&key))
    }

    /// Validates a downloaded CRL and returns the content of its cache file.
    ///
    /// # Errors
    ///
    /// If the CRL is unusable, not signed by the CA, expired at `now`, or older than the `previous` cache file.
    pub fn check(
        &self,
        download: &[u8],
        previous: Option<&[u8]>,
        now: SystemTime,
    ) -> Result<Vec<u8>, CrlDownloadError> {
        let unusable = |error: &dyn ToString| CrlDownloadError::Unusable(error.to_string());
        let list = X509Crl::from_der(download).or_else(|_| X509Crl::from_pem(download));
        let list = list.map_err(|_| unusable(&"there is none in DER or PEM"))?;
        let key = PKey::public_key_from_pem(self.key.as_bytes());
        if !key.is_ok_and(|key| list.verify(&key).unwrap_or_default()) && !self.has_signed(&list) {
            return Err(CrlDownloadError::Signature);
        }
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = Asn1Time::from_unix(i64::try_from(seconds).unwrap_or(i64::MAX));
        let now = now.map_err(|error| unusable(&error))?;
        if list.next_update().is_some_and(|end| end < now) {
            return Err(CrlDownloadError::Expired);
        }
        let previous = previous.and_then(|previous| X509Crl::from_pem(previous).ok());
        if previous.is_some_and(|previous| previous.last_update() > list.last_update()) {
            return Err(CrlDownloadError::Older);
        }
        let der = list.to_der().map_err(|error| unusable(&error))?;
        Crl::from_der(&der).map_err(|error| unusable(&error))?;
        let list = list.to_pem().map_err(|error| unusable(&error))?;
        let head = format!("{}\n{}", self.addresses, self.key);
        Ok([head.as_bytes(), &list].concat())
    }
}

/// The cached CRL files, sorted by path.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.map(|entry| entry.path());
    let mut files: Vec<_> = files
        .filter(|path| path.extension().is_some_and(|found| found == EXTENSION))
        .collect();
    files.sort();
    files
}

/// The CRLs that a listener needs to download. Any thread may add to the set.
#[derive(Debug, Default)]
pub(crate) struct MissingCrls(ArcSwap<BTreeSet<CrlSource>>);

impl MissingCrls {
    /// Asks for a CRL that a verified certificate names.
    pub(crate) fn request(&self, source: &CrlSource) {
        let known = self.0.load();
        if known.len() >= MISSING_CRLS_MAX || known.contains(source) {
            return;
        }
        self.0.rcu(|known| {
            let mut known = BTreeSet::clone(known);
            known.insert(source.clone());
            known
        });
    }

    pub(crate) fn sources(&self) -> BTreeSet<CrlSource> {
        BTreeSet::clone(&self.0.load())
    }
}
