//! TLS with pre-shared keys: RFC 4279 for TLS 1.2, and external PSKs (RFC 8446 section 4.2.11) for TLS 1.3.
//!
//! rustls does not support them, so OpenSSL performs these handshakes in memory. This crate's record layer then takes
//! over, so an idle connection costs no more than one with certificates.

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

/// The OpenSSL context of a listener with pre-shared keys.
pub(crate) struct PskContext {
    context: SslContext,
    /// `None` unless key logging is enabled.
    pub(crate) log: Option<Arc<SecretLog>>,
}

/// Values captured by OpenSSL callbacks during a handshake.
#[derive(Default)]
struct CallbackState {
    /// The identity of the most recently selected key.
    identity: Option<Box<str>>,
    /// Whether the client offered an identity that is not in the file.
    has_unknown_identity: bool,
    client_secret: OnceLock<Secret>,
    server_secret: OnceLock<Secret>,
}

impl PskContext {
    /// Loads the PSK file and builds the context.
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
        let log = settings.key_log_enabled.then(Arc::default);
        let context = context(settings, &suites, identities, log.clone());
        context
            .map(|context| Self { context, log })
            .map_err(|error| TlsSettingsError::Library(error.to_string()))
    }

    fn begin(&self) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        ssl.set_ex_data(state_index(), CallbackState::default());
        Ok(ssl)
    }
}

/// The index of [`CallbackState`] in the extra data of an OpenSSL connection.
fn state_index() -> Index<Ssl, CallbackState> {
    static INDEX: OnceLock<Index<Ssl, CallbackState>> = OnceLock::new();
    *INDEX.get_or_init(|| Ssl::new_ex_index().expect("OpenSSL has memory for one more pointer"))
}

fn context(
    settings: &TlsSettings,
    suites: &suites::CipherLists,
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
    // The list may be empty if TLS 1.2 is disabled.
    if !suites.tls12.is_empty() {
        context.set_cipher_list(&suites.tls12)?;
    }
    context.set_ciphersuites(&suites.tls13)?;
    context.set_groups_list(GROUPS)?;
    let mut options = SslOptions::NO_COMPRESSION | SslOptions::NO_RENEGOTIATION;
    // Resumption would save no signature, and would admit clients that were removed from the file.
    options |= SslOptions::NO_TICKET;
    if !settings.suites.is_empty() {
        options |= SslOptions::CIPHER_SERVER_PREFERENCE;
    }
    context.set_options(options);
    context.set_num_tickets(0)?;
    context.set_session_cache_mode(SslSessionCacheMode::OFF);
    context.set_mode(SslMode::RELEASE_BUFFERS);
    let protocols = settings.protocols.clone();
    context.set_alpn_select_callback(move |_, offered| choose_protocol(&protocols, offered));
    context.set_psk_server_callback(move |ssl, identity, key| {
        Ok(look_up_key(&identities, ssl, identity, key))
    });
    context.set_keylog_callback(move |ssl, line| {
        capture_secret(ssl, line);
        if let Some(log) = &log {
            log.append(line);
        }
    });
    Ok(context.build())
}

/// Selects the first `supported` ALPN protocol that is in `offered`, a list of length-prefixed names.
pub(crate) fn choose_protocol<'offered>(
    supported: &[String],
    offered: &'offered [u8],
) -> Result<&'offered [u8], AlpnError> {
    if supported.is_empty() {
        return Err(AlpnError::NOACK);
    }
    let chosen = supported.iter().find_map(|protocol| {
        let mut rest = offered;
        while let Some((length, tail)) = rest.split_first() {
            let (name, tail) = tail.split_at_checked(usize::from(*length))?;
            if name == protocol.as_bytes() {
                return Some(name);
            }
            rest = tail;
        }
        None
    });
    chosen.ok_or(AlpnError::ALERT_FATAL)
}

/// Writes the key of `identity` to `key`; returns its length, 0 if there is none.
fn look_up_key(
    identities: &Identities,
    ssl: &mut SslRef,
    identity: Option<&[u8]>,
    key: &mut [u8],
) -> usize {
    let is_tls12 = ssl.version2() == Some(SslVersion::TLS1_2);
    let Some(state) = ssl.ex_data_mut(state_index()) else {
        return 0;
    };
    let found = identity.and_then(|identity| identities.find(identity));
    if let Some((identity, psk)) = found
        && let Some(key) = key.get_mut(..psk.len())
    {
        key.copy_from_slice(psk);
        state.identity = Some(identity.into());
        return psk.len();
    }
    state.has_unknown_identity = true;
    state.identity = None;
    // RFC 4279 section 2: a random key makes an unknown identity fail like a wrong key, which hides which identities
    // exist. A TLS 1.3 client may offer several identities, so an unknown one is skipped instead.
    let decoy = key.get_mut(..identities::KEY_BYTES_MIN);
    let Some(decoy) = decoy.filter(|_| is_tls12) else {
        return 0;
    };
    openssl::rand::rand_bytes(decoy).map_or(0, |()| decoy.len())
}

/// Captures a TLS 1.3 traffic secret from a key log line: label, client random, secret.
fn capture_secret(ssl: &SslRef, line: &str) {
    let Some(state) = ssl.ex_data(state_index()) else {
        return;
    };
    let mut words = line.split(' ');
    let slot = match words.next() {
        Some("CLIENT_TRAFFIC_SECRET_0") => &state.client_secret,
        Some("SERVER_TRAFFIC_SECRET_0") => &state.server_secret,
        _ => return,
    };
    let secret = words.nth(1).and_then(crate::files::decode_hex);
    if let Some(secret) = secret.and_then(|secret| Secret::new(&secret)) {
        slot.get_or_init(|| secret);
    }
}
