//! The TLS configuration shared by all connections of a listener.

mod build;

use std::collections::BTreeSet;
use std::ops::Range;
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
use crate::crl::Crl;
use crate::crl_source::MissingCrls;
use crate::direction::HEADER_BYTES;
use crate::hello::first_suite;
use crate::hooks::HandshakeHooks;
use crate::legacy::LegacyContext;
use crate::ocsp::Stapled;
use crate::offer::Offer;
use crate::psk::PskContext;
use crate::record_limit::RecordLimit;
use crate::secret_log::{KeyLogTee, SecretLog};
use crate::sm::SmListener;
use crate::tickets::TicketSecrets;
use crate::{
    CrlSource, MutualHandshake, OcspError, Side, TlsConnection, TlsError, TlsSettings,
    TlsSettingsError, TlsVersion, suites,
};

/// The loaded and validated certificates, keys and policy of a listener. Immutable and cheap to clone.
#[derive(Clone)]
pub struct TlsAcceptor(Kind);

/// How a listener authenticates handshakes.
#[derive(Clone)]
enum Kind {
    Certificates(Arc<RustlsContext>),
    Psk(Arc<PskContext>),
    Sm(Arc<SmListener>),
}

/// A rustls configuration with the certificates and verifier that it was built from.
pub(crate) struct RustlsContext {
    config: ServerConfig,
    /// For outgoing connections to other nodes; `None` on a client listener.
    client: Option<ClientConfig>,
    /// `None` unless the listener names suites with CBC or RSA key exchange.
    pub(crate) legacy: Option<LegacyContext>,
    /// Whether it names no others, so that `config` must not be used.
    pub(crate) is_legacy_only: bool,
    pub(crate) certificates: Arc<Certificates>,
    /// `None` if client certificates are not requested.
    pub(crate) verifier: Option<Arc<ClientVerifier>>,
    /// The earliest expiry of a current CRL.
    crls_expire_at: Option<SystemTime>,
    /// `None` unless key logging is enabled.
    pub(crate) log: Option<Arc<SecretLog>>,
    /// Generated ticket secrets, carried over on reload.
    ticket_secrets: TicketSecrets,
}

impl TlsAcceptor {
    /// Loads and validates the files in `settings`. Blocks, so it must not run on a shard.
    ///
    /// # Errors
    ///
    /// If a file is unreadable, empty or expired at `now`, a key does not match its certificate, or a cipher suite is
    /// unknown. The message names the file.
    pub fn new(settings: &TlsSettings, now: SystemTime) -> Result<Self, TlsSettingsError> {
        Self::with_secrets(settings, now, TicketSecrets::generate())
    }

    /// Builds a replacement for `self`. Session tickets stay valid unless the client certificate policy differs.
    ///
    /// # Errors
    ///
    /// As for [`new`](Self::new); `self` remains usable.
    pub fn reload(
        &self,
        settings: &TlsSettings,
        now: SystemTime,
    ) -> Result<Self, TlsSettingsError> {
        let previous = self.shared().next();
        let ticket_secrets = previous.map_or_else(TicketSecrets::generate, |shared| {
            shared.ticket_secrets.clone()
        });
        Self::with_secrets(settings, now, ticket_secrets)
    }

    /// Creates the TLS state for an accepted client.
    #[must_use]
    pub fn accept(&self) -> TlsConnection {
        match &self.0 {
            Kind::Certificates(shared) => TlsConnection::new(Arc::clone(shared)),
            Kind::Psk(keys) => TlsConnection::with_psk(Arc::clone(keys)),
            Kind::Sm(listener) => TlsConnection::with_sm(Arc::clone(listener)),
        }
    }

    /// Starts one side of a mutual TLS handshake between nodes. Returns `None` unless the acceptor was built with
    /// [`ClientCertificates::Peers`](crate::ClientCertificates::Peers).
    #[must_use]
    pub fn mutual_handshake(&self, side: Side) -> Option<MutualHandshake> {
        let Kind::Certificates(shared) = &self.0 else {
            return None;
        };
        let (client, hooks) = (shared.client.as_ref()?, shared.hooks());
        Some(match side {
            Side::Accepted => {
                let mut config = shared.config.clone();
                config.key_log = hooks.clone();
                MutualHandshake::accepted(config, hooks)
            }
            Side::Connected => {
                let mut config = client.clone();
                config.key_log = hooks.clone();
                MutualHandshake::connected(config, hooks)
            }
        })
    }

