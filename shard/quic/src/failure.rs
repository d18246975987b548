//! Connection attempts that ended before they were established.

use std::net::SocketAddr;

use quinn_proto::ConnectionError;

use crate::limits::FAILURES_MAX;

/// The transport error code of the TLS alert 0 (RFC 9001 section 4.8).
const FIRST_ALERT: u64 = 0x100;

/// A client's failed connection attempt.
#[derive(Debug)]
pub struct FailedHandshake {
    /// The client's address, which may not have been validated.
    pub address: SocketAddr,
    /// Why it failed.
    pub error: HandshakeError,
    /// The message of the QUIC or TLS library; may be empty.
    pub detail: String,
}

/// Why a connection attempt failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeError {
    /// The endpoint is full or does not accept clients.
    Refused,
    /// An Initial packet was ignored, because too many handshakes are in progress.
    TooMany,
    /// The client certificate is missing or invalid.
    Certificate,
    /// There is no common version, cipher suite or application protocol.
    Incompatible,
    /// The client violated the protocol.
    Protocol,
    /// The client closed the connection.
    Aborted,
    /// The handshake took too long.
    TimedOut,
}

/// The failures that the caller has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Failures(pub(crate) Vec<FailedHandshake>);

impl Failures {
    pub(crate) fn add(&mut self, address: SocketAddr, error: HandshakeError) {
        self.push(address, error, String::new());
    }

    pub(crate) fn add_error(&mut self, address: SocketAddr, cause: &ConnectionError) {
        let error = match cause {
            // The alerts of RFC 8446 section 6. A certificate with a wrong signature causes 51, `decrypt_error`.
            ConnectionError::TransportError(error) => {
                match u64::from(error.code).checked_sub(FIRST_ALERT) {
                    Some(42..=46 | 48 | 49 | 51 | 116) => HandshakeError::Certificate,
                    Some(40 | 70 | 120) => HandshakeError::Incompatible,
                    _ => HandshakeError::Protocol,
                }
            }
            ConnectionError::VersionMismatch => HandshakeError::Incompatible,
            ConnectionError::ApplicationClosed(_)
            | ConnectionError::ConnectionClosed(_)
            | ConnectionError::Reset => HandshakeError::Aborted,
            ConnectionError::TimedOut => HandshakeError::TimedOut,
            ConnectionError::LocallyClosed | ConnectionError::CidsExhausted => {
                HandshakeError::Refused
            }
        };
        self.push(address, error, cause.to_string());
    }

    fn push(&mut self, address: SocketAddr, error: HandshakeError, detail: String) {
        if self.0.len() < FAILURES_MAX {
            self.0.push(FailedHandshake {
                address,
                error,
                detail,
            });
        }
    }
}
