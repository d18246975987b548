//! A rustls client connected to a server in memory.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, SupportedProtocolVersion};
use shard_tls::{Progress, TlsAcceptor, TlsConnection, TlsError, TlsSettings};

use crate::authority::{Authority, Identity};

pub(crate) const VERSIONS: [&SupportedProtocolVersion; 2] =
    [&rustls::version::TLS12, &rustls::version::TLS13];

pub(crate) fn acceptor(settings: &TlsSettings) -> TlsAcceptor {
    TlsAcceptor::new(settings, SystemTime::now()).unwrap()
}

/// A client configuration that trusts `authority`.
pub(crate) fn config(
    authority: &Authority,
    versions: &[&'static SupportedProtocolVersion],
    identity: Option<&Identity>,
) -> ClientConfig {
    let mut provider = rustls::crypto::ring::default_provider();
    // Most clients send an X25519 key share. rustls would send P-384, which costs a second hello.
    provider.kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    config_with(provider, authority, versions, identity)
}

pub(crate) fn config_with(
    provider: CryptoProvider,
    authority: &Authority,
    versions: &[&'static SupportedProtocolVersion],
    identity: Option<&Identity>,
) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap();
    roots.add(root).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match identity {
        Some(Identity { files, .. }) => {
            let chain = CertificateDer::pem_file_iter(&files.chain).unwrap();
            let chain = chain.collect::<Result<_, _>>().unwrap();
            let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"mqtt".to_vec()];
    config
}

/// A client and a server, and what the server read.
pub(crate) struct Pair {
    pub(crate) client: ClientConnection,
    pub(crate) server: TlsConnection,
    pub(crate) plain: Vec<u8>,
    pub(crate) progress: Progress,
    /// Maximum number of bytes passed to the server per call.
    pub(crate) chunk_bytes: usize,
    /// How often the server returned `HelloWaiting`.
    pub(crate) hellos: usize,
}

impl Pair {
    pub(crate) fn new(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>, name: &str) -> Self {
        let name = name.to_owned().try_into().unwrap();
        let mut client = ClientConnection::new(Arc::clone(config), name).unwrap();
        client.set_buffer_limit(None);
        Self {
            client,
            server: acceptor.accept(),
            plain: Vec::new(),
            progress: Progress::Handshaking,
            chunk_bytes: usize::MAX,
            hellos: 0,
        }
    }

    /// A pair whose handshake is done.
    pub(crate) fn open(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>) -> Self {
        let mut pair = Self::new(acceptor, config, "localhost");
        pair.exchange().unwrap();
        assert_eq!(pair.progress, Progress::Established);
        assert!(!pair.client.is_handshaking());
        pair
    }

    /// Transfers bytes in both directions, including the client's alerts, until neither side has output.
    pub(crate) fn exchange(&mut self) -> Result<(), TlsError> {
        loop {
            let mut sent = Vec::new();
            while self.client.wants_write() {
                self.client.write_tls(&mut sent).unwrap();
            }
            if sent.is_empty() {
                return Ok(());
            }
            let mut wire = Vec::new();
            let result = self.feed_server(&sent, &mut wire);
            self.feed_client(&wire);
            result?;
        }
    }

    /// Gives `bytes` to the server, and answers a hello at once.
    pub(crate) fn feed_server(&mut self, bytes: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        for piece in bytes.chunks(self.chunk_bytes) {
            self.progress = self.server.receive(piece, &mut self.plain, wire)?;
            if self.progress == Progress::HelloWaiting {
                self.hellos += 1;
                self.progress = self.server.answer_hello(&mut self.plain, wire)?;
            }
        }
        Ok(())
    }

    /// Gives `wire` to the client.
    pub(crate) fn feed_client(&mut self, mut wire: &[u8]) {
        while !wire.is_empty() && self.client.read_tls(&mut wire).unwrap() > 0 {
            // An error queues an alert, which the tests observe at the server.
            let _ = self.client.process_new_packets();
        }
    }

    /// Encrypts `text` at the client.
    pub(crate) fn seal(&mut self, text: &[u8]) -> Vec<u8> {
        self.client.writer().write_all(text).unwrap();
        let mut wire = Vec::new();
        while self.client.wants_write() {
            self.client.write_tls(&mut wire).unwrap();
        }
        wire
    }

    /// Sends `text` from the client; returns what the server read.
    pub(crate) fn upload(&mut self, text: &[u8]) -> Vec<u8> {
        self.client.writer().write_all(text).unwrap();
        self.exchange().unwrap();
        std::mem::take(&mut self.plain)
    }

    /// Sends `text` from the server; returns what the client read.
    pub(crate) fn download(&mut self, text: &[u8]) -> Vec<u8> {
        let mut wire = Vec::new();
        self.server.send(text, &mut wire).unwrap();
        self.read(&wire)
    }

    /// Decrypts `wire` at the client.
    pub(crate) fn read(&mut self, mut wire: &[u8]) -> Vec<u8> {
        let mut read = Vec::new();
        while !wire.is_empty() {
            self.client.read_tls(&mut wire).unwrap();
            self.client.process_new_packets().unwrap();
            let mut buffer = [0; 4096];
            while let Ok(size @ 1..) = self.client.reader().read(&mut buffer) {
                read.extend_from_slice(&buffer[..size]);
            }
        }
        read
    }
}
