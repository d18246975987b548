//! The TLS settings of a listener.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::TicketKeyring;

/// The TLS settings of one listener. [`TlsAcceptor::new`](crate::TlsAcceptor::new) reads the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The name of the listener, for the log.
    pub listener: String,
    /// Server certificates; at least one unless `shared_keys` is set. A client gets the first that matches its SNI
    /// name, preferring exact names to wildcards. The first certificate is the default.
    pub certificates: Vec<CertificateFiles>,
    /// A file with passwords for encrypted private keys, one per line.
    pub key_passwords: Option<PathBuf>,
    /// Load server certificates outside their validity period, and leave the decision to clients. Also load expired
    /// CRLs, which admit no client.
    pub outdated_allowed: bool,
    /// Whether client certificates are requested, and which CAs are trusted.
    pub client_certificates: ClientCertificates,
    /// The folder of CRLs downloaded from distribution points; see
    /// [`TlsAcceptor::missing_crls`](crate::TlsAcceptor::missing_crls). If set, every client certificate must be
    /// covered by a CRL.
    pub crl_cache: Option<PathBuf>,
    /// Log session secrets, which allow captured traffic to be decrypted; see
    /// [`TlsAcceptor::take_secrets`](crate::TlsAcceptor::take_secrets).
    pub key_log_enabled: bool,
    /// A file of pre-shared keys, one `identity:key` per line. It excludes certificates and session tickets.
    pub shared_keys: Option<PathBuf>,
    /// How the keys in that file are written.
    pub psk_format: PskFormat,
    /// Enabled protocol versions, at least one.
    pub versions: Vec<TlsVersion>,
    /// Cipher suites by IANA name, in order of preference. Empty enables all secure suites. Suites with CBC or RSA key
    /// exchange must be named, and serve only clients that can use no other.
    pub suites: Vec<String>,
    /// ALPN protocols in order of preference: `mqtt`, or `http/1.1` for WebSocket. A client that offers only others is
    /// refused; one without ALPN is accepted. Empty: ALPN is ignored.
    pub protocols: Vec<String>,
    /// Session resumption with tickets.
    pub tickets: SessionTickets,
    /// Keep the table of unused tickets that QUIC needs to accept 0-RTT data. A reload empties it.
    pub early_data: bool,
    /// Chinese national cryptography, beside ordinary TLS or, without `certificates`, alone.
    pub sm: Option<SmSettings>,
}

/// The SM2 certificates of a listener, for RFC 8998 and TLCP. [`TlsSettings::versions`] does not
/// apply to these protocols.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmSettings {
    /// The signing certificate.
    pub signing: CertificateFiles,
    /// The encryption certificate, which TLCP needs.
    pub encryption: Option<CertificateFiles>,
    /// CA bundles (PEM) for SM2 client certificates; if empty, those of
    /// [`TlsSettings::client_certificates`].
    pub roots: Vec<PathBuf>,
    /// Refuse clients of ordinary TLS.
    pub only: bool,
}

impl TlsSettings {
    /// Secure settings for MQTT with one certificate, open to clients without certificates.
    #[must_use]
    pub fn new(certificate: CertificateFiles) -> Self {
        Self {
            listener: String::new(),
            certificates: vec![certificate],
            key_passwords: None,
            outdated_allowed: false,
            client_certificates: ClientCertificates::Off,
            crl_cache: None,
            key_log_enabled: false,
            shared_keys: None,
            psk_format: PskFormat::Hex,
            versions: vec![TlsVersion::Tls13, TlsVersion::Tls12],
            suites: Vec::new(),
            protocols: vec!["mqtt".to_owned()],
            tickets: SessionTickets::default(),
            early_data: false,
            sm: None,
        }
    }

    /// Settings for mutual TLS between nodes whose certificates are signed by `authorities`. Only TLS 1.3 is enabled.
    #[must_use]
    pub fn for_peers(certificate: CertificateFiles, authorities: ClientAuthorities) -> Self {
        Self {
            client_certificates: ClientCertificates::Peers(authorities),
            versions: vec![TlsVersion::Tls13],
            protocols: Vec::new(),
            tickets: SessionTickets::Off,
            ..Self::new(certificate)
        }
    }

