//! JSON Web Tokens that say who a client is, RFC 7519 and 7515.
//!
//! The key decides which algorithms are taken; what a token says about that is only compared. A claim
//! of the wrong type is invalid, never missing; `null` is missing.

use core::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};
use shard_engine::Grant;
use store_model::UnixMillis;

use super::chain::Progress;
use crate::backend::claims::Claims;
use crate::backend::{Answer, BackendId, HttpRequest, Request};
use crate::credentials::{AuthRequest, Outcome, Refusal, TokenKey};

/// Longest token that is looked at, bytes.
const TOKEN_BYTES_MAX: usize = 16 << 10;

/// What tokens have to say.
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// Whether the token stands in the user name; it stands in the password otherwise. Then the client's user
    /// name is the claim `sub`.
    pub in_username: bool,
    /// Claims that have to be there, and their text, in which `${clientid}` and `${username}` stand
    /// for the client's.
    pub claims: Vec<(Box<str>, Box<str>)>,
    /// The claim with the client's own rules.
    pub acl_claim: Box<str>,
    /// Whether a client without a token is refused; others are asked otherwise.
    pub is_required: bool,
    /// Whether the client has to go when its token expires.
    pub disconnect_after_expire: bool,
    /// How far `nbf` may be in the future, to allow for clock skew.
    pub nbf_leeway: Duration,
}

/// Why a token with a valid signature is refused. Holds no value from the token.
#[derive(Debug, thiserror::Error)]
enum ClaimError<'a> {
    #[error("the token has expired (`exp`)")]
    Expired,
    #[error("the token is not valid yet (`nbf`)")]
    Early,
    #[error("the token's claim `{0}` is invalid")]
    Invalid(&'a str),
    #[error("the token's claim `{0}` does not match `verify_claims`")]
    Mismatch(&'a str),
}

impl<'a> From<&'a str> for ClaimError<'a> {
    fn from(claim: &'a str) -> Self {
        Self::Invalid(claim)
    }
}

/// Which keys prove tokens.
#[derive(Debug)]
enum Keys {
    /// One that stays as it is.
    Own(TokenKey),
    /// Those that somebody publishes.
    Published(BackendId, HttpRequest),
}

/// An authenticator that takes tokens.
#[derive(Debug)]
pub struct Tokens {
    keys: Keys,
    settings: TokenSettings,
}

/// A token, taken apart. Nothing of it is to be believed.
struct Token<'a> {
    header: Map<String, Value>,
    algorithm: String,
    signed: &'a str,
    claims: &'a str,
    signature: Vec<u8>,
}

impl TokenSettings {
    /// Whether a token has to name the user. One that says nothing of the user name goes with any; and where
    /// the client id stands beside it, a part of one name can pass for a part of the other.
    fn names_user(&self) -> bool {
        let mut templates = self.claims.iter().map(|(_, text)| text);
        templates.any(|text| text.contains("${username}") && !text.contains("${clientid}"))
    }
}

impl Tokens {
    /// Takes the tokens that `key` proves.
    #[must_use]
    pub const fn new(key: TokenKey, settings: TokenSettings) -> Self {
        let keys = Keys::Own(key);
        Self { keys, settings }
    }

    /// Takes the tokens that one of those keys proves which a backend publishes.
    #[must_use]
    pub const fn published(
        backend: BackendId,
        request: HttpRequest,
        settings: TokenSettings,
    ) -> Self {
        let keys = Keys::Published(backend, request);
        Self { keys, settings }
    }

    /// Whether they stand in the user name.
    pub(crate) const fn in_username(&self) -> bool {
        self.settings.in_username
    }

    /// Who publishes the keys, and what he is asked for them; `None`: nobody does.
    pub(crate) const fn publisher(&self) -> Option<(BackendId, &HttpRequest)> {
        match &self.keys {
            Keys::Own(_) => None,
            Keys::Published(backend, request) => Some((*backend, request)),
        }
    }

    /// What becomes of a client that brings none.
    pub(crate) const fn without_token(&self) -> Outcome {
        if self.settings.is_required {
            Outcome::Deny(Refusal::UNKNOWN)
        } else {
            Outcome::Ignore
        }
    }

