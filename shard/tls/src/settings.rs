//! What an operator chose for the TLS of a listener.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The TLS of one listener. Files are read by [`TlsAcceptor::new`](crate::TlsAcceptor::new).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The name of the listener, for the log.
    pub listener: String,
    /// Certificates of the server, at least one unless there are `shared_keys`. A client gets the first whose names match the one
    /// it asked for, exact names before wildcards; else, or if it asked for none, the first.
    pub certificates: Vec<CertificateFiles>,
    /// A file with the passwords of their keys, one in each line, for keys that have any.
    pub key_passwords: Option<PathBuf>,
    /// Whether a certificate of the server that has expired, or is for later, is used all the same: its clients decide.
    /// So is a revocation list, by which no client comes in.
    pub outdated_allowed: bool,
    /// Whether clients show certificates, and which are good.
    pub client_certificates: ClientCertificates,
    /// A folder of revocation lists that are fetched from where certificates name them: see
    /// [`TlsAcceptor::missing_lists`](crate::TlsAcceptor::missing_lists). With it, a client's certificate must be covered by a list.
    pub fetched_lists: Option<PathBuf>,
    /// Whether the secrets of connections are noted, with which whoever has recorded them can read them: see
    /// [`TlsAcceptor::take_secrets`](crate::TlsAcceptor::take_secrets).
    pub secrets_noted: bool,
    /// A file of the keys that clients have in common with the server (PSK), `identity:key` in each line.
    /// With it there are no certificates and no tickets.
    pub shared_keys: Option<PathBuf>,
    /// How the keys in that file are written.
    pub psk_format: PskFormat,
    /// Versions that are spoken, at least one.
    pub versions: Vec<TlsVersion>,
    /// Cipher suites by their IANA names, most wanted first; all that are secure if empty.
    pub suites: Vec<String>,
    /// Protocols for ALPN, most wanted first: `mqtt`, or `http/1.1` for WebSocket. A client that
    /// names others only is refused; one that names none is not.
    pub protocols: Vec<String>,
    /// How clients may come back without a whole handshake.
    pub tickets: SessionTickets,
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
            fetched_lists: None,
            secrets_noted: false,
            shared_keys: None,
            psk_format: PskFormat::Hex,
            versions: vec![TlsVersion::Tls13, TlsVersion::Tls12],
            suites: Vec::new(),
            protocols: vec!["mqtt".to_owned()],
            tickets: SessionTickets::default(),
            sm: None,
        }
    }

    /// Settings for servers that connect to each other, each with a certificate that `authorities` signed: TLS 1.3 and nothing
    /// older.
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

    /// Every file that these settings name: when one of them changes, it is time for a
    /// [`reload`](crate::TlsAcceptor::reload).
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
        files.extend(self.fetched_lists.as_deref());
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
    /// The certificate, then those that lead from it to a root.
    pub chain: PathBuf,
    /// Its private key: PKCS #8, PKCS #1 or SEC 1.
    pub key: PathBuf,
    /// What its issuer's OCSP responder says, which clients get with it.
    pub staple: Staple,
}

/// Where the OCSP response (DER) for a certificate is. One that has expired, or says nothing good, is given to nobody:
/// see [`TlsAcceptor::unfit_staples`](crate::TlsAcceptor::unfit_staples).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Staple {
    /// There is none.
    #[default]
    None,
    /// In a file that must be there.
    File(PathBuf),
    /// In a file that is there once somebody has asked the responder: see [`OcspQuestion`](crate::OcspQuestion).
    Fetched(PathBuf),
}

/// Whether clients show certificates, and which are good.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// They are not asked for.
    #[default]
    Off,
    /// A client may show one. One that is shown must be good.
    Optional(ClientAuthorities),
    /// Whoever connects is a server like this one, and needs a certificate for servers: one of a device is refused.
    /// With it [`TlsAcceptor::meet`](crate::TlsAcceptor::meet) works in both directions.
    Peers(ClientAuthorities),
    /// A client without a good one is refused.
    Required(ClientAuthorities),
}

/// Who signs clients' certificates, and what they revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientAuthorities {
    /// PEM files with the certificates of the authorities.
    pub roots: Vec<PathBuf>,
    /// PEM files with certificate revocation lists. If there are any, a client's certificate must be
    /// covered by one that is still valid.
    pub revocation_lists: Vec<PathBuf>,
    /// The most certificates between a client's own and a root.
    pub chain_depth_max: u8,
}

/// How clients may come back without a whole handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionTickets {
    /// They may not.
    Off,
    /// With tickets whose keys this process draws, and draws anew with each `lifetime`.
    OwnKeys {
        /// Time within which a ticket is good; up to twice as long if it was made early.
        lifetime: Duration,
    },
    /// With tickets whose keys come from a file, so that other machines take them too.
    KeyFile {
        /// One secret of 32 bytes or more per line, in hexadecimal. The first makes tickets, all open them.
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