    /// All paths in the settings. A change to any of them calls for a [`reload`](crate::TlsAcceptor::reload).
    #[must_use]
    pub fn files(&self) -> Vec<&Path> {
        let mut files: Vec<&Path> = Vec::new();
        let mut certificates: Vec<_> = self.certificates.iter().collect();
        if let Some(sm) = &self.sm {
            certificates.push(&sm.signing);
            certificates.extend(&sm.encryption);
            files.extend(sm.roots.iter().map(PathBuf::as_path));
        }
        for CertificateFiles { chain, key, staple } in certificates {
            files.extend([chain.as_path(), key]);
            match staple {
                Staple::None => {}
                Staple::File(path) | Staple::Fetched(path) => files.push(path),
            }
        }
        match &self.client_certificates {
            ClientCertificates::Off => {}
            ClientCertificates::Optional(signers)
            | ClientCertificates::Peers(signers)
            | ClientCertificates::Required(signers) => {
                let named = signers.roots.iter().chain(&signers.revocation_lists);
                files.extend(named.map(PathBuf::as_path));
            }
        }
        files.extend(self.crl_cache.as_deref());
        files.extend(self.key_passwords.as_deref());
        files.extend(self.shared_keys.as_deref());
        if let SessionTickets::KeyFile { path, .. } = &self.tickets {
            files.push(path);
        }
        files
    }
}

/// How the keys in a PSK file are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PskFormat {
    /// In hexadecimal, as Mosquitto reads them.
    Hex,
    /// The characters themselves are the key, as EMQX reads them.
    Text,
}

/// One certificate of the server, as PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The leaf certificate, followed by its intermediates.
    pub chain: PathBuf,
    /// Its private key: PKCS #8, PKCS #1 or SEC 1.
    pub key: PathBuf,
    /// The OCSP response to staple.
    pub staple: Staple,
}

/// The source of a certificate's OCSP response (DER).
///
/// A response that has expired or whose status is not `good` is not stapled; see
/// [`TlsAcceptor::rejected_staples`](crate::TlsAcceptor::rejected_staples).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Staple {
    /// No stapling.
    #[default]
    None,
    /// A file that must exist.
    File(PathBuf),
    /// A cache file that exists once a response has been downloaded; see [`OcspQuery`](crate::OcspQuery).
    Fetched(PathBuf),
}

/// Whether client certificates are requested, and which CAs are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// No certificate is requested.
    #[default]
    Off,
    /// A certificate is optional, but must be valid if sent.
    Optional(ClientAuthorities),
    /// Peers are other nodes and need a server certificate; a device's client certificate is refused. Enables
    /// [`TlsAcceptor::mutual_handshake`](crate::TlsAcceptor::mutual_handshake) in both roles.
    Peers(ClientAuthorities),
    /// A valid certificate is required.
    Required(ClientAuthorities),
}

/// The CAs and CRLs that verify client certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientAuthorities {
    /// CA bundles (PEM).
    pub roots: Vec<PathBuf>,
    /// PEM files with certificate revocation lists. If there are any, a client's certificate must be
    /// covered by one that is still valid.
    pub revocation_lists: Vec<PathBuf>,
    /// Maximum number of intermediate certificates.
    pub chain_depth_max: u8,
}

/// Session resumption with tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionTickets {
    /// Resumption is disabled.
    Off,
    /// This process generates the ticket keys and rotates them every `lifetime`.
    OwnKeys {
        /// The rotation period. A ticket is valid for at least one period and at most two.
        lifetime: Duration,
    },
    /// Listeners with the same name and the same keys accept each other's tickets.
    Shared {
        /// The caller [rotates](TicketKeyring::rotate) them.
        keys: TicketKeyring,
        /// As with `OwnKeys`.
        lifetime: Duration,
    },
    /// Ticket keys are derived from a file, so that nodes with the same file accept each other's tickets.
    KeyFile {
        /// One hexadecimal secret of at least 32 bytes per line. The first encrypts tickets; all decrypt them.
        path: PathBuf,
        /// As with `OwnKeys`.
        lifetime: Duration,
    },
}

impl Default for SessionTickets {
    fn default() -> Self {
        Self::OwnKeys {
            lifetime: Duration::from_hours(6),
        }
    }
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// RFC 5246.
    Tls12,
    /// RFC 8446.
    Tls13,
    /// TLCP 1.1, GB/T 38636. It is enabled by [`SmSettings::encryption`], not as a version.
    Tlcp,
}

impl fmt::Display for TlsVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Tls12 => "TLS 1.2",
            Self::Tls13 => "TLS 1.3",
            Self::Tlcp => "TLCP",
        })
    }
}
