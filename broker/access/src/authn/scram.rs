//! The broker's side of a conversation: two messages from the client, two from us.

mod messages;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use shard_engine::Grant;
use store_model::UnixMillis;
use subtle::ConstantTimeEq as _;

use self::messages::{First, Last};
use super::chain::Progress;
use crate::credentials::Verifier;

/// What is remembered between the client's two messages.
#[derive(Debug)]
pub(crate) struct Conversation {
    /// Who the client says it is.
    pub(crate) name: String,
    verifier: Verifier,
    header: Box<str>,
    nonce: String,
    /// The first message of either side.
    signed: String,
    /// What a server has said of the user; `None`: none knows him, and those who do here are asked again.
    pub(crate) told: Option<UserLookup>,
    /// Nobody knows him, and somebody was silent who may.
    pub(crate) is_doubtful: bool,
}

/// What a server has said of a user.
#[derive(Debug)]
pub(crate) struct UserLookup {
    /// What he gets if he proves who he is.
    pub(crate) grant: Grant,
    /// When that was.
    pub(crate) at: UnixMillis,
    /// Who did not know him before.
    pub(crate) progress: Progress,
}

/// What the client has said at first.
pub(crate) struct ClientHello<'a>(First<'a>);

/// Who a client says it is that begins like this; `None`: it says nothing that can be understood.
pub(crate) fn name_in(data: &[u8]) -> Option<String> {
    Some(First::parse(core::str::from_utf8(data).ok()?)?.name)
}

/// Listens to the client's first message; `None` if it is none, or wants to act as somebody else.
pub(crate) fn begin(data: &[u8]) -> Option<ClientHello<'_>> {
    let first = First::parse(core::str::from_utf8(data).ok()?)?;
    let is_own = first
        .acts_as
        .as_ref()
        .is_none_or(|name| *name == first.name);
    is_own.then_some(ClientHello(first))
}

impl ClientHello<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// What to tell the client, and what to remember. A user whom there is not is `like` others; `nonce` is chance.
    pub(crate) fn answer(
        self,
        user: Option<Verifier>,
        like: &Verifier,
        (nonce, secret): (&str, &[u8]),
    ) -> (String, Conversation) {
        let First {
            header,
            bare,
            name,
            nonce: theirs,
            ..
        } = self.0;
        let verifier = user.unwrap_or_else(|| Verifier::of_nobody(like, &name, secret));
        let nonce = format!("{theirs}{nonce}");
        let (salt, rounds) = (STANDARD.encode(&verifier.salt), verifier.iterations);
        let ours = format!("r={nonce},s={salt},i={rounds}");
        let conversation = Conversation {
            signed: format!("{bare},{ours}"),
            header: header.into(),
            name,
            verifier,
            nonce,
            told: None,
            is_doubtful: false,
        };
        (ours, conversation)
    }
}

impl Conversation {
    /// Whether it is about the password of which this is kept.
    pub(crate) fn is_about(&self, verifier: &Verifier) -> bool {
        self.verifier == *verifier
    }
}

/// Judges the client's last message: what proves to it that we know it, or `None` if it has proved nothing.
pub(crate) fn answer(conversation: &Conversation, data: &[u8]) -> Option<String> {
    let last = Last::parse(core::str::from_utf8(data).ok()?)?;
    if last.header != conversation.header.as_bytes() || last.nonce != conversation.nonce {
        return None;
    }
    let Verifier {
        hash,
        stored_key,
        server_key,
        ..
    } = &conversation.verifier;
    let signed = format!("{},{}", conversation.signed, last.unproved);
    let signature = hash.mac(stored_key, signed.as_bytes());
    if last.proof.len() != signature.len() {
        return None;
    }
    let pairs = last.proof.iter().zip(&signature);
    let client_key: Vec<u8> = pairs.map(|(proof, sign)| proof ^ sign).collect();
    let proved = digest::digest(hash.digest(), &client_key);
    let is_known: bool = proved.as_ref().ct_eq(stored_key).into();
    let signature = hash.mac(server_key, signed.as_bytes());
    is_known.then(|| format!("v={}", STANDARD.encode(signature)))
}

#[cfg(test)]
pub(crate) mod tests;
