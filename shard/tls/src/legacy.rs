//! TLS 1.2 with CBC suites or RSA key exchange, for old modems, on OpenSSL.
//!
//! rustls sees each hello first, so only a client that has nothing better gets here. The server
//! certificate is chosen, and the client's is verified, by the same code as for rustls.

mod connection;
mod suites;

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{
    Ssl, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSessionCacheMode,
    SslVerifyMode, SslVersion,
};
use openssl::stack::Stack;
use openssl::x509::{X509, X509Name};
use rustls::sign::CertifiedKey;

pub(crate) use self::connection::LegacyConnection;
pub(crate) use self::suites::LegacySuite;
use crate::acceptor::RustlsContext;
use crate::certificates::Certificates;
use crate::client_verifier::ClientVerifier;
use crate::files::{CERTIFICATE, unusable};
use crate::offer::Offer;
use crate::private_key::{Passwords, read_key};
use crate::psk::choose_protocol;
use crate::{TlsSettings, TlsSettingsError, TlsVersion};

/// The handshake signatures that rustls accepts: none with SHA-1.
const SIGNATURES: &str = "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:RSA-PSS+SHA256:\
                          RSA-PSS+SHA384:RSA-PSS+SHA512:RSA+SHA256:RSA+SHA384:RSA+SHA512";

/// The OpenSSL context of a listener that names legacy suites.
pub(crate) struct LegacyContext {
    context: SslContext,
    suites: Vec<&'static LegacySuite>,
    certificates: Arc<Certificates>,
    /// In the order of `certificates`.
    identities: Arc<[Identity]>,
    verifier: Option<Arc<ClientVerifier>>,
}

/// A server certificate in OpenSSL's types.
struct Identity {
    chain: Vec<X509>,
    key: PKey<Private>,
    ocsp: Option<Vec<u8>>,
}

impl LegacyContext {
    /// `None` unless `settings` enable TLS 1.2 and name a legacy suite.
    pub(crate) fn new(
        settings: &TlsSettings,
        passwords: &Passwords,
        shared: &RustlsContext,
    ) -> Result<Option<Self>, TlsSettingsError> {
        let names = settings.suites.iter();
        let suites: Vec<_> = names.filter_map(|name| LegacySuite::named(name)).collect();
        if suites.is_empty() || !settings.versions.contains(&TlsVersion::Tls12) {
            return Ok(None);
        }
        let loaded = settings.certificates.iter().zip(&shared.certificates.0);
        let identities = loaded.map(|(files, certificate)| {
            let key = read_key(&files.key, passwords)?;
            Identity::new(&certificate.key, key.secret_der())
                .map_err(|error| unusable(&files.chain, CERTIFICATE, &error))
        });
        let identities: Arc<[_]> = identities.collect::<Result<_, _>>()?;
        let context = context(settings, &suites, shared, Arc::clone(&identities));
        Ok(Some(Self {
            context: context.map_err(|error| TlsSettingsError::Library(error.to_string()))?,
            suites,
            certificates: Arc::clone(&shared.certificates),
            identities,
            verifier: shared.verifier.clone(),
        }))
    }

    /// Whether the client offers one of the enabled legacy suites.
    pub(crate) fn serves(&self, offer: &Offer<'_>) -> bool {
        self.suites.iter().any(|suite| suite.is_in(offer))
    }

    /// Creates a connection that has, of each key type, the first certificate for `server_name`.
    fn begin(&self, server_name: Option<&str>) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        let mut key_types = Vec::new();
        for index in self.certificates.candidates(server_name) {
            let Identity { chain, key, .. } = &self.identities[index];
            if key_types.contains(&key.id()) {
                continue;
            }
            key_types.push(key.id());
            ssl.set_certificate(&chain[0])?;
            ssl.set_private_key(key)?;
            for intermediate in &chain[1..] {
                ssl.add_chain_cert(intermediate.clone())?;
            }
        }
        Ok(ssl)
    }
}

impl Identity {
    fn new(certified: &CertifiedKey, key: &[u8]) -> Result<Self, ErrorStack> {
        let chain = certified.cert.iter().map(|der| X509::from_der(der));
        Ok(Self {
            chain: chain.collect::<Result<_, _>>()?,
            key: PKey::private_key_from_der(key)?,
            ocsp: certified.ocsp.clone(),
        })
    }
}

fn context(
    settings: &TlsSettings,
    suites: &[&LegacySuite],
    shared: &RustlsContext,
    identities: Arc<[Identity]>,
) -> Result<SslContext, ErrorStack> {
    let mut context = SslContextBuilder::new(SslMethod::tls_server())?;
    context.set_min_proto_version(Some(SslVersion::TLS1_2))?;
    context.set_max_proto_version(Some(SslVersion::TLS1_2))?;
    // What a level excludes differs between systems. Suites, groups and signatures are listed instead.
    context.set_security_level(0);
    let names: Vec<_> = suites.iter().map(|suite| suite.openssl).collect();
    context.set_cipher_list(&names.join(":"))?;
    context.set_groups_list("X25519:P-256:P-384:P-521")?;
    context.set_sigalgs_list(SIGNATURES)?;
    // Without resumption and renegotiation, each connection has one verification of its client.
    context.set_options(
        SslOptions::CIPHER_SERVER_PREFERENCE
            | SslOptions::NO_COMPRESSION
            | SslOptions::NO_RENEGOTIATION
            | SslOptions::NO_TICKET,
    );
    context.set_session_cache_mode(SslSessionCacheMode::OFF);
    context.set_mode(SslMode::RELEASE_BUFFERS | SslMode::AUTO_RETRY);
    let protocols = settings.protocols.clone();
    context.set_alpn_select_callback(move |_, offered| choose_protocol(&protocols, offered));
    context.set_status_callback(move |ssl| {
        let mut identities = identities.iter();
        let chosen = identities.find(|it| ssl.certificate() == Some(&*it.chain[0]));
        let response = chosen.and_then(|it| it.ocsp.as_deref());
        response.map_or(Ok(false), |it| ssl.set_ocsp_status(it).map(|()| true))
    })?;
    if let Some(log) = shared.log.clone() {
        context.set_keylog_callback(move |_, line| log.append(line));
    }
    if let Some(verifier) = &shared.verifier {
        let mut names = Stack::new()?;
        for subject in verifier.trusted.hints() {
            names.push(X509Name::from_der(subject.as_ref())?)?;
        }
        context.set_client_ca_list(names);
        // OpenSSL checks that the client has the key. The connection verifies the chain.
        context.set_verify_callback(SslVerifyMode::PEER, |_, _| true);
    }
    Ok(context.build())
}
