//! Mutual TLS between nodes, which verify each other's certificates under the same policy.
//!
//! rustls performs the handshake one record at a time, so that it never consumes application data. Each side then has a
//! [`TlsStream`] and a channel binding value.

use std::fmt;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, IpAddr, Ipv4Addr, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, Connection, DigitallySignedStruct, Error, ServerConfig,
    ServerConnection, SignatureScheme,
};

use crate::client_verifier::ClientVerifier;
use crate::direction::{Direction, HEADER_BYTES};
use crate::hooks::HandshakeHooks;
use crate::limits::RECORD_BODY_MAX;
use crate::traffic::Traffic;
use crate::{Progress, TlsError, TlsVersion};

/// The exporter label for the channel binding (RFC 8446 section 7.5).
const BINDING_LABEL: &[u8] = b"EXPORTER-skein-node";

/// This node's role in a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// It accepted the connection and is the TLS server.
    Accepted,
    /// It opened the connection and is the TLS client.
    Connected,
}

/// One side of a mutual TLS handshake.
pub struct MutualHandshake {
    connection: Connection,
    hooks: Arc<HandshakeHooks>,
}

/// The result of a completed handshake.
pub struct MutualSession {
    /// Encrypts and decrypts application data.
    pub stream: TlsStream,
    /// The channel binding: equal on both sides and unique to this connection, so a man in the middle cannot relay a
    /// proof that includes it.
    pub binding: [u8; 32],
}

/// One end of an established connection.
pub struct TlsStream(Box<Traffic>);

impl MutualHandshake {
    pub(crate) fn accepted(config: ServerConfig, hooks: Arc<HandshakeHooks>) -> Self {
        let connection = ServerConnection::new(Arc::new(config));
        let connection = connection.expect("the default fragment size is valid");
        Self::new(connection.into(), hooks)
    }

    pub(crate) fn connected(config: ClientConfig, hooks: Arc<HandshakeHooks>) -> Self {
        // Node addresses change, so the names in certificates are not verified.
        let placeholder = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([0; 4])));
        let connection = ClientConnection::new(Arc::new(config), placeholder);
        let connection = connection.expect("the default fragment size is valid");
        Self::new(connection.into(), hooks)
    }

    const fn new(connection: Connection, hooks: Arc<HandshakeHooks>) -> Self {
        Self { connection, hooks }
    }

    /// Parses the body length from a record header.
    ///
    /// # Errors
    ///
    /// If it is not a valid TLS record header.
    pub fn body_bytes(header: [u8; HEADER_BYTES]) -> Result<usize, TlsError> {
        let [content, major, _, high, low] = header;
        let size = usize::from(u16::from_be_bytes([high, low]));
        if !(20..=23).contains(&content) || major != 3 || size > RECORD_BODY_MAX {
            return Err(TlsError::Protocol("this is not TLS".to_owned()));
        }
        Ok(size)
    }

    /// Appends pending output to `wire`, such as the initial `ClientHello`.
    ///
    /// # Panics
    ///
    /// Never: writing to a `Vec` cannot fail.
    pub fn write(&mut self, wire: &mut Vec<u8>) {
        while self.connection.wants_write() {
            let written = self.connection.write_tls(wire);
            written.expect("writing to a Vec cannot fail");
        }
    }

    /// Processes one complete record and appends any response or alert to `wire`. Returns whether the handshake is
    /// complete.
    ///
    /// # Errors
    ///
    /// All errors are fatal: send `wire`, then close the connection.
    pub fn receive(&mut self, mut record: &[u8], wire: &mut Vec<u8>) -> Result<bool, TlsError> {
        while !record.is_empty() {
            let read = self.connection.read_tls(&mut record);
            read.map_err(|error| TlsError::Protocol(error.to_string()))?;
        }
        let processed = self.connection.process_new_packets();
        self.write(wire);
        processed?;
        Ok(!self.connection.is_handshaking())
    }

    /// Extracts the keys from rustls.
    ///
    /// # Errors
    ///
    /// If the handshake is incomplete or has unsent output.
    pub fn finish(self) -> Result<MutualSession, TlsError> {
        let Self { connection, hooks } = self;
        let binding = connection.export_keying_material([0; 32], BINDING_LABEL, None)?;
        let (own, other) = match &connection {
            Connection::Client(_) => (hooks.client_secret(), hooks.server_secret()),
            Connection::Server(_) => (hooks.server_secret(), hooks.client_secret()),
        };
        let secrets = connection.dangerous_extract_secrets()?;
        let direction = |secrets, secret| {
            let direction = Direction::from_rustls(TlsVersion::Tls13, secrets, secret);
            direction.ok_or_else(|| TlsError::Protocol("this is not TLS 1.3".to_owned()))
        };
        let (receive, send) = (direction(secrets.rx, other)?, direction(secrets.tx, own)?);
        Ok(MutualSession {
            stream: TlsStream(Box::new(Traffic::new(receive, send))),
            binding,
        })
    }
}

impl TlsStream {
    /// Maximum plaintext size of a record. Longer data is split, which costs a copy.
    pub const RECORD_BYTES: usize = crate::limits::RECORD_PLAIN_MAX;

    /// Decrypts received `bytes` and appends the plaintext to `plain`.
    ///
    /// # Errors
    ///
    /// If the connection has failed or the peer has closed it. Plaintext already appended is authentic.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), TlsError> {
        // The only possible output is a fatal alert, and the connection is closed anyway.
        let mut alert = Vec::new();
        match self.0.receive(bytes, plain, &mut alert)? {
            Progress::PeerClosed => Err(TlsError::PeerAlert("CloseNotify".to_owned())),
            Progress::Established | Progress::Handshaking | Progress::HelloWaiting => Ok(()),
        }
    }

    /// Encrypts what `write` appends to `wire`, in place if it is at most [`Self::RECORD_BYTES`]. Appends nothing after
    /// [`open`](Self::open) has found a protocol violation.
    pub fn seal_with(&mut self, wire: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        // `open` has already reported the failure to the caller.
        _ = self.0.send_with(wire, write);
    }
}

impl fmt::Debug for TlsStream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TlsStream(..)")
    }
}

/// The configuration for outgoing connections, with the same certificate and verifier as for incoming ones.
pub(crate) fn client_config(
    provider: CryptoProvider,
    own: Arc<CertifiedKey>,
    verifier: Arc<ClientVerifier>,
) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("each version has a suite")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.enable_secret_extraction = true;
    config.enable_sni = false;
    config.resumption = Resumption::disabled();
    config
}

/// Verifies a node in the server role just as one in the client role.
impl ServerCertVerifier for ClientVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verify(certificate, intermediates, now);
        verified.map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ClientCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ClientCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ClientCertVerifier::supported_verify_schemes(self)
    }
}
