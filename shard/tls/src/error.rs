//! What can go wrong: with settings, and with a peer.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::TlsVersion;
use crate::files::file_label;

/// Settings that no listener can start with, each in one sentence that names the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsSettingsError {
    /// A file could not be read.
    #[error("{} cannot be read: {reason}", file_label(path))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        reason: String,
    },
    /// A file holds nothing of the kind that was expected, or something broken.
    #[error("{} holds no usable {wanted}: {reason}", file_label(path))]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What should be in it.
        wanted: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// A certificate of the server, or a revocation list, is out of date.
    #[error("{} expired at {at}", file_label(path))]
    Expired {
        /// The file.
        path: PathBuf,
        /// The end of its validity, UTC.
        at: String,
    },
    /// A certificate of the server is for later.
    #[error("{} is not valid before {at}", file_label(path))]
    NotYetValid {
        /// The file.
        path: PathBuf,
        /// The beginning of its validity, UTC.
        at: String,
    },
    /// Key and certificate do not belong together.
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
    /// Nothing to show to clients.
    #[error("a TLS listener needs a certificate")]
    NoCertificate,
    /// Clients have a key in common with the server, or there are certificates; one excludes the other.
    #[error("a TLS listener can have pre-shared keys or certificates, but not both")]
    KeysAndCertificates,
    /// OpenSSL, which handles PSK and X.509 version 1, rejects the settings.
    #[error("OpenSSL refuses the settings: {0}")]
    Library(String),
    /// Certificates of clients are asked for, but nobody is trusted to sign them.
    #[error("verifying client certificates requires a CA bundle")]
    NoAuthority,
    /// No version may be spoken.
    #[error("a TLS listener needs a version")]
    NoVersion,
    /// A cipher suite that is unknown, or known and not secure.
    #[error("the cipher suite {0} is not supported")]
    UnknownSuite(String),
    /// A version is wanted, but none of its suites.
    #[error("none of the cipher suites is for {0}")]
    VersionWithoutSuite(TlsVersion),
    /// A TLCP cipher suite is configured, but only the signing certificate.
    #[error("the cipher suite {0} needs an SM2 encryption certificate")]
    NoEncryptionCertificate(String),
    /// Tickets must live between a second and seven days (RFC 8446 section 4.6.1).
    #[error("the lifetime of session tickets must be from one second to seven days")]
    TicketLifetime,
}

/// Why a connection ended. Always fatal to it, never to its neighbours; an alert for the peer, if
/// one is due, has been appended to `wire`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The client's certificate is missing, expired, revoked, or signed by a stranger.
    #[error("client certificate refused: {0}")]
    ClientCertificate(String),
    /// The client's identity is unknown, or its key is another one.
    #[error("no matching pre-shared key: {0}")]
    SharedKey(String),
    /// Client and listener have no version, suite or protocol in common.
    #[error("negotiation with the client failed: {0}")]
    NothingInCommon(String),
    /// The peer gave up and said why: often it does not trust the server's certificate.
    #[error("the peer sent an alert: {0}")]
    PeerAlert(String),
    /// The peer sent what TLS does not allow, or something that is not TLS.
    #[error("protocol violation by the peer: {0}")]
    Protocol(String),
    /// TLS 1.2 cannot renew its keys, and these have encrypted all they may (256 GiB).
    #[error("the TLS 1.2 keys have reached their usage limit")]
    KeysWornOut,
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
            Error::InvalidCertificate(error) => Self::ClientCertificate(sentence(&error)),
            Error::NoCertificatesPresented => Self::ClientCertificate("there is none".to_owned()),
            Error::PeerIncompatible(_) | Error::NoApplicationProtocol => {
                Self::NothingInCommon(error.to_string())
            }
            Error::AlertReceived(alert) => Self::PeerAlert(format!("{alert:?}")),
            _ => Self::Protocol(error.to_string()),
        }
    }
}

/// A reason to refuse a certificate for which rustls has no variant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(&'static str);

pub(crate) fn refused(reason: &'static str) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Refused(reason))))
}

/// What is wrong with a certificate, for a person.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the rest is rare enough for the words of rustls"
)]
pub(crate) fn sentence(error: &CertificateError) -> String {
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
