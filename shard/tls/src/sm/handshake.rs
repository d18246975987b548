//! Chooses the protocol by the client's hello, and logs SM handshakes that fail.

use std::mem;
use std::sync::Arc;

use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CipherSuite};
use tracing::info;

use super::keys::SystemRandom;
use super::tlcp::{ClientHello, TlcpHandshake, alert};
use super::{SmListener, TLS_SM4_GCM_SM3};
use crate::TlsError;
use crate::acceptor::RustlsContext;
use crate::direction::{ContentType, HEADER_BYTES};
use crate::handshake::{Handshake, Step};
use crate::hello::{Hello, find_hello};
use crate::limits::HANDSHAKE_BYTES_MAX;

/// A handshake on a listener with SM certificates, from the first byte on.
pub(crate) struct SmHandshake {
    listener: Arc<SmListener>,
    protocol: Protocol,
    /// Whether it has succeeded, or its failure has been logged.
    is_over: bool,
}

enum Protocol {
    /// The bytes received so far, too few to identify the protocol.
    Undecided(Vec<u8>),
    Ordinary(Handshake),
    Rfc8998(Handshake),
    Tlcp(Box<TlcpHandshake>),
}

impl SmHandshake {
    pub(crate) const fn new(listener: Arc<SmListener>) -> Self {
        Self {
            listener,
            protocol: Protocol::Undecided(Vec::new()),
            is_over: false,
        }
    }

    /// Whether the hello has been answered.
    pub(crate) const fn is_running(&self) -> bool {
        match &self.protocol {
            Protocol::Undecided(_) => false,
            Protocol::Ordinary(tls) | Protocol::Rfc8998(tls) => tls.is_running(),
            Protocol::Tlcp(tlcp) => tlcp.is_running(),
        }
    }

    /// Buffers received bytes.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), TlsError> {
        let pushed = match &mut self.protocol {
            Protocol::Undecided(incoming) if incoming.len() > HANDSHAKE_BYTES_MAX => {
                Err(TlsError::Protocol("the handshake is too long".to_owned()))
            }
            Protocol::Undecided(incoming) => {
                incoming.extend_from_slice(bytes);
                Ok(())
            }
            Protocol::Ordinary(tls) | Protocol::Rfc8998(tls) => tls.push(bytes),
            Protocol::Tlcp(tlcp) => tlcp.push(bytes),
        };
        pushed.inspect_err(|error| self.fail(error))
    }

    /// Processes buffered records. Performs public-key operations only if `may_work`.
    pub(crate) fn advance(&mut self, may_work: bool, wire: &mut Vec<u8>) -> Result<Step, TlsError> {
        let step = self.decide(wire).and_then(|()| match &mut self.protocol {
            Protocol::Undecided(_) => Ok(Step::Waiting),
            Protocol::Ordinary(tls) | Protocol::Rfc8998(tls) => tls.advance(may_work, wire),
            Protocol::Tlcp(tlcp) => tlcp.advance(may_work, (UnixTime::now(), &SystemRandom), wire),
        });
        match &step {
            Ok(Step::Waiting | Step::HelloWaiting) => {}
            Ok(Step::Done(_) | Step::SmDone(_) | Step::Legacy(_)) => self.is_over = true,
            Err(error) => self.fail(error),
        }
        step
    }

    /// Aborts an unfinished handshake: logs it, and sends an alert to a TLCP client.
    pub(crate) fn close(&mut self, wire: &mut Vec<u8>) {
        if self.is_over || matches!(self.protocol, Protocol::Undecided(_)) {
            return;
        }
        if matches!(self.protocol, Protocol::Tlcp(_)) {
            alert(TLCP_RECORD_VERSION, AlertDescription::DecodeError, wire);
        }
        self.fail(&TlsError::Protocol("the handshake is truncated".to_owned()));
    }

    /// Identifies the protocol, if enough bytes have arrived, and passes them to its handshake.
    fn decide(&mut self, wire: &mut Vec<u8>) -> Result<(), TlsError> {
        let Protocol::Undecided(incoming) = &mut self.protocol else {
            return Ok(());
        };
        let listener = &self.listener;
        let tls = |shared: &Arc<RustlsContext>| Handshake::new(Arc::clone(shared));
        let mut mismatch = |version, description, reason: &str| {
            alert(version, description, wire);
            Err(TlsError::Incompatible(reason.to_owned()))
        };
        let protocol = if incoming.starts_with(&[ContentType::Handshake as u8, 1]) {
            let Some(server) = &listener.tlcp else {
                let reason = "TLCP needs an encryption certificate and a TLCP cipher suite";
                return mismatch(
                    TLCP_RECORD_VERSION,
                    AlertDescription::ProtocolVersion,
                    reason,
                );
            };
            Protocol::Tlcp(Box::new(TlcpHandshake::new(Arc::clone(server))))
        } else {
            let offer = match find_hello(incoming) {
                Hello::Partial => return Ok(()),
                Hello::Complete(end) => Offer::of(&incoming[..end]),
                Hello::Other => Offer::Malformed,
            };
            match (offer, &listener.ordinary) {
                // rustls chooses the alert for a malformed hello.
                (Offer::SmFirst, _) | (Offer::SmLater | Offer::Malformed, None)
                    if listener.has_rfc8998 =>
                {
                    Protocol::Rfc8998(tls(&listener.rfc8998))
                }
                (_, Some(ordinary)) => Protocol::Ordinary(tls(ordinary)),
                (_, None) => {
                    let reason = "it offers none of the listener's SM cipher suites";
                    return mismatch([3, 3], AlertDescription::HandshakeFailure, reason);
                }
            }
        };
        let incoming = mem::take(incoming);
        self.protocol = protocol;
        self.push(&incoming)
    }

    /// Logs the first failure. The log throttles the line.
    fn fail(&mut self, error: &TlsError) {
        let is_logged = mem::replace(&mut self.is_over, true);
        if is_logged || matches!(self.protocol, Protocol::Ordinary(_)) {
            return;
        }
        let is_tlcp = matches!(self.protocol, Protocol::Tlcp(_));
        let protocol = if is_tlcp { "TLCP" } else { "TLS" };
        let (listener, reason) = (&self.listener.name, error.to_string());
        info!(
            code = "sm_handshake_failed",
            listener, protocol, reason, "Handshake with SM cryptography failed"
        );
    }
}

/// Where `TLS_SM4_GCM_SM3` is among the TLS 1.3 suites of a hello.
#[derive(Clone, Copy)]
enum Offer {
    SmFirst,
    SmLater,
    NoSm,
    Malformed,
}

impl Offer {
    /// `records` hold a whole hello.
    fn of(mut records: &[u8]) -> Self {
        let mut message = Vec::new();
        while let Some(([.., high, low], rest)) = records.split_first_chunk::<HEADER_BYTES>() {
            let (body, rest) = rest.split_at(u16::from_be_bytes([*high, *low]).into());
            message.extend_from_slice(body);
            records = rest;
        }
        let Some(hello) = message.get(4..).and_then(ClientHello::decode) else {
            return Self::Malformed;
        };
        let is_sm = |suite: u16| CipherSuite::from(suite) == TLS_SM4_GCM_SM3;
        let is_tls13 = |suite: &u16| is_sm(*suite) || (0x1301..=0x1303).contains(suite);
        match hello.suites().filter(is_tls13).position(is_sm) {
            Some(0) => Self::SmFirst,
            Some(_) => Self::SmLater,
            None => Self::NoSm,
        }
    }
}
