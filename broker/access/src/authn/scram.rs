//! The server side of a SCRAM exchange, which has two messages in each direction.

mod messages;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use shard_engine::Grant;
use store_model::UnixMillis;
use subtle::ConstantTimeEq as _;

use self::messages::{ClientFinal, ClientFirst};
use super::chain::Progress;
use crate::credentials::Verifier;

/// The state between the client-first and client-final messages.
#[derive(Debug)]
pub(crate) struct Exchange {
    /// The claimed user name.
    pub(crate) name: String,
    verifier: Verifier,
    header: Box<str>,
    nonce: String,
    /// The start of `AuthMessage`: the bare client-first message and the server-first message.
    auth_message: String,
    /// Set if a backend returned the user. Otherwise local users are looked up again at the end.
    pub(crate) lookup: Option<UserLookup>,
    /// Whether the user was not found and a backend that might have it failed.
    pub(crate) has_backend_failure: bool,
}

/// The result of looking up a user in a backend.
#[derive(Debug)]
pub(crate) struct UserLookup {
    /// The grant if the exchange succeeds.
    pub(crate) grant: Grant,
    /// The time of the lookup.
    pub(crate) at: UnixMillis,
    /// The position in the chain at that time.
    pub(crate) progress: Progress,
}

/// A validated client-first message.
pub(crate) struct ClientHello<'a>(ClientFirst<'a>);

/// The user name in a client-first message; `None` if the message is malformed.
pub(crate) fn parse_username(data: &[u8]) -> Option<String> {
    Some(ClientFirst::parse(core::str::from_utf8(data).ok()?)?.name)
}

/// Parses a client-first message. `None` if it is malformed or its authorization identity is
/// another user.
pub(crate) fn begin(data: &[u8]) -> Option<ClientHello<'_>> {
    let first = ClientFirst::parse(core::str::from_utf8(data).ok()?)?;
    let is_own = first
        .authzid
        .as_ref()
        .is_none_or(|name| *name == first.name);
    is_own.then_some(ClientHello(first))
}

impl ClientHello<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// Builds the server-first message and the exchange state. An unknown user gets a decoy
    /// verifier with the parameters of `example`. `nonce` must be random.
    pub(crate) fn challenge(
        self,
        user: Option<Verifier>,
        example: &Verifier,
        (nonce, secret): (&str, &[u8]),
    ) -> (String, Exchange) {
        let ClientFirst {
            header,
            bare,
            name,
            nonce: client_nonce,
            ..
        } = self.0;
        let verifier = user.unwrap_or_else(|| Verifier::decoy(example, &name, secret));
        let nonce = format!("{client_nonce}{nonce}");
        let (salt, rounds) = (STANDARD.encode(&verifier.salt), verifier.iterations);
        let server_first = format!("r={nonce},s={salt},i={rounds}");
        let exchange = Exchange {
            auth_message: format!("{bare},{server_first}"),
            header: header.into(),
            name,
            verifier,
            nonce,
            lookup: None,
            has_backend_failure: false,
        };
        (server_first, exchange)
    }
}

impl Exchange {
    /// Whether the exchange was started with this verifier.
    pub(crate) fn uses_verifier(&self, verifier: &Verifier) -> bool {
        self.verifier == *verifier
    }
}

/// Verifies the client-final message. Returns the server-final message if the proof is valid.
pub(crate) fn verify_final(exchange: &Exchange, data: &[u8]) -> Option<String> {
    let last = ClientFinal::parse(core::str::from_utf8(data).ok()?)?;
    if last.header != exchange.header.as_bytes() || last.nonce != exchange.nonce {
        return None;
    }
    let Verifier {
        hash,
        stored_key,
        server_key,
        ..
    } = &exchange.verifier;
    let auth_message = format!("{},{}", exchange.auth_message, last.without_proof);
    let signature = hash.mac(stored_key, auth_message.as_bytes());
    if last.proof.len() != signature.len() {
        return None;
    }
    let pairs = last.proof.iter().zip(&signature);
    let client_key: Vec<u8> = pairs.map(|(proof, mask)| proof ^ mask).collect();
    let computed_key = digest::digest(hash.digest(), &client_key);
    let is_valid: bool = computed_key.as_ref().ct_eq(stored_key).into();
    let signature = hash.mac(server_key, auth_message.as_bytes());
    is_valid.then(|| format!("v={}", STANDARD.encode(signature)))
}

#[cfg(test)]
pub(crate) mod tests;
