//! The server's side of a TLCP handshake (GB/T 38636), without I/O: time and randomness are arguments.
//!
//! This file turns records into messages; [`Negotiation`] acts on the messages.

mod messages;
mod negotiation;
mod secret;

use std::mem;
use std::sync::Arc;

use gmcrypto_core::sm2::Sm2PrivateKey;
use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::crypto::SecureRandom;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, DistinguishedName};

use self::messages::Reader;
pub(super) use self::messages::{ClientHello, alert, certificate_list};
use self::negotiation::{Negotiation, unexpected};
use super::SmDirection;
use super::suites::TlcpSuite;
use super::verifier::SmVerifier;
use crate::TlsError;
use crate::direction::HEADER_BYTES;
use crate::fatal::{FatalError, protocol_error};
use crate::handshake::{Established, Step};
use crate::limits::{HANDSHAKE_BYTES_MAX, RECORD_PLAIN_MAX};
use crate::protection::Protection;
use crate::secret_log::SecretLog;
use crate::traffic::Traffic;

const CHANGE_CIPHER_SPEC: u8 = 20;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;

const MESSAGE_HEADER_BYTES: usize = 4;

/// What the TLCP handshakes of a listener share.
pub(super) struct TlcpServer {
    /// The entries of the `Certificate` message; the second is the encryption certificate.
    pub(super) certificates: Vec<Vec<u8>>,
    pub(super) signing_key: Sm2PrivateKey,
    pub(super) encryption_key: Sm2PrivateKey,
    /// In order of preference.
    pub(super) suites: Vec<&'static TlcpSuite>,
    /// For ALPN, in order of preference.
    pub(super) protocols: Vec<String>,
    /// `None` if client certificates are not verified.
    pub(super) verifier: Option<SmVerifier>,
    /// The CAs that a `CertificateRequest` names.
    pub(super) authorities: Vec<DistinguishedName>,
    pub(super) log: Option<Arc<SecretLog>>,
}

/// The current time and a source of random numbers.
type Environment<'a> = (UnixTime, &'a dyn SecureRandom);

/// A TLCP handshake from the first byte on.
pub(super) struct TlcpHandshake {
    server: Arc<TlcpServer>,
    /// Records that have not been read.
    incoming: Vec<u8>,
    /// Handshake messages from the records that have been read; the last may be partial.
    messages: Vec<u8>,
    /// Bytes of all records that have been read.
    read_bytes: usize,
    /// Exists once the hello is answered.
    negotiation: Option<Box<Negotiation>>,
    /// Exists from the client's `ChangeCipherSpec` on.
    receive: Option<SmDirection>,
}

impl TlcpHandshake {
    pub(super) const fn new(server: Arc<TlcpServer>) -> Self {
        Self {
            server,
            incoming: Vec::new(),
            messages: Vec::new(),
            read_bytes: 0,
            negotiation: None,
            receive: None,
        }
    }

    /// Whether the `ClientHello` has been answered.
    pub(super) const fn is_running(&self) -> bool {
        self.negotiation.is_some()
    }

    /// Buffers received bytes. The limit applies only to what is left of earlier reads, because a lot of application
    /// data may follow the last handshake message.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), TlsError> {
        if self.incoming.len() > HANDSHAKE_BYTES_MAX {
            return Err(too_long().error);
        }
        self.incoming.extend_from_slice(bytes);
        Ok(())
    }

    /// Processes buffered records. Performs public-key operations only if `may_work`.
    pub(super) fn advance(
        &mut self,
        may_work: bool,
        environment: Environment<'_>,
        wire: &mut Vec<u8>,
    ) -> Result<Step, TlsError> {
        // The server changes its cipher only when nothing can fail, so alerts are unencrypted.
        self.run(may_work, environment, wire).map_err(|fatal| {
            if let Some(description) = fatal.alert {
                alert(TLCP_RECORD_VERSION, description, wire);
            }
            fatal.error
        })
    }

    fn run(
        &mut self,
        may_work: bool,
        environment: Environment<'_>,
        wire: &mut Vec<u8>,
    ) -> Result<Step, FatalError> {
        loop {
            let Some(size) = self.whole_message()? else {
                if self.read_record()? {
                    continue;
                }
                return Ok(Step::Waiting);
            };
            if !may_work && self.receive.is_none() {
                return Ok(Step::HelloWaiting);
            }
            let message: Vec<u8> = self.messages.drain(..size).collect();
            let Some(negotiation) = &mut self.negotiation else {
                let negotiation = Negotiation::begin(&self.server, &message, environment.1, wire)?;
                self.negotiation = Some(Box::new(negotiation));
                continue;
            };
            let Some(receive) = self.receive.take() else {
                negotiation.handle_message(&self.server, &message, environment)?;
                continue;
            };
            if !self.messages.is_empty() {
                return Err(unexpected());
            }
            let (send, peer) = negotiation.finish(&message, wire)?;
            return Ok(Step::SmDone(Box::new(Established {
                traffic: Box::new(Traffic::new(receive, send)),
                peer,
                rest: mem::take(&mut self.incoming),
            })));
        }
    }

    /// The size of the first message, if it is whole.
    fn whole_message(&self) -> Result<Option<usize>, FatalError> {
        let mut reader = Reader(self.messages.get(1..).unwrap_or_default());
        match reader.length::<3>() {
            Some(length) if length > HANDSHAKE_BYTES_MAX => Err(too_long()),
            Some(length) if length <= reader.0.len() => Ok(Some(MESSAGE_HEADER_BYTES + length)),
            _ => Ok(None),
        }
    }

    /// Reads the next record; `false` if it is not whole.
    fn read_record(&mut self) -> Result<bool, FatalError> {
        let [content, major, minor, high, low, ..] = self.incoming[..] else {
            return Ok(false);
        };
        if [major, minor] != TLCP_RECORD_VERSION {
            let reason = "a record does not have version 1.1";
            return Err(protocol_error(AlertDescription::ProtocolVersion, reason));
        }
        let length = usize::from(u16::from_be_bytes([high, low]));
        if length > RECORD_PLAIN_MAX {
            let reason = "a record is too long";
            return Err(protocol_error(AlertDescription::RecordOverflow, reason));
        }
        let size = HEADER_BYTES + length;
        if self.incoming.len() < size {
            return Ok(false);
        }
        self.read_bytes += size;
        if self.read_bytes > HANDSHAKE_BYTES_MAX {
            return Err(too_long());
        }
        let mut record: Vec<u8> = self.incoming.drain(..size).collect();
        let body = match &mut self.receive {
            Some(receive) => {
                let (_, length) = receive.open(&(), &mut record, 0)?;
                &record[..length]
            }
            None => &record[HEADER_BYTES..],
        };
        match (content, body, &self.negotiation) {
            (HANDSHAKE, [_, ..], _) => self.messages.extend_from_slice(body),
            // Keys must not change inside a message, or twice.
            (CHANGE_CIPHER_SPEC, [1], Some(negotiation))
                if self.messages.is_empty() && self.receive.is_none() =>
            {
                self.receive = Some(negotiation.client_keys()?);
            }
            (ALERT, [_, description], _) => {
                let description = AlertDescription::from(*description);
                return Err(FatalError {
                    alert: None,
                    error: TlsError::PeerAlert(format!("{description:?}")),
                });
            }
            _ => return Err(unexpected()),
        }
        Ok(true)
    }
}

fn too_long() -> FatalError {
    protocol_error(AlertDescription::DecodeError, "the handshake is too long")
}
