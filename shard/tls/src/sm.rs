//! Chinese national cryptography (SM2, SM3, SM4): TLS 1.3 with RFC 8998, and TLCP (GB/T 38636).
//!
//! A listener with [`SmSettings`] chooses the protocol by the client's hello. rustls performs
//! RFC 8998 handshakes with a provider of SM algorithms; TLCP has a handshake of its own.
//!
//! SM2 and SM3 come from `gmcrypto-core`, and SM4 from `purecrypto`, which is faster on processors without GFNI.

mod cbc;
mod direction;
mod gcm;
mod handshake;
mod keys;
mod provider;
mod suites;
mod tlcp;
mod verifier;

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::DistinguishedName;

pub(crate) use self::direction::SmDirection;
pub(crate) use self::handshake::SmHandshake;
use self::keys::{Identity, Role};
pub use self::provider::sm_provider;
pub(crate) use self::provider::{CERTIFICATE_SIGNATURE, TLS_SM4_GCM_SM3};
pub(crate) use self::suites::RFC8998_SUITE;
use self::suites::Suites;
use self::tlcp::TlcpServer;
pub(crate) use self::verifier::SmVerifier;
use crate::acceptor::{HandshakePolicy, RustlsContext};
use crate::private_key::Passwords;
use crate::x509::Fields;
use crate::{ClientCertificates, SmSettings, TlsSettings, TlsSettingsError, TlsVersion};

/// The protocols of a listener that has SM certificates.
pub(crate) struct SmListener {
    /// The listener's name, for the log.
    name: String,
    /// `None` if only SM clients are accepted.
    pub(crate) ordinary: Option<Arc<RustlsContext>>,
    pub(crate) rfc8998: Arc<RustlsContext>,
    /// Whether the configured cipher suites allow RFC 8998.
    has_rfc8998: bool,
    /// `None` without an encryption certificate or a TLCP cipher suite.
    tlcp: Option<Arc<TlcpServer>>,
    /// The validity period of the encryption certificate, if there is one.
    pub(crate) encryption_validity: Option<Range<SystemTime>>,
}

impl SmListener {
    /// Reads and checks the files of all protocols.
    pub(crate) fn new(
        settings: &TlsSettings,
        sm: &SmSettings,
        policy: &HandshakePolicy,
    ) -> Result<Self, TlsSettingsError> {
        let suites = Suites::split(&settings.suites, sm.encryption.is_some())?;
        let ordinary = TlsSettings {
            suites: suites.others,
            ..settings.clone()
        };
        let is_served = !sm.only && !settings.certificates.is_empty();
        let ordinary = is_served.then(|| RustlsContext::ordinary(&ordinary, policy));
        let ordinary = ordinary.transpose()?.map(Arc::new);

        let passwords = Passwords::read(settings.key_passwords.as_deref())?;
        let at = (policy.now, settings.outdated_allowed);
        let signing = Identity::read(&sm.signing, Role::Signing, &passwords, at)?;
        let encryption = sm.encryption.as_ref();
        let encryption =
            encryption.map(|files| Identity::read(files, Role::Encryption, &passwords, at));
        let encryption = encryption.transpose()?;

        let chain = signing.certificate.key.cert.clone();
        let rfc8998 =
            RustlsContext::sm(&for_sm_clients(settings, sm), signing.certificate, policy)?;
        let encryption_validity = encryption
            .as_ref()
            .map(|it| it.certificate.validity.clone());
        let encryption = encryption.filter(|_| !suites.tlcp.is_empty());
        let tlcp = encryption.map(|encryption| TlcpServer {
            certificates: tlcp::certificate_list(&chain, &encryption.certificate.key.cert),
            signing_key: signing.key,
            encryption_key: encryption.key,
            suites: suites.tlcp,
            protocols: settings.protocols.clone(),
            verifier: rfc8998.verifier.clone().map(SmVerifier),
            // GmSSL rejects a request that names no CA, and ECDHE needs the client's certificates.
            authorities: match rfc8998.verifier.as_ref().map(|it| it.trusted.ca_names()) {
                Some([]) | None => chain.last().and_then(|it| issuer(it)).into_iter().collect(),
                Some(names) => names.to_vec(),
            },
            log: policy.log.clone(),
        });
        Ok(Self {
            name: settings.listener.clone(),
            ordinary,
            rfc8998: Arc::new(rfc8998),
            has_rfc8998: suites.has_rfc8998,
            tlcp: tlcp.map(Arc::new),
            encryption_validity,
        })
    }
}

fn issuer(certificate: &[u8]) -> Option<DistinguishedName> {
    let fields = Fields::of(certificate).ok()?;
    Some(DistinguishedName::in_sequence(fields.issuer.value()))
}

/// `settings` as they apply to SM clients, which may have CAs of their own.
fn for_sm_clients(settings: &TlsSettings, sm: &SmSettings) -> TlsSettings {
    let mut settings = TlsSettings {
        versions: vec![TlsVersion::Tls13],
        ..settings.clone()
    };
    if let ClientCertificates::Optional(authorities) | ClientCertificates::Required(authorities) =
        &mut settings.client_certificates
        && !sm.roots.is_empty()
    {
        authorities.roots.clone_from(&sm.roots);
    }
    settings
}
