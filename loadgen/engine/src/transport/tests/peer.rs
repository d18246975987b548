//! The server's side of a transport, for tests: rustls and the WebSocket of `wire/framing`.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection};
use wire_framing::{WebSocket, WebSocketSettings};

/// A self-signed certificate and its key, as PEM files.
pub struct Identity {
    /// The certificate.
    pub certificate: PathBuf,
    /// The key.
    pub key: PathBuf,
    chain: Vec<CertificateDer<'static>>,
    secret: PrivateKeyDer<'static>,
}

/// The transport configuration of a test server.
#[derive(Clone, Debug, Default)]
pub struct ServerTransport {
    /// Enables TLS.
    pub tls: Option<Arc<ServerConfig>>,
    /// Enables WebSocket.
    pub web_socket: Option<WebSocketSettings>,
}

/// The server side of one connection.
pub struct Peer {
    tls: Option<Box<ServerConnection>>,
    web_socket: Option<(WebSocket, WebSocketSettings)>,
}

impl Identity {
    /// Generates a certificate for `name` in `folder`.
    pub fn new(folder: &Path, name: &str) -> Self {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let certificate = folder.join(format!("{name}.pem"));
        let key = folder.join(format!("{name}.key"));
        fs::write(&certificate, made.cert.pem()).unwrap();
        fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        Self {
            certificate,
            key,
            chain: vec![made.cert.der().clone()],
            secret: PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap(),
        }
    }

    /// A server configuration with this certificate. With `client`, it requires that client
    /// certificate.
    #[expect(deprecated, reason = "tests need no post-quantum algorithms")]
    pub fn serve(&self, client: Option<&Self>) -> Arc<ServerConfig> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let builder = match client {
            None => builder.with_no_client_auth(),
            Some(client) => {
                let mut known = RootCertStore::empty();
                known.add(client.chain[0].clone()).unwrap();
                let known = Arc::new(known);
                let verifier = WebPkiClientVerifier::builder_with_provider(known, provider);
                builder.with_client_cert_verifier(verifier.build().unwrap())
            }
        };
        let config = builder.with_single_cert(self.chain.clone(), self.secret.clone_key());
        Arc::new(config.unwrap())
    }
}

impl Peer {
    /// Creates a connection before its handshake.
    pub fn new(transport: &ServerTransport) -> Self {
        let tls = transport.tls.as_ref().map(|config| {
            let connection = ServerConnection::new(Arc::clone(config));
            Box::new(connection.unwrap())
        });
        let web_socket = transport.web_socket.clone();
        Self {
            tls,
            web_socket: web_socket.map(|settings| (WebSocket::new(), settings)),
        }
    }

    /// Decodes received bytes into MQTT packets. Appends replies to `wire`, even on error.
    pub fn receive(&mut self, bytes: &[u8], wire: &mut Vec<u8>) -> Result<Vec<u8>, String> {
        let mut clear = Vec::new();
        if let Some(tls) = &mut self.tls {
            let mut rest = bytes;
            while !rest.is_empty() {
                tls.read_tls(&mut rest).unwrap();
                let result = tls.process_new_packets();
                // Fails with `WouldBlock` once all plaintext is read.
                let _ = tls.reader().read_to_end(&mut clear);
                write_out(tls, wire);
                result.map_err(|error| error.to_string())?;
            }
        } else {
            clear.extend_from_slice(bytes);
        }
        let Some((web_socket, settings)) = &mut self.web_socket else {
            return Ok(clear);
        };
        let (mut packets, mut reply) = (Vec::new(), Vec::new());
        let result = web_socket.receive(&clear, settings, &mut packets, &mut reply);
        self.seal(&reply, wire);
        result.map_err(|error| error.to_string())?;
        Ok(packets)
    }

    /// Wraps `packets` for the client.
    pub fn send(&mut self, packets: &[u8], wire: &mut Vec<u8>) {
        let mut framed = Vec::new();
        match &mut self.web_socket {
            Some((web_socket, _)) => web_socket.send(packets, &mut framed),
            None => framed.extend_from_slice(packets),
        }
        self.seal(&framed, wire);
    }

    fn seal(&mut self, framed: &[u8], wire: &mut Vec<u8>) {
        match &mut self.tls {
            Some(tls) => {
                tls.set_buffer_limit(None);
                tls.writer().write_all(framed).unwrap();
                write_out(tls, wire);
            }
            None => wire.extend_from_slice(framed),
        }
    }
}

fn write_out(tls: &mut ServerConnection, wire: &mut Vec<u8>) {
    while tls.wants_write() {
        tls.write_tls(wire).unwrap();
    }
}
