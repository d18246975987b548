//! Client-side TLS settings: trusted CAs and an optional client certificate.

use core::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use zeroize::Zeroizing;

/// The CAs that verify a server, and the client certificate to present to it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Trust {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// The client certificate for mutual TLS.
    pub(crate) identity: Option<Identity>,
}

/// A client certificate chain, leaf first, and its private key, both as PEM.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) chain: String,
    pub(crate) key: Zeroizing<String>,
}

/// Invalid TLS settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// The CA bundle contains no certificate.
    #[error("contains no certificate (PEM)")]
    Empty,
    /// The client certificate or its key is invalid, or they do not match.
    #[error("are not a certificate and its private key (PEM)")]
    Identity,
}

impl Identity {
    /// Decodes the chain and the key; `None` if either is malformed.
    pub(crate) fn read(&self) -> Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let chain = CertificateDer::pem_slice_iter(self.chain.as_bytes());
        let chain = chain.collect::<Result<Vec<_>, _>>().ok()?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).ok()?;
        Some((chain, key))
    }
}

impl Trust {
    /// Trusts the CAs of the operating system.
    #[must_use]
    pub fn system_roots() -> Self {
        Self {
            authorities: rustls_native_certs::load_native_certs().certs,
            identity: None,
        }
    }

    /// Trusts the CAs in a PEM bundle.
    ///
    /// # Errors
    ///
    /// [`TrustError::Empty`] if it contains no certificate.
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

    /// Adds a client certificate for mutual TLS.
    ///
    /// # Errors
    ///
    /// [`TrustError::Identity`] if the chain or the key is invalid, or they do not match.
    pub fn with_identity(self, chain: String, key: Zeroizing<String>) -> Result<Self, TrustError> {
        let identity = Some(Identity { chain, key });
        let trust = Self { identity, ..self };
        trust.client_config().map_err(|_| TrustError::Identity)?;
        Ok(trust)
    }

    /// Builds the rustls configuration.
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; see ADR 17"
    )]
    pub(crate) fn client_config(&self) -> Result<Arc<ClientConfig>, rustls::Error> {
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

    /// The CA bundle as PEM, for drivers that set up TLS themselves.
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

/// Installs ring as the default rustls provider, for drivers that cannot be given one.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; see ADR 17"
)]
pub(crate) fn install_provider() {
    // Fails only if a provider is already installed.
    _ = rustls::crypto::ring::default_provider().install_default();
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} certificates", self.authorities.len())
    }
}
