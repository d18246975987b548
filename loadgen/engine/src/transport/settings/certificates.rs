//! Trust anchors, certificate verification and client certificates.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use loadgen_plan::{Identity, Tls, TlsVersion};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion, version,
};

use super::super::error::TransportError;
use super::super::session::SessionStore;

const V12: &[&SupportedProtocolVersion] = &[&version::TLS12];
const V13: &[&SupportedProtocolVersion] = &[&version::TLS13];
const BOTH: &[&SupportedProtocolVersion] = &[&version::TLS13, &version::TLS12];

/// Builds the rustls configuration, loading the files named in `tls`.
pub(crate) fn config(
    tls: &Tls,
    session_store: &Arc<SessionStore>,
) -> Result<ClientConfig, TransportError> {
    let provider = Arc::new(provider());
    let versions = match tls.version {
        Some(TlsVersion::V12) => V12,
        Some(TlsVersion::V13) => V13,
        None => BOTH,
    };
    let verifier: Arc<dyn ServerCertVerifier> = if tls.insecure {
        Arc::new(AnyCertificate(Arc::clone(&provider)))
    } else {
        let authorities = Arc::new(authorities(tls.authorities.as_deref())?);
        let verifier =
            WebPkiServerVerifier::builder_with_provider(authorities, Arc::clone(&provider));
        verifier
            .build()
            .map_err(|error| Error::General(error.to_string()))?
    };
    let verifier = Arc::new(RecordingVerifier(verifier, Arc::clone(session_store)));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match tls.identity.as_ref().filter(|it| !it.is_pattern()) {
        None => builder.with_no_client_auth(),
        Some(identity) => builder.with_client_cert_resolver(resolver(identity)?),
    };
    config.resumption = if tls.resumption {
        Resumption::store(Arc::clone(session_store) as _)
    } else {
        Resumption::disabled()
    };
    Ok(config)
}

/// Loads a client certificate and its key.
pub(crate) fn resolver(identity: &Identity) -> Result<Arc<dyn ResolvesClientCert>, TransportError> {
    let Identity { chain, key } = identity;
    let certificates = read_all(chain, "certificate")?;
    let secret = read_pem(key).and_then(|pem| PrivateKeyDer::from_pem_slice(&pem));
    let secret = secret.map_err(|error| read_error("private key", key, error))?;
    let certified = CertifiedKey::from_der(certificates, secret, &provider());
    let certified = certified.map_err(|error| TransportError::Certificate {
        what: "certificate",
        path: chain.clone(),
        error,
    })?;
    Ok(Arc::new(SingleCertAndKey::from(certified)))
}

/// The rustls crypto provider of all connections.
#[expect(
    deprecated,
    reason = "it can't exchange keys by post-quantum algorithms, which brokers are not measured by yet"
)]
fn provider() -> CryptoProvider {
    CryptoProvider {
        // Use the order of typical clients. The default starts with P-384, which is ten times
        // slower and makes most brokers request another group.
        kx_groups: vec![
            ring::kx_group::X25519,
            ring::kx_group::SECP256R1,
            ring::kx_group::SECP384R1,
        ],
        ..ring::default_provider()
    }
}

/// Loads CA certificates from `file`, or else from the system trust store.
fn authorities(file: Option<&Path>) -> Result<RootCertStore, TransportError> {
    let mut store = RootCertStore::empty();
    if let Some(path) = file {
        for certificate in read_all(path, "CA file")? {
            let added = store.add(certificate);
            added.map_err(|error| TransportError::Certificate {
                what: "CA file",
                path: path.to_owned(),
                error,
            })?;
        }
    } else {
        // System stores may contain unparsable certificates; skip them.
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    if store.is_empty() {
        return Err(TransportError::NoAuthorities);
    }
    Ok(store)
}

/// The certificates of a file, one at least.
fn read_all(
    path: &Path,
    what: &'static str,
) -> Result<Vec<CertificateDer<'static>>, TransportError> {
    let read = || {
        let pem = read_pem(path)?;
        let certificates = CertificateDer::pem_slice_iter(&pem);
        let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
        if certificates.is_empty() {
            return Err(pem::Error::NoItemsFound);
        }
        Ok(certificates)
    };
    read().map_err(|error| read_error(what, path, error))
}

/// The content of a PEM file as UTF-8.
fn read_pem(path: &Path) -> Result<Vec<u8>, pem::Error> {
    let bytes = fs::read(path).map_err(pem::Error::Io)?;
    Ok(wire_text::decode_lossy(&bytes).into_bytes())
}

fn read_error(what: &'static str, path: &Path, mut error: pem::Error) -> TransportError {
    // These quote a line, which is the whole key if its line breaks are lost.
    if let pem::Error::IllegalSectionStart { line: quoted }
    | pem::Error::MissingSectionEnd { end_marker: quoted } = &mut error
    {
        quoted.clear();
    }
    let path = path.to_owned();
    TransportError::Read { what, path, error }
}

/// Records that a certificate was presented, and delegates its verification.
#[derive(Debug)]
struct RecordingVerifier(Arc<dyn ServerCertVerifier>, Arc<SessionStore>);

impl ServerCertVerifier for RecordingVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.1.note_certificate();
        self.0
            .verify_server_cert(certificate, others, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Accepts any certificate. Handshake signatures are still verified, so that the cost stays
/// realistic.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
