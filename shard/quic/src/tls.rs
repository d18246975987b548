//! TLS 1.3 and keys for `quinn-proto`.
//!
//! This differs from the rustls adapter in `quinn-proto` in three ways: it frees the TLS state
//! after the handshake, saving several kilobytes per connection; it supports QUIC version 2; and it
//! uses the server's cipher suite order for clients that prefer AES.

mod client;
mod early_data;
mod keys;
mod next_keys;
mod parameters;
mod random;
mod server;
mod session;
pub(crate) mod version;

// Provides the cryptography that is used outside rustls.
use ring as provider;

use std::sync::Arc;

use provider::{hkdf, hmac};
use quinn_proto::crypto::{HandshakeTokenKey, HmacKey};
use rustls::CipherSuite;
use rustls::crypto::CryptoProvider;
use rustls::quic::Suite;

pub(crate) use client::ClientTls;
pub(crate) use random::RandomBytes;
pub(crate) use server::ServerTls;

/// The ALPN protocol that a client offers and a server prefers.
const PROTOCOL: &[u8] = b"mqtt";

/// The key from which stateless reset tokens are derived.
pub(crate) fn reset_key(secret: &[u8; 32]) -> Arc<dyn HmacKey> {
    Arc::new(hmac::Key::new(hmac::HMAC_SHA256, secret))
}

/// The key that encrypts address validation tokens.
pub(crate) fn token_key(seed: &[u8; 32]) -> Arc<dyn HandshakeTokenKey> {
    Arc::new(hkdf::Salt::new(hkdf::HKDF_SHA256, b"address tokens").extract(seed))
}

/// The cipher suite for Initial packets, regardless of the one negotiated later (RFC 9001 section
/// 5).
fn initial_suite(provider: &CryptoProvider) -> Option<Suite> {
    let mut suites = provider.cipher_suites.iter();
    suites.find_map(|suite| {
        let suite = suite.tls13()?;
        let wanted = suite.common.suite == CipherSuite::TLS13_AES_128_GCM_SHA256;
        wanted.then(|| suite.quic_suite())?
    })
}
