//! The `ssl` block of a connector.

use core::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use serde::{Deserialize, Serialize};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::REDACTED;
use super::secret::read_file;
use crate::Error;

/// TLS settings.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// Enable TLS.
    pub enable: bool,
    /// Verify the server's certificate and name (`verify_peer`), or accept any (`verify_none`).
    pub verify: Verify,
    /// CA bundle used to verify the server: a path, or PEM text. Default: the system's CAs.
    pub cacertfile: Option<Pem>,
    /// Client certificate chain: a path, or PEM text.
    pub certfile: Option<Pem>,
    /// Private key of the client certificate: a path, or PEM text.
    pub keyfile: Option<Pem>,
    /// The name to verify in the server's certificate, if it is not the host name.
    pub server_name_indication: Option<String>,
}

/// Server certificate verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
pub enum Verify {
    /// Verify the chain and the name.
    #[default]
    #[serde(rename = "verify_peer")]
    Peer,
    /// Accept any certificate.
    #[serde(rename = "verify_none")]
    None,
}

/// The path of a PEM file, or PEM text. A private key given as text is never shown again.
#[derive(Clone, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pem {
    path: Option<String>,
    text: String,
}

impl Pem {
    /// The PEM text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    fn certificates(&self, key: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        let all = all.ok().filter(|all| !all.is_empty());
        all.ok_or_else(|| Error::new(key, "expected certificates in PEM format"))
    }
}

impl TryFrom<String> for Pem {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // A damaged key must not be quoted as a path in the error.
        if text.contains("-----") || wire_text::is_inline_pem(&text) {
            return Ok(Self { path: None, text });
        }
        Ok(Self {
            text: read_file(text.strip_prefix("file://").unwrap_or(&text))?,
            path: Some(text),
        })
    }
}

impl PartialSchema for Pem {
    fn schema() -> RefOr<Schema> {
        super::schema::string("pem")
    }
}

impl ToSchema for Pem {}

impl From<Pem> for String {
    fn from(pem: Pem) -> Self {
        match pem.path {
            Some(path) => path,
            None if pem.text.contains("PRIVATE KEY") || !pem.text.contains("-----BEGIN") => {
                REDACTED.to_owned()
            }
            None => pem.text,
        }
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.path.as_deref().unwrap_or(REDACTED))
    }
}

impl Tls {
    /// The rustls configuration, or `None` unless `enable` is set.
    ///
    /// # Errors
    ///
    /// As for [`Tls::client`].
    pub fn client_if_enabled(&self) -> Result<Option<ClientConfig>, Error> {
        self.enable.then(|| self.client()).transpose()
    }

    /// The rustls configuration, whatever `enable` says.
    ///
    /// # Errors
    ///
    /// A certificate, the key or the name is invalid. The error's key starts with `ssl.`.
    #[expect(deprecated, reason = "ring is the workspace's provider")]
    pub fn client(&self) -> Result<ClientConfig, Error> {
        let provider = Arc::new(crypto::ring::default_provider());
        // For libraries that build a configuration of their own.
        _ = CryptoProvider::clone(&provider).install_default();
        let name = self.server_name().map(str::to_owned);
        let name = name.map(ServerName::try_from).transpose();
        let verifier = Verifier {
            roots: (self.verify == Verify::Peer)
                .then(|| self.roots())
                .transpose()?,
            name: name.map_err(|error| Error::new("ssl.server_name_indication", error))?,
            provider: Arc::clone(&provider),
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::new("ssl", error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match (&self.certfile, &self.keyfile) {
            (None, None) => Ok(builder.with_no_client_auth()),
            (Some(chain), Some(key)) => {
                let key = PrivateKeyDer::from_pem_slice(key.text.as_bytes()).map_err(|_| {
                    Error::new("ssl.keyfile", "expected an unencrypted key in PEM format")
                })?;
                let config =
                    builder.with_client_auth_cert(chain.certificates("ssl.certfile")?, key);
                config.map_err(|error| Error::new("ssl.keyfile", error))
            }
            (Some(_), None) => Err(Error::new("ssl.keyfile", "required with `certfile`")),
            (None, Some(_)) => Err(Error::new("ssl.certfile", "required with `keyfile`")),
        }
    }

    /// `server_name_indication`, if it names a server.
    #[must_use]
    pub fn server_name(&self) -> Option<&str> {
        let name = self.server_name_indication.as_deref();
        name.filter(|&name| !matches!(name, "" | "auto" | "disable"))
    }

    fn roots(&self) -> Result<RootCertStore, Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.cacertfile {
            Some(bundle) => bundle.certificates("ssl.cacertfile")?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        Ok(roots)
    }
}

/// Applies `verify` and `server_name_indication`, whichever library makes the connection.
#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    roots: Option<RootCertStore>,
    name: Option<ServerName<'static>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let certificate = rustls::server::ParsedCertificate::try_from(end_entity)?;
            rustls::client::verify_server_cert_signed_by_trust_anchor(
                &certificate,
                roots,
                intermediates,
                now,
                self.provider.signature_verification_algorithms.all,
            )?;
            let name = self.name.as_ref().unwrap_or(server_name);
            rustls::client::verify_server_name(&certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
