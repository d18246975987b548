//! Translates the errors of transports into causes of refusals.

use shard_engine::RefusalCause;
use shard_quic::HandshakeError;
use shard_tls::TlsError;

/// The cause of a failed TLS or DTLS handshake.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other errors are breaches of the protocol"
)]
pub(crate) const fn of_tls(error: &TlsError) -> RefusalCause {
    match error {
        TlsError::ClientCertificate(_) => RefusalCause::TlsCertificate,
        TlsError::SharedKey(_) => RefusalCause::TlsPsk,
        TlsError::Incompatible(_) => RefusalCause::TlsIncompatible,
        TlsError::PeerAlert(_) => RefusalCause::Aborted,
        _ => RefusalCause::TlsProtocol,
    }
}

/// The cause of a failed QUIC handshake. `not_accepting` is why the listener refuses clients.
pub(crate) const fn of_quic(error: HandshakeError, not_accepting: RefusalCause) -> RefusalCause {
    match error {
        HandshakeError::Refused => not_accepting,
        HandshakeError::TooMany => RefusalCause::Overloaded,
        HandshakeError::Certificate => RefusalCause::TlsCertificate,
        HandshakeError::Incompatible => RefusalCause::TlsIncompatible,
        HandshakeError::Protocol => RefusalCause::TlsProtocol,
        HandshakeError::Aborted => RefusalCause::Aborted,
        HandshakeError::TimedOut => RefusalCause::Timeout,
    }
}
