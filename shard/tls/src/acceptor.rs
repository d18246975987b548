//! What all connections of a listener share.

mod build;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::UnbufferedServerConnection;
use rustls::{ClientConfig, ServerConfig};
use zeroize::Zeroizing;

pub(crate) use self::build::HandshakePolicy;
use crate::certificates::{Certificate, Certificates};
use crate::client_verifier::ClientVerifier;
use crate::hello::first_suite;
use crate::list_source::MissingLists;
use crate::ocsp::Stapled;
use crate::psk::SharedKeys;
use crate::secret_log::{Overheard, SecretLog};
use crate::sm::SmListener;
use crate::tickets::TicketSecrets;
use crate::witness::Witness;
use crate::{
    ListSource, Meeting, OcspError, Side, TlsConnection, TlsError, TlsSettings, TlsSettingsError,
    TlsVersion, suites,
};

/// Certificates, keys and rules of a listener, read and checked. Never changes; cheap to clone.
#[derive(Clone)]
pub struct TlsAcceptor(Kind);

/// What the handshakes of a listener go by.
#[derive(Clone)]
enum Kind {
    Certificates(Arc<Shared>),
    SharedKeys(Arc<SharedKeys>),
    Sm(Arc<SmListener>),
}

/// What handshakes begin with.
pub(crate) struct Shared {
    config: ServerConfig,
    /// For connections to others of the same kind, if there are any.
    client: Option<ClientConfig>,
    certificates: Arc<Certificates>,
    /// Who verifies clients' certificates, if they are asked for.
    pub(crate) verifier: Option<Arc<ClientVerifier>>,
    /// When the first revocation list ends.
    lists_until: Option<SystemTime>,
    /// If secrets are noted.
    log: Option<Arc<SecretLog>>,
    /// Drawn for this acceptor or the one it took the place of.
    drawn: TicketSecrets,
}

impl TlsAcceptor {
    /// Reads and checks the files that `settings` name. Blocks: not for a shard's thread.
    ///
    /// # Errors
    ///
    /// One sentence that names the file: unreadable, empty, expired at `now`, a key that does not
    /// belong to its certificate, an unknown suite.
    pub fn new(settings: &TlsSettings, now: SystemTime) -> Result<Self, TlsSettingsError> {
        Self::with_secrets(settings, now, TicketSecrets::draw())
    }

    /// As [`new`](Self::new), in place of `self`: tickets that clients got from it stay good, unless
    /// the rules for client certificates changed.
    ///
    /// # Errors
    ///
    /// As with [`new`](Self::new); `self` goes on unchanged.
    pub fn reload(
        &self,
        settings: &TlsSettings,
        now: SystemTime,
    ) -> Result<Self, TlsSettingsError> {
        let former = self.shared().next();
        let drawn = former.map_or_else(TicketSecrets::draw, |shared| shared.drawn.clone());
        Self::with_secrets(settings, now, drawn)
    }

    /// Begins the connection of a client that was accepted.
    #[must_use]
    pub fn accept(&self) -> TlsConnection {
        match &self.0 {
            Kind::Certificates(shared) => TlsConnection::new(Arc::clone(shared)),
            Kind::SharedKeys(keys) => TlsConnection::with_keys(Arc::clone(keys)),
            Kind::Sm(listener) => TlsConnection::with_sm(Arc::clone(listener)),
        }
    }

    /// Begins one end of a connection between servers that have certificates of the same authorities; none without
    /// [`ClientCertificates::Peers`](crate::ClientCertificates::Peers).
    #[must_use]
    pub fn meet(&self, side: Side) -> Option<Meeting> {
        let Kind::Certificates(shared) = &self.0 else {
            return None;
        };
        let (client, witness) = (shared.client.as_ref()?, shared.witness());
        Some(match side {
            Side::Accepted => {
                let mut config = shared.config.clone();
                config.key_log = witness.clone();
                Meeting::accepted(config, witness)
            }
            Side::Connected => {
                let mut config = client.clone();
                config.key_log = witness.clone();
                Meeting::connected(config, witness)
            }
        })
    }

    /// The same certificates and rules for those who drive a connection by themselves; none if there are shared
    /// keys or SM certificates.
    #[must_use]
    pub fn config(&self) -> Option<&ServerConfig> {
        match &self.0 {
            Kind::Certificates(shared) => Some(&shared.config),
            Kind::SharedKeys(_) | Kind::Sm(_) => None,
        }
    }

