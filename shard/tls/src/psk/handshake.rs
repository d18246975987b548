//! Drives an OpenSSL PSK handshake through memory buffers.

use std::sync::Arc;

use openssl::ssl::{ErrorCode, NameType, SslRef, SslStream, SslVersion};
use zeroize::Zeroizing;

use super::key_block::{KeyBlock, MASTER_BYTES, RANDOM_BYTES};
use super::{PskContext, state_index, suites};
use crate::direction::{Cipher, ContentType, Direction, EXPLICIT_NONCE_BYTES, HEADER_BYTES};
use crate::handshake::{Established, Step};
use crate::hello::{Hello, find_hello};
use crate::limits::HANDSHAKE_BYTES_MAX;
use crate::offer::Offer;
use crate::pipe::Pipe;
use crate::provider::aead::NONCE_LEN;
use crate::record_limit::RecordLimit;
use crate::traffic::Traffic;
use crate::{Peer, TlsError, TlsVersion};

/// A server handshake with a pre-shared key.
pub(crate) struct PskHandshake {
    keys: Arc<PskContext>,
    /// Bytes received before the OpenSSL stream exists.
    incoming: Vec<u8>,
    /// Created when the hello is answered.
    running: Option<SslStream<Pipe>>,
    limit: RecordLimit,
}

impl PskHandshake {
    pub(crate) const fn new(keys: Arc<PskContext>) -> Self {
        Self {
            keys,
            incoming: Vec::new(),
            running: None,
            limit: RecordLimit::NONE,
        }
    }

    /// Whether the first `ClientHello` has been answered.
    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Buffers received bytes. The limit applies only to what is left of earlier reads, because a lot of application
    /// data may follow the last handshake message.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), TlsError> {
        let incoming = match &mut self.running {
            Some(running) => &mut running.get_mut().incoming,
            None => &mut self.incoming,
        };
        if incoming.len() > HANDSHAKE_BYTES_MAX {
            return Err(TlsError::Protocol("the handshake is too long".to_owned()));
        }
        incoming.extend_from_slice(bytes);
        Ok(())
    }

    /// Processes buffered records, but answers the hello and later messages only if `may_answer`.
    pub(crate) fn advance(
        &mut self,
        may_answer: bool,
        wire: &mut Vec<u8>,
    ) -> Result<Step, TlsError> {
        let stream = match &mut self.running {
            // In TLS 1.2 the key exchange is still to come.
            Some(running) if !may_answer && running.get_ref().has_record() => {
                return Ok(Step::HelloWaiting);
            }
            Some(running) => running,
            None => match find_hello(&self.incoming) {
                Hello::Partial => return Ok(Step::Waiting),
                Hello::Complete(_) if !may_answer => return Ok(Step::HelloWaiting),
                // OpenSSL rejects other input with the appropriate alert.
                Hello::Complete(_) | Hello::Other => {
                    self.limit = Offer::new(&self.incoming).record_limit();
                    let pipe = Pipe::new(std::mem::take(&mut self.incoming));
                    let stream = SslStream::new(self.keys.begin()?, pipe)?;
                    self.running.insert(stream)
                }
            },
        };
        let outcome = stream.accept();
        let pipe = stream.get_mut();
        let start = wire.len();
        pipe.drain(wire);
        self.limit.reframe(wire, start);
        match outcome {
            Ok(()) => {
                let rest = std::mem::take(&mut pipe.incoming);
                let (mut traffic, peer) = extract_session(stream.ssl(), &wire[start..])?;
                traffic.limit_records(self.limit);
                Ok(Step::Done(Box::new(Established {
                    traffic,
                    peer,
                    rest,
                })))
            }
            Err(error) if error.code() == ErrorCode::WANT_READ => Ok(Step::Waiting),
            Err(error) => Err(handshake_error(stream.ssl(), error)),
        }
    }
}