    /// What the token of a client says about it. What is no token of these keys is somebody else's.
    ///
    /// # Errors
    ///
    /// None: a backend has to be asked first.
    #[expect(
        clippy::result_large_err,
        reason = "a question is made once for each client that connects"
    )]
    pub(crate) fn judge(
        &self,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        now: UnixMillis,
    ) -> Result<Outcome, (BackendId, Request)> {
        let text = if self.settings.in_username {
            auth.username
        } else {
            let password = auth.password;
            password.and_then(|bytes| core::str::from_utf8(bytes).ok())
        };
        let Some(token) = text.and_then(Token::parse) else {
            return Ok(self.without_token());
        };
        let claims = match &self.keys {
            Keys::Own(key) => token.open(|it| key.proves(it.name(), it.bytes(), &it.signature)),
            Keys::Published(backend, request) => {
                let ask = |is_urgent| (*backend, Request::Keys(request.clone(), is_urgent));
                let keys = match progress.take() {
                    None => return Err(ask(false)),
                    Some(Some(Answer::Keys(keys))) => keys,
                    Some(_) => return Ok(Outcome::Deny(Refusal::UNANSWERED)),
                };
                let id = token.header.get("kid").and_then(Value::as_str);
                // Whoever signs with new keys has published them before.
                if !keys.has(id) && !core::mem::replace(&mut progress.has_looked_again, true) {
                    return Err(ask(true));
                }
                token.open(|it| keys.proves(id, it.name(), it.bytes(), &it.signature))
            }
        };
        let Some(claims) = claims else {
            return Ok(Outcome::Ignore);
        };
        let grant = self.grant(&claims, auth, now);
        progress.claims = Some(claims);
        Ok(match grant {
            Ok(grant) => Outcome::Allow(grant),
            Err(error) => {
                progress.cause = Some(error.to_string().into());
                Outcome::Deny(Refusal::OUTDATED)
            }
        })
    }

    fn grant(
        &self,
        claims: &Map<String, Value>,
        auth: &AuthRequest<'_>,
        now: UnixMillis,
    ) -> Result<Grant, ClaimError<'_>> {
        let claims = Claims::new(claims);
        let expires_at = claims.time("exp")?;
        if expires_at.is_some_and(|at| at <= now) {
            return Err(ClaimError::Expired);
        }
        let ahead_ms = claims
            .time("nbf")?
            .map_or(0, |at| at.0.saturating_sub(now.0));
        if Duration::from_millis(ahead_ms) > self.settings.nbf_leeway {
            return Err(ClaimError::Early);
        }
        for (name, template) in &self.settings.claims {
            let expected = auth.fill(template);
            if !expected.is_some_and(|expected| claims.matches(name, &expected)) {
                return Err(ClaimError::Mismatch(name));
            }
        }
        // The token itself is nobody's name, and a secret.
        let username = self.settings.in_username.then(|| claims.subject());
        let username = username.transpose()?;
        let names_user = match &username {
            Some(username) => !username.is_empty(),
            None => self.settings.names_user(),
        };
        Ok(Grant {
            is_user: names_user,
            username,
            superuser: claims.flag("is_superuser")?,
            rules: claims.rules(&self.settings.acl_claim)?,
            attributes: claims.attributes()?,
            expires_at: expires_at.filter(|_| self.settings.disconnect_after_expire),
            ..Grant::default()
        })
    }
}

impl<'a> Token<'a> {
    fn parse(token: &'a str) -> Option<Self> {
        if token.len() > TOKEN_BYTES_MAX {
            return None;
        }
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
        let header: Map<String, Value> = serde_json::from_slice(&decode(header)?).ok()?;
        // RFC 7515 section 4.1.11: what is marked critical has to be understood, and nothing is.
        if header.contains_key("crit") {
            return None;
        }
        Some(Self {
            algorithm: header.get("alg")?.as_str()?.to_owned(),
            header,
            signed,
            claims,
            signature: decode(signature)?,
        })
    }

    fn name(&self) -> &str {
        &self.algorithm
    }

    /// What was signed.
    const fn bytes(&self) -> &'a [u8] {
        self.signed.as_bytes()
    }

    /// The claims, if the signature is good.
    fn open(&self, is_proved: impl FnOnce(&Self) -> bool) -> Option<Map<String, Value>> {
        // Only then is anything read that the token says.
        is_proved(self).then(|| {
            let claims = URL_SAFE_NO_PAD.decode(self.claims).ok()?;
            serde_json::from_slice(&claims).ok()
        })?
    }
}

#[cfg(test)]
mod tests;
