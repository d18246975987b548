//! Errors of TLS settings and connections.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::TlsVersion;
use crate::files::file_label;

/// Invalid listener settings. Each message is one sentence, and names the file if there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsSettingsError {
    /// A file could not be read.
    #[error("{} cannot be read: {reason}", file_label(path))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error message.
        reason: String,
    },
    /// A file is malformed or lacks the expected content.
    #[error("{} holds no usable {wanted}: {reason}", file_label(path))]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The expected kind of content.
        wanted: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// A server certificate or a CRL has expired.
    #[error("{} expired at {at}", file_label(path))]
    Expired {
        /// The file.
        path: PathBuf,
        /// The end of its validity, UTC.
        at: String,
    },
    /// A server certificate is not valid yet.
    #[error("{} is not valid before {at}", file_label(path))]
    NotYetValid {
        /// The file.
        path: PathBuf,
        /// The beginning of its validity, UTC.
        at: String,
    },
    /// The private key does not match the certificate.
    #[error(
        "the key in {} does not belong to the certificate in {}",
        file_label(key),
        file_label(chain)
    )]
    KeyMismatch {
        /// The file of the key.
        key: PathBuf,
        /// The file of the certificate.
        chain: PathBuf,
    },
    /// No server certificate is configured.
    #[error("a TLS listener needs a certificate")]
    NoCertificate,
    /// Both pre-shared keys and certificates are configured.
    #[error("a TLS listener can have pre-shared keys or certificates, but not both")]
    KeysAndCertificates,
    /// OpenSSL, which handles PSK and X.509 version 1, rejects the settings.
    #[error("OpenSSL refuses the settings: {0}")]
    Library(String),
    /// Client certificates are requested, but no CA is configured.
    #[error("verifying client certificates requires a CA bundle")]
    NoAuthority,
    /// No protocol version is enabled.
    #[error("a TLS listener needs a version")]
    NoVersion,
    /// A cipher suite is unknown or insecure.
    #[error("the cipher suite {0} is not supported")]
    UnknownSuite(String),
    /// A version is enabled, but none of its cipher suites.
    #[error("none of the cipher suites is for {0}")]
    VersionWithoutSuite(TlsVersion),
    /// A TLCP cipher suite is configured, but only the signing certificate.
    #[error("the cipher suite {0} needs an SM2 encryption certificate")]
    NoEncryptionCertificate(String),
    /// Tickets must live between a second and seven days (RFC 8446 section 4.6.1).
    #[error("the lifetime of session tickets must be from one second to seven days")]
    TicketLifetime,
}

/// An error that ends one connection. Any alert for the peer has been appended to `wire`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The client certificate is missing, expired, revoked or from an untrusted CA.
    #[error("client certificate refused: {0}")]
    ClientCertificate(String),
    /// The PSK identity is unknown or the key is wrong.
    #[error("no matching pre-shared key: {0}")]
    SharedKey(String),
    /// Client and listener have no version, suite or protocol in common.
    #[error("negotiation with the client failed: {0}")]
    Incompatible(String),
    /// The peer aborted with an alert, often because it does not trust the server certificate.
    #[error("the peer sent an alert: {0}")]
    PeerAlert(String),
    /// The peer violated the protocol or does not use TLS.
    #[error("protocol violation by the peer: {0}")]
    Protocol(String),
    /// The keys have reached their usage limit (256 GiB), and TLS 1.2 has no key update.
    #[error("the TLS 1.2 keys have reached their usage limit")]
    KeysExhausted,
    /// The connection was used before it was established, or after its end.
    #[error("the connection does not carry data now")]
    NotOpen,
}

impl From<rustls::Error> for TlsError {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all other errors are breaches of the protocol"
    )]
    fn from(error: rustls::Error) -> Self {
        use rustls::Error;
        match error {
            Error::InvalidCertificate(error) => Self::ClientCertificate(describe(&error)),
            Error::NoCertificatesPresented => Self::ClientCertificate("there is none".to_owned()),
            Error::PeerIncompatible(_) | Error::NoApplicationProtocol => {
                Self::Incompatible(error.to_string())
            }
            Error::AlertReceived(alert) => Self::PeerAlert(format!("{alert:?}")),
            _ => Self::Protocol(error.to_string()),
        }
    }
}

impl From<openssl::ssl::Error> for TlsError {
    fn from(error: openssl::ssl::Error) -> Self {
        let first = error.ssl_error().and_then(|stack| stack.errors().first());
        let reason = first.and_then(openssl::error::Error::reason);
        let reason = reason.unwrap_or("the handshake failed");
        match reason {
            "no application protocol"
            | "no shared cipher"
            | "no shared signature algorithms"
            | "no suitable key share"
            | "no suitable signature algorithm"
            | "unsupported protocol"
            | "version too low" => Self::Incompatible(reason.to_owned()),
            "peer did not return a certificate" => rustls::Error::NoCertificatesPresented.into(),
            _ if reason.contains(" alert ") => Self::PeerAlert(reason.to_owned()),
            _ => Self::Protocol(reason.to_owned()),
        }
    }
}

impl From<openssl::error::ErrorStack> for TlsError {
    fn from(error: openssl::error::ErrorStack) -> Self {
        Self::Protocol(format!("OpenSSL cannot begin: {error}"))
    }
}

/// A reason to refuse a certificate for which rustls has no variant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(&'static str);

pub(crate) fn refused(reason: &'static str) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Refused(reason))))
}

/// Describes a certificate error for logs and error messages.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "rare errors keep the message of rustls"
)]
pub(crate) fn describe(error: &CertificateError) -> String {
    let known = match error {
        CertificateError::BadEncoding => "it is malformed",
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet"
        }
        CertificateError::Revoked => "it is revoked",
        CertificateError::BadSignature => "its signature does not match its issuer",
        CertificateError::UnknownIssuer => "it is not signed by a trusted CA",
        CertificateError::UnknownRevocationStatus => "no revocation list covers it",
        CertificateError::ExpiredRevocationListContext { .. } => "its revocation list expired",
        CertificateError::Other(other) => return other.to_string(),
        other => return other.to_string(),
    };
    known.to_owned()
}
