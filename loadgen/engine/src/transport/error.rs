//! User-facing transport errors.

use std::path::PathBuf;

use rustls::pki_types::pem;
use rustls::{AlertDescription, CertificateError, Error};

/// Why the transport that a plan asks for can't be set up. Nothing was connected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what is wrong")]
pub enum TransportError {
    #[error("read {what} {}: {error}", path.display())]
    Read {
        what: &'static str,
        path: PathBuf,
        error: pem::Error,
    },
    #[error("this machine knows no certificate authorities: name one with --cafile")]
    NoAuthorities,
    #[error("use {what} {}: {error}", path.display())]
    Certificate {
        what: &'static str,
        path: PathBuf,
        error: Error,
    },
    #[error("host {0} is no name that a certificate could have")]
    Name(String),
    #[error("set up TLS: {0}")]
    Tls(#[from] Error),
}

/// Why a connection failed, with what to do about it.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other errors use the library's message"
)]
pub(super) fn explain(error: &Error) -> String {
    let reason = match error {
        // A CA with the same name but a different key shows up as a bad signature.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer
            | CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => "the broker's certificate is not trusted: name its authority with --cafile".to_owned(),
        Error::InvalidCertificate(error) => {
            format!("the broker's certificate is refused: {error}")
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the broker wants a certificate: use --cert and --key".to_owned()
        }
        Error::AlertReceived(alert) => format!("the broker refuses with alert {alert:?}"),
        Error::InvalidMessage(_) => "what answers does not speak TLS".to_owned(),
        other => other.to_string(),
    };
    format!("TLS: {reason}")
}
