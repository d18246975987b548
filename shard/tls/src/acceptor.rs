//! What all connections of a listener share.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage, UnbufferedServerConnection};
use rustls::{ClientConfig, ServerConfig};
use zeroize::Zeroizing;

use crate::certificates::{Certificate, Certificates};
use crate::client_rules::ClientRules;
use crate::client_verifier::ClientVerifier;
use crate::hello::first_suite;
use crate::list_source::MissingLists;
use crate::ocsp::Stapled;
use crate::private_key::Passwords;
use crate::provider::provider;
use crate::psk::SharedKeys;
use crate::secret_log::{Overheard, SecretLog};
use crate::tickets::{TicketSecrets, Tickets};
use crate::witness::Witness;
use crate::{
    ClientCertificates, ListSource, Meeting, OcspError, SessionTickets, Side, TlsConnection,
    TlsError, TlsSettings, TlsSettingsError, TlsVersion, files, meeting, suites,
};

/// The longest life of a ticket, RFC 8446 section 4.6.1.
const TICKET_LIFETIME_MAX: Duration = Duration::from_hours(7 * 24);

/// Certificates, keys and rules of a listener, read and checked. Never changes; cheap to clone.
#[derive(Clone)]
pub struct TlsAcceptor(Kind);

/// What the handshakes of a listener go by.
#[derive(Clone)]
enum Kind {
    Certificates(Arc<Shared>),
    SharedKeys(Arc<SharedKeys>),
}