    /// The rustls configuration, for callers that drive handshakes themselves, such as QUIC. `None` with pre-shared
    /// keys, SM certificates or only legacy suites.
    #[must_use]
    pub fn config(&self) -> Option<&ServerConfig> {
        match &self.0 {
            Kind::Certificates(shared) => (!shared.is_legacy_only).then_some(&shared.config),
            Kind::Psk(_) | Kind::Sm(_) => None,
        }
    }

    /// Verifies the certificate chain of a resumed session, for callers that drive handshakes themselves.
    ///
    /// # Errors
    ///
    /// If the chain has expired since the full handshake.
    pub fn verify_resumed<'a>(
        &self,
        leaf: &'a [u8],
        intermediates: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), TlsError> {
        let Kind::Certificates(shared) = &self.0 else {
            return Ok(());
        };
        let chain = core::iter::once(leaf).chain(intermediates);
        let chain: Vec<_> = chain.map(CertificateDer::from).collect();
        Ok(shared.verify_resumed(&chain)?)
    }

    /// Verifies a client's certificate chain against the authorities and revocation lists.
    pub(crate) fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), TlsError> {
        if let Kind::Certificates(shared) = &self.0
            && let (Some(verifier), [leaf, intermediates @ ..]) = (&shared.verifier, chain)
        {
            return Ok(verifier.verify(leaf, intermediates, UnixTime::now())?);
        }
        Err(TlsError::ClientCertificate(
            "the listener does not verify client certificates".to_owned(),
        ))
    }

    /// The earliest expiry of a server certificate; `None` with pre-shared keys.
    #[must_use]
    pub fn valid_until(&self) -> Option<SystemTime> {
        self.certificate_validities().map(|it| it.end).min()
    }

    /// The validity period of each server certificate.
    pub fn certificate_validities(&self) -> impl Iterator<Item = Range<SystemTime>> {
        let encryption = match &self.0 {
            Kind::Sm(listener) => listener.encryption_validity.clone(),
            Kind::Certificates(_) | Kind::Psk(_) => None,
        };
        self.certificates()
            .map(|it| it.validity.clone())
            .chain(encryption)
    }

    /// The validity period of each configured CRL that no newer one replaces.
    pub fn crl_validities(&self) -> impl Iterator<Item = Range<SystemTime>> {
        self.verifiers().flat_map(|verifier| {
            let lists = verifier.revocation.configured.iter();
            let current = lists.filter(|it| !verifier.revocation.is_replaced(it));
            current.filter_map(Crl::validity)
        })
    }

    /// Whether a CRL lists any certificate.
    #[must_use]
    pub fn has_revocations(&self) -> bool {
        self.verifiers().any(|it| !it.revocation.revoked.is_empty())
    }

    pub(crate) fn verifiers(&self) -> impl Iterator<Item = &ClientVerifier> {
        self.shared()
            .filter_map(|shared| shared.verifier.as_deref())
    }

    /// Whether a certificate of the server or a revocation list has expired.
    #[must_use]
    pub fn is_outdated(&self, now: SystemTime) -> bool {
        let crls_expire_at = self.shared().filter_map(|shared| shared.crls_expire_at);
        let mut expiries = self.valid_until().into_iter().chain(crls_expire_at);
        expiries.any(|expiry| expiry < now)
    }

    /// The CRLs that client certificates refer to and that are not downloaded yet. The next reload reads them from
    /// [`crl_cache`](TlsSettings::crl_cache).
    #[must_use]
    pub fn missing_crls(&self) -> BTreeSet<CrlSource> {
        let missing = self
            .verifiers()
            .filter_map(|verifier| verifier.revocation.missing.as_ref());
        missing.flat_map(MissingCrls::sources).collect()
    }

    /// Takes the secrets [logged](TlsSettings::key_log_enabled) since the last call, as lines in the NSS key log format
    /// that Wireshark reads.
    #[must_use]
    pub fn take_secrets(&self) -> Vec<Zeroizing<String>> {
        let log = match &self.0 {
            Kind::Certificates(shared) => &shared.log,
            Kind::Psk(keys) => &keys.log,
            Kind::Sm(listener) => &listener.rfc8998.log,
        };
        log.as_ref().map_or_else(Vec::new, |log| log.take())
    }

    /// The OCSP response files that are not stapled, each with the reason.
    pub fn rejected_staples(&self) -> impl Iterator<Item = (&Path, OcspError)> {
        let stapled = self.staples();
        stapled.filter_map(|staple| {
            staple
                .rejected
                .as_ref()
                .map(|(path, reason)| (&**path, *reason))
        })
    }

    /// The earliest expiry of a stapled OCSP response. The caller should [`reload`](Self::reload) then, which drops it.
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

    /// The rustls configurations: for ordinary TLS, and for TLS with SM cipher suites (RFC 8998).
    fn shared(&self) -> impl Iterator<Item = &Arc<RustlsContext>> {
        let both = match &self.0 {
            Kind::Certificates(shared) => [Some(shared), None],
            Kind::Psk(_) => [None, None],
            Kind::Sm(listener) => [listener.ordinary.as_ref(), Some(&listener.rfc8998)],
        };
        both.into_iter().flatten()
    }

    fn with_secrets(
        settings: &TlsSettings,
        now: SystemTime,
        ticket_secrets: TicketSecrets,
    ) -> Result<Self, TlsSettingsError> {
        if settings.versions.contains(&TlsVersion::Tlcp) {
            return Err(TlsSettingsError::VersionWithoutSuite(TlsVersion::Tlcp));
        }
        if settings.shared_keys.is_some() {
            let keys = PskContext::new(settings)?;
            return Ok(Self(Kind::Psk(Arc::new(keys))));
        }
        let log = settings.key_log_enabled.then(Arc::default);
        let policy = HandshakePolicy {
            now,
            ticket_secrets,
            log,
        };
        Ok(Self(match &settings.sm {
            Some(sm) => Kind::Sm(Arc::new(SmListener::new(settings, sm, &policy)?)),
            None => Kind::Certificates(Arc::new(RustlsContext::ordinary(settings, &policy)?)),
        }))
    }
}

