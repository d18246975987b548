//! DTLS 1.2 (RFC 6347) for datagram gateways, on OpenSSL and without sockets.
//!
//! The cookie exchange is done here and keeps no state. An OpenSSL session exists only for a client
//! that has returned a cookie, and so has proved its address.

mod hello;
mod session;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{
    SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSessionCacheMode,
    SslVerifyMode, SslVersion,
};
use openssl::x509::X509;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};

use self::hello::{COOKIE_BYTES, ClientHello};
pub use self::session::{DtlsOutput, DtlsSession, DtlsState};
use crate::files::{read_certificates, read_text, unusable};
use crate::{ClientCertificates, TlsAcceptor, TlsSettings, TlsSettingsError};

/// Suites with certificates. CoAP requires CCM-8, and `LwM2M` also the CBC suite.
const CERTIFICATE_SUITES: &str = "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE-ECDSA-AES128-CCM:\
                                  ECDHE-ECDSA-AES128-CCM8:ECDHE-ECDSA-AES128-SHA256";

/// Suites with pre-shared keys.
const PSK_SUITES: &str = "ECDHE-PSK-CHACHA20-POLY1305:PSK-AES128-GCM-SHA256:PSK-AES256-GCM-SHA384:\
                          PSK-CHACHA20-POLY1305:PSK-AES128-CCM:PSK-AES128-CCM8:\
                          ECDHE-PSK-AES128-CBC-SHA256:PSK-AES128-CBC-SHA256";

/// `SSL_OP_NO_ENCRYPT_THEN_MAC`: with that extension, OpenSSL ends a session at one forged record.
const NO_ENCRYPT_THEN_MAC: SslOptions = SslOptions::from_bits_retain(1 << 19);

/// A cookie is valid in the period in which it was made and in the next.
const COOKIE_PERIOD_S: u64 = 60;

/// The keys and rules of a DTLS listener. Immutable.
pub struct DtlsAcceptor {
    context: SslContext,
    /// Verifies client certificates, exactly as on a TLS listener.
    tls: TlsAcceptor,
    cookie_key: hmac::Key,
}

/// The result of the cookie check on a datagram.
#[derive(Debug, PartialEq, Eq)]
pub enum DtlsHello {
    /// Not a `ClientHello`, or one that belongs to the existing session.
    Other,
    /// A `ClientHello` without a valid cookie. The answer is shorter than the request.
    Challenge(Vec<u8>),
    /// A `ClientHello` with a valid cookie: pass it to [`DtlsAcceptor::accept`].
    Verified,
}

impl DtlsAcceptor {
    /// Reads the files of `settings`, from which `tls` was made. Blocks.
    ///
    /// # Errors
    ///
    /// A file cannot be used, or OpenSSL refuses it.
    pub fn new(settings: &TlsSettings, tls: TlsAcceptor) -> Result<Self, TlsSettingsError> {
        let mut context = context(settings).map_err(|error| library_error(&error))?;
        if let Some(path) = &settings.shared_keys {
            crate::psk::dtls::use_keys(&mut context, path, settings.psk_format)?;
        } else {
            use_certificate(&mut context, settings)?;
        }
        let cookie_key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        Ok(Self {
            context: context.build(),
            tls,
            cookie_key: cookie_key.map_err(|error| library_error(&error))?,
        })
    }

    /// Classifies a datagram from `peer`, which may have a `session`. `uptime` is monotonic.
    #[must_use]
    pub fn inspect(
        &self,
        datagram: &[u8],
        peer: SocketAddr,
        session: Option<&DtlsSession>,
        uptime: Duration,
    ) -> DtlsHello {
        let is_new = |hello: &ClientHello<'_>| session.is_none_or(|it| it.random != *hello.random);
        let Some(hello) = ClientHello::parse(datagram).filter(is_new) else {
            return DtlsHello::Other;
        };
        let cookie = |period: u64| {
            let mut mac = hmac::Context::with_key(&self.cookie_key);
            mac.update(&period.to_be_bytes());
            mac.update(hello.random);
            mac.update(peer.to_string().as_bytes());
            mac.sign()
        };
        let period = uptime.as_secs() / COOKIE_PERIOD_S;
        let is_valid = |period| {
            hello.cookie.len() == COOKIE_BYTES
                && openssl::memcmp::eq(&cookie(period).as_ref()[..COOKIE_BYTES], hello.cookie)
        };
        if is_valid(period) || is_valid(period.wrapping_sub(1)) {
            DtlsHello::Verified
        } else {
            DtlsHello::Challenge(hello.verify_request(&cookie(period).as_ref()[..COOKIE_BYTES]))
        }
    }

