//! The DTLS session of one client.

use std::io::{self, ErrorKind, Read, Write};

use openssl::ssl::{ErrorCode, Ssl, SslContext, SslStream};
use rustls::pki_types::CertificateDer;

use super::hello::ClientHello;
use crate::{ClientCertificate, TlsAcceptor, TlsError};

/// Size to which handshake messages are fragmented; it fits the smallest MTU of IPv6.
const MTU: u32 = 1200;

/// Plaintext bytes of one record. A longer datagram cannot be sent.
const RECORD_BYTES_MAX: usize = 16 * 1024;

/// A session from the verified `ClientHello` on.
pub struct DtlsSession {
    stream: SslStream<Pipe>,
    /// Present until the handshake is complete.
    verifier: Option<TlsAcceptor>,
    /// Tells a repeated hello from a new handshake.
    pub(super) random: [u8; 32],
}

/// What a session has produced.
#[derive(Debug, Default)]
pub struct DtlsOutput {
    /// Datagrams for the client.
    pub wire: Vec<Vec<u8>>,
    /// Decrypted datagrams of the client.
    pub plain: Vec<Vec<u8>>,
}

/// The state of a DTLS session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DtlsState {
    /// The handshake is in progress.
    Handshaking,
    /// Data can be sent.
    Established,
    /// The client has closed it.
    Closed,
}

/// OpenSSL's socket: each read and each write is one datagram.
#[derive(Debug, Default)]
struct Pipe {
    incoming: Vec<u8>,
    outgoing: Vec<Vec<u8>>,
}

impl DtlsSession {
    pub(super) fn new(
        context: &SslContext,
        verifier: TlsAcceptor,
        hello: &ClientHello<'_>,
    ) -> Option<Self> {
        let mut ssl = Ssl::new(context).ok()?;
        ssl.set_accept_state();
        ssl.set_mtu(MTU).ok()?;
        let mut session = Self {
            stream: SslStream::new(ssl, Pipe::default()).ok()?,
            verifier: Some(verifier),
            random: *hello.random,
        };
        // OpenSSL must count the cookie exchange in its sequence numbers, but not in the transcript.
        let discarded = &mut DtlsOutput::default();
        session.receive(&hello.predecessor(), discarded).ok()?;
        Some(session)
    }

    /// Whether the handshake is complete and the client is verified.
    #[must_use]
    pub const fn is_established(&self) -> bool {
        self.verifier.is_none()
    }

    /// Handles a datagram. During the handshake, call it about once a second with an empty one:
    /// that retransmits the last flight if its timer has expired. Invalid records are ignored.
    ///
    /// # Errors
    ///
    /// The session has failed; `output` may have an alert for the client.
    pub fn receive(
        &mut self,
        datagram: &[u8],
        output: &mut DtlsOutput,
    ) -> Result<DtlsState, TlsError> {
        self.stream.get_mut().incoming = datagram.to_vec();
        let state = self.advance(&mut output.plain);
        output
            .wire
            .extend(core::mem::take(self.stream.get_mut()).outgoing);
        state
    }

    /// Encrypts a datagram; `None` during the handshake, or if it is longer than 16 KiB.
    pub fn encrypt(&mut self, plain: &[u8]) -> Option<Vec<u8>> {
        if !self.is_established() || plain.len() > RECORD_BYTES_MAX {
            return None;
        }
        let written = self.stream.ssl_write(plain);
        let mut outgoing = core::mem::take(&mut self.stream.get_mut().outgoing);
        written.ok().and(outgoing.pop())
    }

    /// The `close_notify` alert, if the session is established.
    pub fn close(&mut self) -> Option<Vec<u8>> {
        self.stream.shutdown().ok()?;
        self.stream.get_mut().outgoing.pop()
    }

    /// The identity of the client's pre-shared key, once established.
    #[must_use]
    pub fn identity(&self) -> Option<&str> {
        core::str::from_utf8(self.stream.ssl().psk_identity()?).ok()
    }

    /// The client's certificate, once established.
    #[must_use]
    pub fn certificate(&self) -> Option<ClientCertificate> {
        let der = self.stream.ssl().peer_certificate()?.to_der().ok()?;
        let issuers = self.stream.ssl().peer_cert_chain().into_iter().flatten();
        let issuers: Vec<_> = issuers.filter_map(|it| it.to_der().ok()).collect();
        Some(ClientCertificate::new(&der, &issuers))
    }

    fn advance(&mut self, plain: &mut Vec<Vec<u8>>) -> Result<DtlsState, TlsError> {
        if !self.is_established() {
            match self.stream.do_handshake() {
                Ok(()) => self.verify()?,
                Err(error) if error.code() == ErrorCode::WANT_READ => {
                    return Ok(DtlsState::Handshaking);
                }
                Err(error) => return Err(error.into()),
            }
        }
        let mut buffer = [0; RECORD_BYTES_MAX];
        loop {
            match self.stream.ssl_read(&mut buffer) {
                Ok(bytes) => plain.push(buffer[..bytes].to_vec()),
                Err(error) if error.code() == ErrorCode::WANT_READ => {
                    return Ok(DtlsState::Established);
                }
                Err(error) if error.code() == ErrorCode::ZERO_RETURN => {
                    _ = self.stream.shutdown();
                    return Ok(DtlsState::Closed);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Verifies the chain that the client has presented, if any, and marks the session as
    /// established.
    fn verify(&mut self) -> Result<(), TlsError> {
        let ssl = self.stream.ssl();
        if let (Some(own), Some(verifier)) = (ssl.peer_certificate(), &self.verifier) {
            let others = ssl.peer_cert_chain().into_iter().flatten();
            let chain = core::iter::once(&*own).chain(others);
            let chain = chain.map(|it| CertificateDer::from(it.to_der().unwrap_or_default()));
            if let Err(error) = verifier.verify_client(&chain.collect::<Vec<_>>()) {
                _ = self.stream.shutdown();
                return Err(error);
            }
        }
        self.verifier = None;
        Ok(())
    }
}

impl core::fmt::Debug for DtlsSession {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("DtlsSession")
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let datagram = core::mem::take(&mut self.incoming);
        match buffer.get_mut(..datagram.len()) {
            Some(buffer) if !datagram.is_empty() => buffer.copy_from_slice(&datagram),
            Some(_) | None => return Err(ErrorKind::WouldBlock.into()),
        }
        Ok(datagram.len())
    }
}

impl Write for Pipe {
    fn write(&mut self, datagram: &[u8]) -> io::Result<usize> {
        self.outgoing.push(datagram.to_vec());
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