impl RustlsContext {
    /// Creates the rustls connection and its hooks for a client that has sent `hello`.
    pub(crate) fn begin(
        &self,
        hello: &[u8],
    ) -> (UnbufferedServerConnection, Arc<HandshakeHooks>, RecordLimit) {
        let hooks = self.hooks();
        let mut config = self.config.clone();
        // A client without AES hardware lists another cipher first, and its order is honoured. For other clients the
        // server's order applies.
        config.ignore_client_order |= first_suite(hello).is_some_and(suites::is_aes);
        let offer = Offer::new(hello);
        let limit = offer.record_limit();
        config.max_fragment_size = Some(HEADER_BYTES + usize::from(limit.bytes()));
        // rustls gives a ticket a nonce of 32 bytes. Common builds of wolfSSL abort at more than 8.
        if offer.is_from_wolfssl() {
            config.send_tls13_tickets = 0;
        }
        config.cert_resolver = hooks.clone();
        config.key_log = match &self.log {
            None => hooks.clone(),
            Some(log) => Arc::new(KeyLogTee {
                other: hooks.clone(),
                log: Arc::clone(log),
            }),
        };
        let connection = UnbufferedServerConnection::new(Arc::new(config))
            .expect("a record limit is a valid fragment size");
        (connection, hooks, limit)
    }

    fn hooks(&self) -> Arc<HandshakeHooks> {
        Arc::new(HandshakeHooks::new(Arc::clone(&self.certificates)))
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

    /// Checks that the certificate chain of a resumed session is still valid.
    pub(crate) fn verify_resumed(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        match (&self.verifier, chain) {
            (Some(verifier), [leaf, intermediates @ ..]) => {
                verifier.verify_resumed(leaf, intermediates, UnixTime::now())
            }
            _ => Ok(()),
        }
    }
}