    /// Begins the session for a [`DtlsHello::Verified`] datagram, which it must receive next.
    #[must_use]
    pub fn accept(&self, datagram: &[u8]) -> Option<DtlsSession> {
        DtlsSession::new(
            &self.context,
            self.tls.clone(),
            &ClientHello::parse(datagram)?,
        )
    }
}

impl core::fmt::Debug for DtlsAcceptor {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("DtlsAcceptor")
    }
}

/// A number from the kernel's cryptographic generator.
///
/// # Panics
///
/// If the kernel has none.
#[must_use]
pub fn random() -> u64 {
    let mut bytes = [0; 8];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the kernel has random numbers");
    u64::from_ne_bytes(bytes)
}

fn library_error(error: &dyn ToString) -> TlsSettingsError {
    TlsSettingsError::Library(error.to_string())
}

fn context(settings: &TlsSettings) -> Result<SslContextBuilder, ErrorStack> {
    let mut context = SslContextBuilder::new(SslMethod::dtls_server())?;
    context.set_min_proto_version(Some(SslVersion::DTLS1_2))?;
    context.set_max_proto_version(Some(SslVersion::DTLS1_2))?;
    // From OpenSSL 3.2 on, higher levels exclude CCM-8. Suites, groups and signatures are listed instead.
    context.set_security_level(0);
    context.set_cipher_list(match settings.shared_keys {
        Some(_) => PSK_SUITES,
        None => CERTIFICATE_SUITES,
    })?;
    context.set_groups_list("X25519:P-256:P-384:P-521")?;
    context.set_sigalgs_list(
        "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:RSA-PSS+SHA256:RSA-PSS+SHA384:\
         RSA+SHA256:RSA+SHA384",
    )?;
    context.set_options(
        SslOptions::COOKIE_EXCHANGE
            | SslOptions::NO_QUERY_MTU
            | SslOptions::NO_COMPRESSION
            | SslOptions::NO_RENEGOTIATION
            | SslOptions::NO_TICKET
            | NO_ENCRYPT_THEN_MAC,
    );
    context.set_session_cache_mode(SslSessionCacheMode::OFF);
    context.set_mode(SslMode::RELEASE_BUFFERS);
    // The real cookie is checked before a session exists.
    context.set_cookie_generate_cb(|_, _| Ok(1));
    context.set_cookie_verify_cb(|_, _| true);
    let mode = match settings.client_certificates {
        ClientCertificates::Off => SslVerifyMode::NONE,
        ClientCertificates::Optional(_) => SslVerifyMode::PEER,
        ClientCertificates::Peers(_) | ClientCertificates::Required(_) => {
            SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT
        }
    };
    // OpenSSL checks that the client has the key. The session verifies the chain before it passes on any data.
    context.set_verify_callback(mode, |_, _| true);
    Ok(context)
}

fn use_certificate(
    context: &mut SslContextBuilder,
    settings: &TlsSettings,
) -> Result<(), TlsSettingsError> {
    let files = settings.certificates.first();
    let files = files.ok_or(TlsSettingsError::NoCertificate)?;
    for (index, der) in read_certificates(&files.chain)?.iter().enumerate() {
        let added = X509::from_der(der).and_then(|certificate| match index {
            0 => context.set_certificate(&certificate),
            _ => context.add_extra_chain_cert(certificate),
        });
        added.map_err(|error| unusable(&files.chain, "certificate", &error))?;
    }
    let text = read_text(&files.key, "private key")?;
    let passwords = settings.key_passwords.as_deref();
    let passwords = passwords.map(|path| read_text(path, "password"));
    let passwords = passwords.transpose()?.unwrap_or_default();
    let open = |password: &str| -> Option<PKey<Private>> {
        PKey::private_key_from_pem_passphrase(text.as_bytes(), password.as_bytes()).ok()
    };
    let lines = passwords.lines().filter(|line| !line.contains('\0'));
    let mut candidates = lines.flat_map(|line| [line, line.trim_end()]).chain([""]);
    let key = candidates.find_map(open);
    let key = key.ok_or_else(|| unusable(&files.key, "private key", &"OpenSSL cannot read it"))?;
    let used = context.set_private_key(&key);
    used.map_err(|error| unusable(&files.key, "private key", &error))
}
