//! Whom to believe that a server is who it should be, and how it can believe us.

use core::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use zeroize::Zeroizing;

/// Who may certify that a server is the backend.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Trust {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// What we prove to the server that we are; `None`: nothing.
    pub(crate) identity: Option<Identity>,
}

/// A certificate of ours, behind which others may stand that lead to its authority, and its key: as text, PEM.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) chain: String,
    pub(crate) key: Zeroizing<String>,
}

/// Certificates that can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// There is none.
    #[error("contains no certificate (PEM)")]
    Empty,
    /// Nobody can be proved to be anybody by that.
    #[error("are not a certificate and its private key (PEM)")]
    Identity,
}

impl Identity {
    /// Both as bytes; `None`: one is none.
    pub(crate) fn read(&self) -> Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let chain = CertificateDer::pem_slice_iter(self.chain.as_bytes());
        let chain = chain.collect::<Result<Vec<_>, _>>().ok()?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).ok()?;
        Some((chain, key))
    }
}

impl Trust {
    /// Those that the machine trusts.
    #[must_use]
    pub fn of_machine() -> Self {
        Self {
            authorities: rustls_native_certs::load_native_certs().certs,
            identity: None,
        }
    }

    /// Those in a text.
    ///
    /// # Errors
    ///
    /// [`TrustError`].
    pub fn parse(pem: &str) -> Result<Self, TrustError> {
        let items = CertificateDer::pem_slice_iter(pem.as_bytes());
        let certificates: Vec<_> = items.filter_map(Result::ok).collect();
        if certificates.is_empty() {
            Err(TrustError::Empty)
        } else {
            Ok(Self {
                authorities: certificates,
                identity: None,
            })
        }
    }

    /// The same, and servers that want to know who we are see this certificate.
    ///
    /// # Errors
    ///
    /// [`TrustError::Identity`], also if the key is that of another certificate.
    pub fn proving(self, chain: String, key: Zeroizing<String>) -> Result<Self, TrustError> {
        let identity = Some(Identity { chain, key });
        let trust = Self { identity, ..self };
        trust.client().map_err(|_| TrustError::Identity)?;
        Ok(trust)
    }

    /// For TLS that we do ourselves.
    #[expect(
        deprecated,
        reason = "ring lacks key exchange against quantum computers, which decision 17 weighs"
    )]
    pub(crate) fn client(&self) -> Result<Arc<ClientConfig>, rustls::Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.authorities.iter().cloned());
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(roots);
        let Some(identity) = &self.identity else {
            return Ok(Arc::new(config.with_no_client_auth()));
        };
        let (chain, key) = identity
            .read()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        config.with_client_auth_cert(chain, key).map(Arc::new)
    }

    /// For TLS that others do, as text.
    pub(crate) fn pem(&self) -> String {
        let certificates = self.authorities.iter().map(|certificate| {
            // Lines of 64 characters, RFC 7468 section 2.
            let lines = certificate.chunks(48).map(|line| STANDARD.encode(line));
            let text = lines.collect::<Vec<_>>().join("\n");
            format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
        });
        certificates.collect()
    }
}

/// Has those use it who do TLS by themselves and ask for none.
#[expect(
    deprecated,
    reason = "ring lacks key exchange against quantum computers, which decision 17 weighs"
)]
pub(crate) fn provide() {
    // Somebody may have done so before.
    _ = rustls::crypto::ring::default_provider().install_default();
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} certificates", self.authorities.len())
    }
}