/// Extracts the keys and the peer's identity from a completed handshake. `flight` is OpenSSL's last output.
fn extract_session(ssl: &SslRef, flight: &[u8]) -> Result<(Box<Traffic>, Peer), TlsError> {
    let unsupported =
        || TlsError::Protocol("OpenSSL negotiated parameters that were not offered".to_owned());
    let suite = ssl
        .current_cipher()
        .and_then(|cipher| suites::find(cipher.standard_name()?))
        .ok_or_else(unsupported)?;
    let state = ssl.ex_data(state_index()).ok_or_else(unsupported)?;
    let (version, directions) = match ssl.version2() {
        Some(SslVersion::TLS1_3) => {
            let direction = |secret: Option<&_>| {
                secret.map(|secret: &crate::secret::Secret| {
                    Direction::from_secret(suite.cipher, secret.clone())
                })
            };
            let client = direction(state.client_secret.get());
            let server = direction(state.server_secret.get());
            (TlsVersion::Tls13, client.zip(server))
        }
        Some(SslVersion::TLS1_2) => (TlsVersion::Tls12, tls12(ssl, suite.cipher, flight)),
        _ => return Err(unsupported()),
    };
    let (client, server) = directions.ok_or_else(unsupported)?;
    // A client without a PSK identity is not authenticated.
    let identity = state.identity.clone().ok_or_else(unsupported)?;
    let peer = Peer {
        version,
        suite: suite.name,
        server_name: ssl.servername(NameType::HOST_NAME).map(Into::into),
        protocol: ssl
            .selected_alpn_protocol()
            .map(|protocol| String::from_utf8_lossy(protocol).into()),
        resumed: false,
        identity: Some(identity),
        certificate: None,
    };
    Ok((Box::new(Traffic::new(client, server)), peer))
}

/// Derives the TLS 1.2 keys of the client and the server, in that order.
fn tls12(ssl: &SslRef, cipher: Cipher, flight: &[u8]) -> Option<(Direction, Direction)> {
    let mut master = Zeroizing::new([0; MASTER_BYTES]);
    let (mut client_random, mut server_random) = ([0; RANDOM_BYTES], [0; RANDOM_BYTES]);
    let is_whole = ssl.session()?.master_key(&mut master[..]) == MASTER_BYTES
        && ssl.client_random(&mut client_random) == RANDOM_BYTES
        && ssl.server_random(&mut server_random) == RANDOM_BYTES;
    if !is_whole {
        return None;
    }
    let block = KeyBlock::new(cipher, &master, &client_random, &server_random);
    let direction = |(key, salt): (&[u8], &[u8]), explicit: [u8; EXPLICIT_NONCE_BYTES]| {
        let mut iv = [0; NONCE_LEN];
        iv[NONCE_LEN - EXPLICIT_NONCE_BYTES..].copy_from_slice(&explicit);
        iv[..salt.len()].copy_from_slice(salt);
        Direction::from_key(cipher, key, iv)
    };
    Some((
        direction(block.client(), [0; EXPLICIT_NONCE_BYTES])?,
        direction(block.server(), finished_nonce(flight)?)?,
    ))
}

/// The explicit nonce of the server's `Finished`, from which later nonces are derived. It is the last record of
/// `flight`, and the only one that OpenSSL encrypted.
fn finished_nonce(mut flight: &[u8]) -> Option<[u8; EXPLICIT_NONCE_BYTES]> {
    loop {
        let (header, rest) = flight.split_first_chunk::<HEADER_BYTES>()?;
        let [content, _, _, high, low] = *header;
        let (body, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes([high, low])))?;
        if rest.is_empty() {
            let is_handshake = content == ContentType::Handshake as u8;
            return is_handshake.then(|| body.first_chunk().copied())?;
        }
        flight = rest;
    }
}

/// Why a handshake failed, for the log.
fn handshake_error(ssl: &SslRef, error: openssl::ssl::Error) -> TlsError {
    let state = ssl.ex_data(state_index());
    if state.is_some_and(|state| state.has_unknown_identity && state.identity.is_none()) {
        return TlsError::SharedKey("its identity is unknown".to_owned());
    }
    let reason = error
        .ssl_error()
        .and_then(|stack| stack.errors().first()?.reason())
        .unwrap_or("the handshake failed");
    if state.is_some_and(|state| state.identity.is_some()) {
        return TlsError::SharedKey(reason.to_owned());
    }
    error.into()
}
