//! Clients that have a key in common with the server instead of certificates (PSK): RFC 4279 with TLS 1.2,
//! external keys of RFC 8446 section 4.2.11 with 1.3.
//!
//! rustls cannot do it, so OpenSSL does these handshakes, in memory. What follows them is this crate's own,
//! as with rustls: an idle connection costs no more, and there is one place where records are made.

pub(crate) mod dtls;
mod handshake;
mod identities;
mod key_block;
mod suites;

use std::sync::{Arc, OnceLock};

use openssl::error::ErrorStack;
use openssl::ex_data::Index;
use openssl::ssl::{
    AlpnError, Ssl, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslRef,
    SslSessionCacheMode, SslVersion,
};

pub(crate) use self::handshake::PskHandshake;
use self::identities::Identities;
use crate::secret::Secret;
use crate::secret_log::SecretLog;
use crate::{ClientCertificates, TlsSettings, TlsSettingsError, TlsVersion};

/// Groups for the key exchange, the same as with certificates.
const GROUPS: &str = "X25519:P-256";

/// What handshakes with shared keys begin with.
pub(crate) struct SharedKeys {
    context: SslContext,
    /// If secrets are noted.
    pub(crate) log: Option<Arc<SecretLog>>,
}

/// What OpenSSL tells through callbacks while a handshake runs.
#[derive(Default)]
struct Notes {
    /// The identity whose key was taken last.
    identity: Option<Box<str>>,
    /// Whether an identity came that the file does not have.
    is_stranger: bool,
    client_secret: OnceLock<Secret>,
    server_secret: OnceLock<Secret>,
}

impl SharedKeys {
    /// Reads the file of keys that `settings` name.
    pub(crate) fn new(settings: &TlsSettings) -> Result<Self, TlsSettingsError> {
        let Some(path) = &settings.shared_keys else {
            return Err(TlsSettingsError::NoCertificate);
        };
        if !settings.certificates.is_empty()
            || settings.sm.is_some()
            || settings.client_certificates != ClientCertificates::Off
        {
            return Err(TlsSettingsError::KeysAndCertificates);
        }
        let suites = suites::choose(&settings.suites, &settings.versions)?;
        let identities = Identities::read(path, settings.psk_format)?;
        let log = settings.secrets_noted.then(Arc::default);
        let context = context(settings, &suites, identities, log.clone());
        context
            .map(|context| Self { context, log })
            .map_err(|error| TlsSettingsError::Library(error.to_string()))
    }

    fn begin(&self) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        ssl.set_ex_data(notes(), Notes::default());
        Ok(ssl)
    }
}

/// The place of [`Notes`] in a connection of OpenSSL.
fn notes() -> Index<Ssl, Notes> {
    static PLACE: OnceLock<Index<Ssl, Notes>> = OnceLock::new();
    *PLACE.get_or_init(|| Ssl::new_ex_index().expect("OpenSSL has memory for one more pointer"))
}

fn context(
    settings: &TlsSettings,
    suites: &suites::Chosen,
    identities: Identities,
    log: Option<Arc<SecretLog>>,
) -> Result<SslContext, ErrorStack> {
    let version = |version: Option<&TlsVersion>| {
        version.map(|version| match version {
            TlsVersion::Tls12 | TlsVersion::Tlcp => SslVersion::TLS1_2,
            TlsVersion::Tls13 => SslVersion::TLS1_3,
        })
    };
    let mut context = SslContextBuilder::new(SslMethod::tls_server())?;
    context.set_min_proto_version(version(settings.versions.iter().min()))?;
    context.set_max_proto_version(version(settings.versions.iter().max()))?;
    // A version that is not spoken may have none.
    if !suites.tls12.is_empty() {
        context.set_cipher_list(&suites.tls12)?;
    }
    context.set_ciphersuites(&suites.tls13)?;
    context.set_groups_list(GROUPS)?;
    let mut options = SslOptions::NO_COMPRESSION | SslOptions::NO_RENEGOTIATION;
    // There is no signature to be saved, and who was struck from the file shall not come back with a ticket.
    options |= SslOptions::NO_TICKET;
    if !settings.suites.is_empty() {
        options |= SslOptions::CIPHER_SERVER_PREFERENCE;
    }
    context.set_options(options);
    context.set_num_tickets(0)?;
    context.set_session_cache_mode(SslSessionCacheMode::OFF);
    context.set_mode(SslMode::RELEASE_BUFFERS);
    let protocols = settings.protocols.clone();
    context.set_alpn_select_callback(move |_, offered| {
        choose_protocol(&protocols, offered).ok_or(AlpnError::ALERT_FATAL)
    });
    context.set_psk_server_callback(move |ssl, identity, key| {
        Ok(give_key(&identities, ssl, identity, key))
    });
    context.set_keylog_callback(move |ssl, line| {
        note_secret(ssl, line);
        if let Some(log) = &log {
            log.note(line);
        }
    });
    Ok(context.build())
}

/// The first of `own` that is among the `offered` names, each of which stands behind its length.
fn choose_protocol<'offered>(own: &[String], offered: &'offered [u8]) -> Option<&'offered [u8]> {
    own.iter().find_map(|own| {
        let mut rest = offered;
        while let Some((length, behind)) = rest.split_first() {
            let (name, behind) = behind.split_at_checked(usize::from(*length))?;
            if name == own.as_bytes() {
                return Some(name);
            }
            rest = behind;
        }
        None
    })
}

/// Writes the key of `identity` to `key`; returns its length, 0 if there is none.
fn give_key(
    identities: &Identities,
    ssl: &mut SslRef,
    identity: Option<&[u8]>,
    key: &mut [u8],
) -> usize {
    let is_tls12 = ssl.version2() == Some(SslVersion::TLS1_2);
    let Some(notes) = ssl.ex_data_mut(notes()) else {
        return 0;
    };
    let found = identity.and_then(|identity| identities.find(identity));
    if let Some((identity, own)) = found
        && let Some(key) = key.get_mut(..own.len())
    {
        key.copy_from_slice(own);
        notes.identity = Some(identity.into());
        return own.len();
    }
    notes.is_stranger = true;
    notes.identity = None;
    // RFC 4279 section 2: a stranger fails as a wrong key does, and does not learn which identities exist.
    // Clients of TLS 1.3 may name several, of which another one can be right.
    let decoy = key.get_mut(..identities::KEY_BYTES_MIN);
    let Some(decoy) = decoy.filter(|_| is_tls12) else {
        return 0;
    };
    openssl::rand::rand_bytes(decoy).map_or(0, |()| decoy.len())
}

/// Takes the secrets of TLS 1.3 out of a line that is meant for a log: label, random number, secret.
fn note_secret(ssl: &SslRef, line: &str) {
    let Some(notes) = ssl.ex_data(notes()) else {
        return;
    };
    let mut words = line.split(' ');
    let place = match words.next() {
        Some("CLIENT_TRAFFIC_SECRET_0") => &notes.client_secret,
        Some("SERVER_TRAFFIC_SECRET_0") => &notes.server_secret,
        _ => return,
    };
    let secret = words.nth(1).and_then(crate::files::hexadecimal);
    if let Some(secret) = secret.and_then(|secret| Secret::new(&secret)) {
        place.get_or_init(|| secret);
    }
}