/// What handshakes begin with.
pub(crate) struct Shared {
    config: ServerConfig,
    /// For connections to others of the same kind, if there are any.
    client: Option<ClientConfig>,
    certificates: Arc<Certificates>,
    /// Who verifies clients' certificates, if they are asked for.
    verifier: Option<Arc<ClientVerifier>>,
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
        let drawn = match &self.0 {
            Kind::Certificates(shared) => shared.drawn.clone(),
            Kind::SharedKeys(_) => TicketSecrets::draw(),
        };
        Self::with_secrets(settings, now, drawn)
    }

    /// Begins the connection of a client that was accepted.
    #[must_use]
    pub fn accept(&self) -> TlsConnection {
        match &self.0 {
            Kind::Certificates(shared) => TlsConnection::new(Arc::clone(shared)),
            Kind::SharedKeys(keys) => TlsConnection::with_keys(Arc::clone(keys)),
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
    /// keys instead of certificates.
    #[must_use]
    pub fn config(&self) -> Option<&ServerConfig> {
        match &self.0 {
            Kind::Certificates(shared) => Some(&shared.config),
            Kind::SharedKeys(_) => None,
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
        Err(TlsError::ClientCertificate("none is expected".to_owned()))
    }

    /// When the first certificate of the server expires, from which on clients refuse it; none with shared keys.
    #[must_use]
    pub fn valid_until(&self) -> Option<SystemTime> {
        let certificates = self.certificates().iter();
        certificates.map(|certificate| certificate.until).min()
    }

    /// Whether a certificate of the server or a revocation list has expired.
    #[must_use]
    pub fn is_outdated(&self, now: SystemTime) -> bool {
        let lists_until = match &self.0 {
            Kind::Certificates(shared) => shared.lists_until,
            Kind::SharedKeys(_) => None,
        };
        let mut ends = self.valid_until().into_iter().chain(lists_until);
        ends.any(|end| end < now)
    }

    /// The CRLs that clients' certificates have named and that are not downloaded yet. The acceptor takes them from
    /// [`fetched_lists`](TlsSettings::fetched_lists) once it is made again.
    #[must_use]
    pub fn missing_lists(&self) -> BTreeSet<ListSource> {
        let Kind::Certificates(shared) = &self.0 else {
            return BTreeSet::new();
        };
        let missing = shared
            .verifier
            .as_ref()
            .and_then(|it| it.revocation.missing.as_ref());
        missing.map_or_else(BTreeSet::new, MissingLists::sources)
    }

    /// The secrets of connections since the last call, if they are [noted](TlsSettings::secrets_noted): lines of the format
    /// that began as NSS Key Log, for a file that Wireshark reads.
    #[must_use]
    pub fn take_secrets(&self) -> Vec<Zeroizing<String>> {
        let log = match &self.0 {
            Kind::Certificates(shared) => &shared.log,
            Kind::SharedKeys(keys) => &keys.log,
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
        let certificates = self.certificates().iter();
        certificates.map(|certificate| &certificate.staple)
    }

    fn certificates(&self) -> &[Certificate] {
        match &self.0 {
            Kind::Certificates(shared) => &shared.certificates.0,
            Kind::SharedKeys(_) => &[],
        }
    }

    fn with_secrets(
        settings: &TlsSettings,
        now: SystemTime,
        drawn: TicketSecrets,
    ) -> Result<Self, TlsSettingsError> {
        if settings.shared_keys.is_some() {
            let keys = SharedKeys::new(settings)?;
            return Ok(Self(Kind::SharedKeys(Arc::new(keys))));
        }
        let mut provider = provider();
        suites::restrict(&mut provider, &settings.suites, &settings.versions)?;
        let at = (now, settings.outdated_allowed);
        let passwords = Passwords::read(settings.key_passwords.as_deref())?;
        let certificates = settings
            .certificates
            .iter()
            .map(|files| files::certificate(files, (&provider, &passwords), at))
            .collect::<Result<Vec<_>, _>>()?;
        if certificates.is_empty() {
            return Err(TlsSettingsError::NoCertificate);
        }
        let certificates = Arc::new(Certificates(certificates));
        let clients = ClientRules::new(settings, now)?;
        let versions = versions(&settings.versions)?;
        let is_for_peers = matches!(settings.client_certificates, ClientCertificates::Peers(_));
        let client = clients.verifier.as_ref().filter(|_| is_for_peers);
        let client = client.map(|verifier| {
            let own = Arc::clone(&certificates.0[0].key);
            meeting::client_config(provider.clone(), own, Arc::clone(verifier))
        });
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&versions)
            .expect("each version has a suite")
            .with_client_cert_verifier(match &clients.verifier {
                Some(verifier) => Arc::clone(verifier) as Arc<dyn ClientCertVerifier>,
                None => Arc::new(NoClientAuth),
            })
            .with_cert_resolver(Arc::new(Witness::new(Arc::clone(&certificates))));
        // The operator's order if there is one. Without it each client's hello decides: in `begin`, and so does QUIC.
        config.ignore_client_order = !settings.suites.is_empty();
        config.alpn_protocols = settings
            .protocols
            .iter()
            .map(|protocol| protocol.clone().into_bytes())
            .collect();
        config.enable_secret_extraction = true;
        let log: Option<Arc<SecretLog>> = settings.secrets_noted.then(Arc::default);
        if let Some(log) = &log {
            config.key_log = log.clone();
        }
        config.session_storage = Arc::new(NoServerSessionStorage {});
        // A device has one connection, so one ticket is enough.
        config.send_tls13_tickets = 0;
        if let Some(tickets) = tickets(&settings.tickets, &drawn, &clients)? {
            config.ticketer = Arc::new(tickets);
            config.send_tls13_tickets = 1;
        }
        Ok(Self(Kind::Certificates(Arc::new(Shared {
            config,
            client,
            certificates,
            verifier: clients.verifier,
            lists_until: clients.good_until,
            log,
            drawn,
        }))))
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

fn versions(
    wanted: &[TlsVersion],
) -> Result<Vec<&'static rustls::SupportedProtocolVersion>, TlsSettingsError> {
    if wanted.is_empty() {
        return Err(TlsSettingsError::NoVersion);
    }
    let version = |version: &TlsVersion| match version {
        TlsVersion::Tls12 => &rustls::version::TLS12,
        TlsVersion::Tls13 => &rustls::version::TLS13,
    };
    Ok(wanted.iter().map(version).collect())
}

fn tickets(
    settings: &SessionTickets,
    drawn: &TicketSecrets,
    clients: &ClientRules,
) -> Result<Option<Tickets>, TlsSettingsError> {
    let (secrets, lifetime) = match settings {
        SessionTickets::Off => return Ok(None),
        SessionTickets::OwnKeys { lifetime } => (drawn.clone(), *lifetime),
        SessionTickets::KeyFile { path, lifetime } => {
            let secrets = files::ticket_secrets(path)?;
            (TicketSecrets::Shared(secrets), *lifetime)
        }
    };
    if lifetime.as_secs() == 0 || lifetime > TICKET_LIFETIME_MAX {
        return Err(TlsSettingsError::TicketLifetime);
    }
    Ok(Some(Tickets {
        secrets,
        lifetime,
        rules: clients.hash,
        good_until: clients.good_until,
    }))
}