    /// Verifies the certificates of a client again that came back with a ticket, its own and `others` that it had shown
    /// with that: for those who drive a connection by themselves.
    ///
    /// # Errors
    ///
    /// [`TlsError`]: time has passed them by.
    pub fn check_again<'a>(
        &self,
        own: &'a [u8],
        others: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), TlsError> {
        let Kind::Certificates(shared) = &self.0 else {
            return Ok(());
        };
        let chain = core::iter::once(own).chain(others);
        let chain: Vec<_> = chain.map(CertificateDer::from).collect();
        Ok(shared.check_again(&chain)?)
    }

    /// Verifies a client's certificate chain against the authorities and revocation lists.
    pub(crate) fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), TlsError> {
        if let Kind::Certificates(shared) = &self.0
            && let (Some(verifier), [own, others @ ..]) = (&shared.verifier, chain)
        {
            return Ok(verifier.verify(own, others, UnixTime::now())?);
        }
        Err(TlsError::ClientCertificate(
            "the listener does not verify client certificates".to_owned(),
        ))
    }

    /// When the first certificate of the server expires, from which on clients refuse it; none with shared keys.
    #[must_use]
    pub fn valid_until(&self) -> Option<SystemTime> {
        let encryption = match &self.0 {
            Kind::Sm(listener) => listener.encryption_until,
            Kind::Certificates(_) | Kind::SharedKeys(_) => None,
        };
        let ends = self.certificates().map(|certificate| certificate.until);
        ends.chain(encryption).min()
    }

    /// Whether a certificate of the server or a revocation list has expired.
    #[must_use]
    pub fn is_outdated(&self, now: SystemTime) -> bool {
        let lists_until = self.shared().filter_map(|shared| shared.lists_until);
        let mut ends = self.valid_until().into_iter().chain(lists_until);
        ends.any(|end| end < now)
    }

    /// The CRLs that clients' certificates have named and that are not downloaded yet. The acceptor takes them from
    /// [`fetched_lists`](TlsSettings::fetched_lists) once it is made again.
    #[must_use]
    pub fn missing_lists(&self) -> BTreeSet<ListSource> {
        let verifiers = self.shared().filter_map(|shared| shared.verifier.as_ref());
        let missing = verifiers.filter_map(|verifier| verifier.revocation.missing.as_ref());
        missing.flat_map(MissingLists::sources).collect()
    }

    /// The secrets of connections since the last call, if they are [noted](TlsSettings::secrets_noted): lines of the format
    /// that began as NSS Key Log, for a file that Wireshark reads.
    #[must_use]
    pub fn take_secrets(&self) -> Vec<Zeroizing<String>> {
        let log = match &self.0 {
            Kind::Certificates(shared) => &shared.log,
            Kind::SharedKeys(keys) => &keys.log,
            Kind::Sm(listener) => &listener.rfc8998.log,
        };
        log.as_ref().map_or_else(Vec::new, |log| log.take())
    }

    /// The OCSP responses that clients don't get although there are files for them, and why.
    pub fn unfit_staples(&self) -> impl Iterator<Item = (&Path, OcspError)> {
        let stapled = self.staples();
        stapled.filter_map(|staple| staple.unfit.as_ref().map(|(path, why)| (&**path, *why)))
    }

    /// When the first OCSP response ends that clients get. Time for a [`reload`](Self::reload), which leaves it out.
    #[must_use]
    pub fn staples_until(&self) -> Option<SystemTime> {
        self.staples().filter_map(|staple| staple.until).min()
    }

    fn staples(&self) -> impl Iterator<Item = &Stapled> {
        self.certificates().map(|certificate| &certificate.staple)
    }

    fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.shared().flat_map(|shared| &shared.certificates.0)
    }

    /// The rustls configurations: for ordinary TLS and for RFC 8998.
    fn shared(&self) -> impl Iterator<Item = &Arc<Shared>> {
        let both = match &self.0 {
            Kind::Certificates(shared) => [Some(shared), None],
            Kind::SharedKeys(_) => [None, None],
            Kind::Sm(listener) => [listener.ordinary.as_ref(), Some(&listener.rfc8998)],
        };
        both.into_iter().flatten()
    }

    fn with_secrets(
        settings: &TlsSettings,
        now: SystemTime,
        drawn: TicketSecrets,
    ) -> Result<Self, TlsSettingsError> {
        if settings.versions.contains(&TlsVersion::Tlcp) {
            return Err(TlsSettingsError::VersionWithoutSuite(TlsVersion::Tlcp));
        }
        if settings.shared_keys.is_some() {
            let keys = SharedKeys::new(settings)?;
            return Ok(Self(Kind::SharedKeys(Arc::new(keys))));
        }
        let log = settings.secrets_noted.then(Arc::default);
        let policy = HandshakePolicy { now, drawn, log };
        Ok(Self(match &settings.sm {
            Some(sm) => Kind::Sm(Arc::new(SmListener::new(settings, sm, &policy)?)),
            None => Kind::Certificates(Arc::new(Shared::ordinary(settings, &policy)?)),
        }))
    }
}

impl Shared {
    /// A handshake of rustls and who watches it, for a client whose `hello` has come.
    pub(crate) fn begin(&self, hello: &[u8]) -> (UnbufferedServerConnection, Arc<Witness>) {
        let witness = self.witness();
        let mut config = self.config.clone();
        // Who has no hardware for AES says so by what it puts first; to others the suites are alike.
        config.ignore_client_order |= first_suite(hello).is_some_and(suites::is_aes);
        config.cert_resolver = witness.clone();
        config.key_log = match &self.log {
            None => witness.clone(),
            Some(log) => Arc::new(Overheard {
                other: witness.clone(),
                log: Arc::clone(log),
            }),
        };
        let connection = UnbufferedServerConnection::new(Arc::new(config))
            .expect("the only thing it refuses is a fragment size");
        (connection, witness)
    }

    fn witness(&self) -> Arc<Witness> {
        Arc::new(Witness::new(Arc::clone(&self.certificates)))
    }

    pub(crate) const fn asks_for_certificates(&self) -> bool {
        self.verifier.is_some()
    }

    /// Logs that a client was refused because it sent no certificate.
    pub(crate) fn log_missing_certificate(&self) {
        if let Some(verifier) = &self.verifier {
            verifier.log_refusal(&[], "the client sent no certificate");
        }
    }

    /// Whether a client that came back with a ticket would still be let in with its certificates.
    pub(crate) fn check_again(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        match (&self.verifier, chain) {
            (Some(verifier), [own, others @ ..]) => {
                verifier.check_again(own, others, UnixTime::now())
            }
            _ => Ok(()),
        }
    }
}
