//! Fatal connection errors with their alerts.

use rustls::AlertDescription;

use crate::TlsError;

/// An error for the caller, and the alert for the peer.
pub(crate) struct FatalError {
    /// `None` if the peer itself has aborted.
    pub(crate) alert: Option<AlertDescription>,
    pub(crate) error: TlsError,
}

/// A protocol violation by the peer, to be answered with `alert`.
pub(crate) fn protocol_error(alert: AlertDescription, reason: &str) -> FatalError {
    FatalError {
        alert: Some(alert),
        error: TlsError::Protocol(reason.to_owned()),
    }
}

/// An unencrypted record with a fatal alert.
pub(crate) fn plain_alert(alert: AlertDescription) -> [u8; 7] {
    [21, 3, 3, 0, 2, 2, alert.into()]
}
