//! Client-side TLS settings: trusted CAs and an optional client certificate.

mod verifier;

use core::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_values::{Pem, SettingError, Tls, Verify, is_empty_bundle};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use zeroize::Zeroizing;

use self::verifier::Verifier;

/// The CAs that verify a server, and the client certificate to present to it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Trust {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// Whether the configured CA bundle has been emptied.
    is_emptied: bool,
    /// The client certificate for mutual TLS.
    pub(crate) identity: Option<Identity>,
    pub(crate) verify: Verify,
    /// The name to verify in place of the host name.
    pub(crate) server_name: Option<ServerName<'static>>,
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
    fn from_settings(ssl: &Tls) -> Result<Option<Self>, SettingError> {
        let (key, message) = match (&ssl.certfile, &ssl.keyfile) {
            (None, None) => return Ok(None),
            (Some(chain), Some(key))
                if PrivateKeyDer::from_pem_slice(key.text().as_bytes()).is_ok() =>
            {
                certificates("ssl.certfile", chain)?;
                let (chain, key) = (chain.text().to_owned(), key.text().to_owned().into());
                return Ok(Some(Self { chain, key }));
            }
            (Some(_), Some(_)) => ("ssl.keyfile", "expected an unencrypted key in PEM format"),
            (Some(_), None) => ("ssl.keyfile", "required with `certfile`"),
            (None, Some(_)) => ("ssl.certfile", "required with `keyfile`"),
        };
        Err(SettingError::new(key, message))
    }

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
            ..Self::default()
        }
    }

    /// Trusts the CAs in a PEM bundle. One that has been emptied trusts no server.
    ///
    /// # Errors
    ///
    /// [`TrustError::Empty`] if it has other content, but no certificate.
    pub fn parse(pem: &str) -> Result<Self, TrustError> {
        let items = CertificateDer::pem_slice_iter(pem.as_bytes());
        let certificates: Vec<_> = items.filter_map(Result::ok).collect();
        if certificates.is_empty() && !is_empty_bundle(pem) {
            Err(TrustError::Empty)
        } else {
            Ok(Self {
                is_emptied: certificates.is_empty(),
                authorities: certificates,
                ..Self::default()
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
        trust
            .try_client_config()
            .map_err(|_| TrustError::Identity)?;
        Ok(trust)
    }

    /// Validates an `ssl` block; `None` unless `enable` is set.
    ///
    /// # Errors
    ///
    /// As for [`Self::from_settings`].
    pub fn if_enabled(ssl: &Tls) -> Result<Option<Self>, SettingError> {
        ssl.enable.then(|| Self::from_settings(ssl)).transpose()
    }

    /// Validates an `ssl` block, regardless of `enable`.
    ///
    /// # Errors
    ///
    /// A certificate, the key or the name is invalid. The error's key starts with `ssl.`.
    pub fn from_settings(ssl: &Tls) -> Result<Self, SettingError> {
        let bundle = ssl.cacertfile.as_ref();
        let is_emptied = bundle.is_some_and(|it| is_empty_bundle(it.text()));
        let authorities = match bundle.map(|it| certificates("ssl.cacertfile", it)) {
            Some(Ok(authorities)) => authorities,
            Some(Err(_)) if is_emptied => Vec::new(),
            Some(Err(error)) if ssl.verify == Verify::Peer => return Err(error),
            Some(Err(_)) | None => Self::system_roots().authorities,
        };
        let name = ssl.server_name().map(str::to_owned);
        let name = name.map(ServerName::try_from).transpose();
        let trust = Self {
            authorities,
            is_emptied,
            verify: ssl.verify,
            server_name: name.map_err(|it| SettingError::new("ssl.server_name_indication", it))?,
            identity: Identity::from_settings(ssl)?,
        };
        let config = trust.try_client_config();
        config.map_err(|error| SettingError::new("ssl.keyfile", error))?;
        Ok(trust)
    }

    /// Builds the rustls configuration.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the constructors validate")]
    pub fn client_config(&self) -> ClientConfig {
        self.try_client_config().expect("the identity is valid")
    }

    fn try_client_config(&self) -> Result<ClientConfig, rustls::Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.authorities.iter().cloned());
        let provider = install_provider();
        let verifier = Verifier {
            roots: (self.verify == Verify::Peer).then_some(roots),
            name: self.server_name.clone(),
            provider: Arc::clone(&provider),
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let Some(identity) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let (chain, key) = identity
            .read()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        builder.with_client_auth_cert(chain, key)
    }

    /// Checks that a server could be trusted. A driver that has CAs of its own must not connect otherwise.
    ///
    /// # Errors
    ///
    /// The CA bundle has been emptied.
    pub fn check_not_emptied(&self) -> Result<(), String> {
        if self.is_emptied && self.verify == Verify::Peer {
            return Err("`cacertfile` has no certificate, so no server is trusted".to_owned());
        }
        Ok(())
    }

    /// The CA bundle as PEM, for drivers that set up TLS themselves.
    #[must_use]
    pub fn pem(&self) -> String {
        let certificates = self.authorities.iter().map(|certificate| {
            // Lines of 64 characters, RFC 7468 section 2.
            let lines = certificate.chunks(48).map(|line| STANDARD.encode(line));
            let text = lines.collect::<Vec<_>>().join("\n");
            format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
        });
        certificates.collect()
    }
}

fn certificates(key: &str, pem: &Pem) -> Result<Vec<CertificateDer<'static>>, SettingError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.text().as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| SettingError::new(key, "expected certificates in PEM format"))
}

/// Returns the rustls provider, and installs it as the default for drivers that cannot be given one.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; see ADR 17"
)]
pub(crate) fn install_provider() -> Arc<CryptoProvider> {
    let provider = rustls::crypto::ring::default_provider();
    // Fails only if a provider is already installed.
    _ = provider.clone().install_default();
    Arc::new(provider)
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} certificates", self.authorities.len())
    }
}
