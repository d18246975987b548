//! TLS 1.3 and keys for `quinn-proto`.
//!
//! `quinn-proto` has an adapter to rustls of its own. This one differs in three things: it lets go of the
//! TLS state once the handshake is over, several kilobytes for each connection; it speaks version 2
//! of QUIC; and it chooses the cipher suite for clients to whom that is all the same.

mod client;
mod keys;
mod next_keys;
mod parameters;
mod random;
mod server;
mod session;
pub(crate) mod version;

// The library behind all cryptography that rustls does not do for us.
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

/// The only protocol spoken here (ALPN).
const PROTOCOL: &[u8] = b"mqtt";

/// Makes the tokens that let a client recognise a stateless reset.
pub(crate) fn reset_key(secret: &[u8; 32]) -> Arc<dyn HmacKey> {
    Arc::new(hmac::Key::new(hmac::HMAC_SHA256, secret))
}

/// Seals the tokens that prove a client's address.
pub(crate) fn token_key(seed: &[u8; 32]) -> Arc<dyn HandshakeTokenKey> {
    Arc::new(hkdf::Salt::new(hkdf::HKDF_SHA256, b"address tokens").extract(seed))
}

/// The suite that protects first packets, whatever is agreed on later (RFC 9001 section 5).
fn initial_suite(provider: &CryptoProvider) -> Option<Suite> {
    let mut suites = provider.cipher_suites.iter();
    suites.find_map(|suite| {
        let suite = suite.tls13()?;
        let wanted = suite.common.suite == CipherSuite::TLS13_AES_128_GCM_SHA256;
        wanted.then(|| suite.quic_suite())?
    })
}
