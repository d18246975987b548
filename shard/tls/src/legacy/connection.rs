//! A connection with a legacy suite. OpenSSL also protects its records, because CBC decryption
//! must run in constant time.

use std::iter;
use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::pkey::Id;
use openssl::ssl::{ErrorCode, SslRef, SslStream};
use rustls::AlertDescription;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::LegacyContext;
use crate::client_verifier::ClientVerifier;
use crate::error::refused;
use crate::fatal::plain_alert;
use crate::limits::{HANDSHAKE_BYTES_MAX, RECORD_PLAIN_MAX};
use crate::offer::Offer;
use crate::pipe::Pipe;
use crate::record_limit::RecordLimit;
use crate::{ClientCertificate, Peer, Progress, TlsError, TlsVersion};

/// The server side of a connection, from its `ClientHello` on.
pub(crate) struct LegacyConnection {
    stream: SslStream<Pipe>,
    limit: RecordLimit,
    phase: Phase,
    /// Until the handshake is complete, and only if client certificates are requested.
    verifier: Option<Arc<ClientVerifier>>,
    server_name: Option<Box<str>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Handshake,
    Open,
    Closed,
}

impl LegacyConnection {
    /// `incoming` begins with a complete hello.
    pub(crate) fn new(
        context: &LegacyContext,
        incoming: Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Self, TlsError> {
        let offer = Offer::new(&incoming);
        let limit = offer.record_limit();
        let server_name = offer
            .server_name()
            .inspect_err(|_| wire.extend(plain_alert(AlertDescription::IllegalParameter)))?;
        let ssl = context.begin(server_name.as_deref())?;
        Ok(Self {
            stream: SslStream::new(ssl, Pipe::new(incoming))?,
            limit,
            phase: Phase::Handshake,
            verifier: context.verifier.clone(),
            server_name,
        })
    }

    pub(crate) const fn is_handshaking(&self) -> bool {
        matches!(self.phase, Phase::Handshake)
    }

    /// Whether the connection is established and has buffered an incomplete record.
    pub(crate) fn has_partial(&self) -> bool {
        !self.is_handshaking() && !self.stream.get_ref().incoming.is_empty()
    }

    /// Decrypts `bytes`, or buffers them for [`answer`](Self::answer) during the handshake.
    pub(crate) fn receive(
        &mut self,
        bytes: &[u8],
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let pipe = self.stream.get_mut();
        if pipe.incoming.len() > HANDSHAKE_BYTES_MAX {
            return Err(TlsError::Protocol("the handshake is too long".to_owned()));
        }
        pipe.incoming.extend_from_slice(bytes);
        match self.phase {
            Phase::Handshake if pipe.has_record() => Ok(Progress::HelloWaiting),
            Phase::Handshake => Ok(Progress::Handshaking),
            Phase::Open | Phase::Closed => self.decrypt(plain, wire),
        }
    }

    /// Continues the handshake, and sets `peer` when it is complete.
    pub(crate) fn answer(
        &mut self,
        peer: &mut Option<Box<Peer>>,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        if !self.is_handshaking() {
            return self.decrypt(plain, wire);
        }
        let start = wire.len();
        let outcome = self.stream.accept();
        self.stream.get_mut().drain(wire);
        self.limit.reframe(wire, start);
        match outcome {
            Ok(()) => {}
            Err(error) if error.code() == ErrorCode::WANT_READ => return Ok(Progress::Handshaking),
            Err(error) => return Err(error.into()),
        }
        let ssl = self.stream.ssl();
        let verified = self.verifier.take().map_or(Ok(None), |it| verify(ssl, &it));
        let certificate = verified.inspect_err(|error| {
            // A refused client gets an alert in place of `ChangeCipherSpec` and `Finished`.
            wire.truncate(start);
            wire.extend(plain_alert(
                if let rustls::Error::InvalidCertificate(error) = error {
                    error.clone().into()
                } else {
                    AlertDescription::HandshakeFailure
                },
            ));
        })?;
        let suite = ssl
            .current_cipher()
            .and_then(openssl::ssl::SslCipherRef::standard_name);
        let protocol = ssl.selected_alpn_protocol();
        *peer = Some(Box::new(Peer {
            version: TlsVersion::Tls12,
            suite: suite.unwrap_or_default(),
            server_name: self.server_name.take(),
            protocol: protocol.map(|protocol| String::from_utf8_lossy(protocol).into()),
            resumed: false,
            identity: None,
            certificate,
        }));
        self.phase = Phase::Open;
        self.decrypt(plain, wire)
    }

    /// Encrypts `plain` and appends it to `wire`.
    pub(crate) fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        if self.phase != Phase::Open {
            return Err(TlsError::NotOpen);
        }
        let mut pieces = plain.chunks(self.limit.bytes().into());
        let written = pieces.try_for_each(|piece| self.stream.ssl_write(piece).map(drop));
        self.stream.get_mut().drain(wire);
        Ok(written?)
    }

    /// Replaces the plaintext in `staged` by its records, and returns its length.
    pub(crate) fn seal(&mut self, staged: &mut Vec<u8>) -> Result<usize, TlsError> {
        let plain = std::mem::take(staged);
        self.send(&plain, staged).map(|()| plain.len())
    }

    /// Appends a `close_notify`, once.
    pub(crate) fn close(&mut self, wire: &mut Vec<u8>) {
        if self.phase == Phase::Open {
            self.phase = Phase::Closed;
            _ = self.stream.shutdown();
            self.stream.get_mut().drain(wire);
        }
    }

    fn decrypt(&mut self, plain: &mut Vec<u8>, wire: &mut Vec<u8>) -> Result<Progress, TlsError> {
        // The error queue belongs to the thread. What another connection left there would end this one.
        drop(ErrorStack::get());
        let mut buffer = [0; RECORD_PLAIN_MAX];
        let error = loop {
            match self.stream.ssl_read(&mut buffer) {
                Ok(size) => plain.extend_from_slice(&buffer[..size]),
                Err(error) => break error,
            }
        };
        self.stream.get_mut().drain(wire);
        match error.code() {
            ErrorCode::WANT_READ => Ok(Progress::Established),
            ErrorCode::ZERO_RETURN => Ok(Progress::PeerClosed),
            _ => Err(error.into()),
        }
    }
}

/// The client's certificate, verified as in a rustls handshake.
fn verify(
    ssl: &SslRef,
    verifier: &ClientVerifier,
) -> Result<Option<ClientCertificate>, rustls::Error> {
    let Some(leaf) = ssl.peer_certificate() else {
        if verifier.required {
            verifier.log_refusal(&[], "the client sent no certificate");
            return Err(rustls::Error::NoCertificatesPresented);
        }
        return Ok(None);
    };
    let chain = iter::once(&*leaf).chain(ssl.peer_cert_chain().into_iter().flatten());
    let chain = chain.map(|it| CertificateDer::from(it.to_der().unwrap_or_default()));
    let chain: Vec<_> = chain.collect();
    verifier.verify(&chain[0], &chain[1..], UnixTime::now())?;
    // The lists of signatures and groups restrict the other key types.
    let key = leaf.public_key();
    if !key.is_ok_and(|key| key.id() != Id::RSA || (2048..=8192).contains(&key.bits())) {
        let reason = "its RSA key does not have 2048 to 8192 bits";
        verifier.log_refusal(&chain[0], reason);
        return Err(refused(reason).into());
    }
    Ok(Some(ClientCertificate::new(&chain[0], &chain[1..])))
}
