//! Builds the client certificate verifier from CA bundles and CRLs.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use webpki::KeyUsage;

use crate::client_verifier::ClientVerifier;
use crate::crl::Crl;
use crate::crl_source::MissingCrls;
use crate::files::CERTIFICATE;
use crate::provider::digest::{Context, SHA256};
use crate::revocation::Revocation;
use crate::trust_store::TrustStore;
use crate::version1::Version1Verifier;
use crate::{
    ClientAuthorities, ClientCertificates, TlsSettings, TlsSettingsError, crl_source, files,
};

/// The client certificate policy of a listener.
pub(crate) struct ClientPolicy {
    /// `None` if client certificates are not requested.
    pub(crate) verifier: Option<Arc<ClientVerifier>>,
    /// A hash of all inputs of the verifier, to which session tickets are bound.
    pub(crate) hash: [u8; 32],
    /// The earliest expiry of a CRL, after which earlier verifications are void.
    pub(crate) valid_until: Option<SystemTime>,
}

impl ClientPolicy {
    /// Reads the CA bundles, the CRL files and the downloaded CRLs.
    pub(crate) fn new(settings: &TlsSettings, now: SystemTime) -> Result<Self, TlsSettingsError> {
        let is_for_peers = matches!(settings.client_certificates, ClientCertificates::Peers(_));
        let Some((required, authorities)) = client_auth(&settings.client_certificates) else {
            return Ok(Self {
                verifier: None,
                hash: [0; 32],
                valid_until: None,
            });
        };
        let mut hash = Context::new(&SHA256);
        let is_fetched = u8::from(settings.crl_cache.is_some());
        hash.update(&[u8::from(required), authorities.chain_depth_max, is_fetched]);
        let (mut certificates, mut trusted) = (Vec::new(), TrustStore::default());
        for path in &authorities.roots {
            let bytes = read(&mut hash, 1, path)?;
            // Removing the last certificate from a bundle must revoke it like any other.
            if wire_text::is_empty_bundle(&wire_text::decode_lossy(&bytes)) {
                continue;
            }
            for root in files::sections::<CertificateDer<'static>>(path, &bytes, CERTIFICATE)? {
                let may_issue = trusted
                    .add(&root)
                    .map_err(|error| files::unusable(path, CERTIFICATE, &error))?;
                if may_issue {
                    certificates.push(root);
                } else {
                    // No ticket is shared with a release that trusts this certificate as a CA.
                    hash.update(&[0]);
                }
            }
        }
        let revocation = revocation(settings, authorities, &mut hash, now)?;
        let valid_until = revocation.valid_until();
        if authorities.roots.is_empty() {
            return Err(TlsSettingsError::NoAuthority);
        }
        let version1 = (!is_for_peers).then(|| Version1Verifier::new(&certificates));
        let verifier = ClientVerifier {
            listener: (!is_for_peers).then(|| settings.listener.clone()),
            required,
            usage: if is_for_peers {
                KeyUsage::server_auth()
            } else {
                KeyUsage::client_auth()
            },
            trusted,
            version1,
            revocation,
            chain_depth_max: usize::from(authorities.chain_depth_max),
        };
        let hash = hash.finish();
        Ok(Self {
            verifier: Some(Arc::new(verifier)),
            hash: hash.as_ref().try_into().expect("SHA-256 has 32 bytes"),
            valid_until,
        })
    }
}

/// Reads the CRLs. An expired CRL file is an error, unless a newer CRL replaces it or the settings
/// allow it: then it admits no client.
fn revocation(
    settings: &TlsSettings,
    authorities: &ClientAuthorities,
    hash: &mut Context,
    now: SystemTime,
) -> Result<Revocation, TlsSettingsError> {
    let folder = settings.crl_cache.as_deref();
    let mut revocation = Revocation {
        missing: folder.map(|_| MissingCrls::default()),
        ..Revocation::default()
    };
    // A download that is damaged or has expired is ignored, and fetched again.
    for path in folder.into_iter().flat_map(crl_source::files) {
        let lists = read(hash, 3, &path).and_then(|bytes| files::revocation_lists(&path, &bytes));
        for list in lists.into_iter().flatten() {
            if list.is_expired(now) {
                // Invalidates the tickets that were issued under this list.
                hash.update(&[4]);
            } else {
                revocation.fetched.push(list);
            }
        }
    }
    let mut paths = Vec::new();
    for path in &authorities.revocation_lists {
        for list in files::revocation_lists(path, &read(hash, 2, path)?)? {
            revocation.configured.push(list);
            paths.push(path);
        }
    }
    for (list, path) in revocation.configured.iter().zip(paths) {
        if let Some(expiry) = &list.next_update
            && list.is_expired(now)
            && !settings.outdated_allowed
            && !revocation.is_replaced(list)
        {
            return Err(files::expired(path, expiry));
        }
    }
    revocation.revoked = revocation.current().flat_map(Crl::revoked).collect();
    Ok(revocation)
}

/// Reads a file and hashes it with its kind and length, so that the same bytes in another role give a different hash.
fn read(hash: &mut Context, kind: u8, path: &Path) -> Result<Vec<u8>, TlsSettingsError> {
    let bytes = files::read(path)?;
    hash.update(&[kind]);
    hash.update(&(bytes.len() as u64).to_be_bytes());
    hash.update(&bytes);
    Ok(bytes)
}

/// Whether a client certificate is required, and the trusted CAs; `None` if none is requested.
const fn client_auth(settings: &ClientCertificates) -> Option<(bool, &ClientAuthorities)> {
    match settings {
        ClientCertificates::Off => None,
        ClientCertificates::Optional(authorities) => Some((false, authorities)),
        ClientCertificates::Peers(authorities) | ClientCertificates::Required(authorities) => {
            Some((true, authorities))
        }
    }
}
