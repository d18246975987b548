//! Authentication with JSON Web Tokens (RFC 7519 and 7515).
//!
//! The key determines the accepted algorithms, and the token's `alg` must be one of them. A claim
//! of the wrong type is invalid, while `null` counts as absent.

mod id_token;

use core::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};
use shard_engine::Grant;
use store_model::UnixMillis;

pub use self::id_token::{ExpectedLogin, IdToken};
use super::chain::{NO_TOKEN, Progress};
use super::claim_values::{ClaimAttribute, ValuesError, claim_values};
use crate::acl::Effect;
use crate::backend::claims::Claims;
use crate::backend::{Answer, BackendId, HttpRequest, Request};
use crate::credentials::{AuthRequest, Outcome, Refusal, TokenKey};

/// Maximum token length. Longer input is not treated as a token.
const TOKEN_BYTES_MAX: usize = 16 << 10;

/// Maximum length of a header field that is quoted in a cause. A longer one is not shown.
const SHOWN_BYTES_MAX: usize = 64;

/// The settings of a JWT authenticator.
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// Whether the token is in the user name field instead of the password. If so, `sub` becomes
    /// the user name.
    pub in_username: bool,
    /// Required claims and their values, which may contain `${clientid}` and `${username}`.
    pub claims: Vec<(Box<str>, Box<str>)>,
    /// The claim that holds per-client ACL rules.
    pub acl_claim: Box<str>,
    /// Whether a client without a token is denied instead of passed to the next authenticator.
    pub is_required: bool,
    /// Whether to disconnect the client when its token expires.
    pub disconnect_after_expire: bool,
    /// How far `nbf` may be in the future, to allow for clock skew.
    pub nbf_leeway: Duration,
}

/// Why a token with a valid signature is refused. Holds no value from the token.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimError<'a> {
    #[error("the token has expired (`exp`)")]
    Expired,
    #[error("the token is not valid yet (`nbf`)")]
    NotYetValid,
    #[error("the token names an audience (`aud`), and `verify_claims` expects none")]
    UnexpectedAudience,
    #[error("the token's claim `{0}` is invalid")]
    Invalid(&'a str),
    #[error("the token's claim `{0}` does not match `verify_claims`")]
    Mismatch(&'a str),
    #[error("the token's claim `{0}` does not match `claims_contain`")]
    NotContained(&'a str),
    #[error("{0}")]
    Values(ValuesError<'a>),
}

impl<'a> From<&'a str> for ClaimError<'a> {
    fn from(claim: &'a str) -> Self {
        Self::Invalid(claim)
    }
}

/// The source of the verification keys.
#[derive(Debug)]
enum Keys {
    /// A configured key.
    Static(TokenKey),
    /// A JWKS endpoint.
    Jwks(BackendId, HttpRequest),
}

/// A JWT authenticator.
#[derive(Debug)]
pub struct Tokens {
    keys: Keys,
    settings: TokenSettings,
    attributes: Vec<ClaimAttribute>,
    /// Paths of claims, each with a value that it must contain.
    members: Vec<(String, String)>,
    /// The effect on topics that are missing from a token's lists of allowed topics.
    unlisted: Option<Effect>,
}

/// A parsed token whose signature has not been verified.
struct Token<'a> {
    header: Map<String, Value>,
    algorithm: String,
    signed: &'a str,
    claims: &'a str,
    signature: Vec<u8>,
}

impl TokenSettings {
    /// Whether a required claim binds the token to the user name. A claim that also contains the
    /// client ID does not, because the client could shift the boundary between the two.
    fn verifies_username(&self) -> bool {
        let mut templates = self.claims.iter().map(|(_, text)| text);
        templates.any(|text| text.contains("${username}") && !text.contains("${clientid}"))
    }
}

impl Tokens {
    /// Creates an authenticator that verifies tokens with `key`.
    #[must_use]
    pub const fn new(key: TokenKey, settings: TokenSettings) -> Self {
        let keys = Keys::Static(key);
        Self {
            keys,
            settings,
            attributes: Vec::new(),
            members: Vec::new(),
            unlisted: None,
        }
    }

    /// Creates an authenticator that fetches its keys from a JWKS endpoint.
    #[must_use]
    pub const fn with_jwks(
        backend: BackendId,
        request: HttpRequest,
        settings: TokenSettings,
    ) -> Self {
        let keys = Keys::Jwks(backend, request);
        Self {
            keys,
            settings,
            attributes: Vec::new(),
            members: Vec::new(),
            unlisted: None,
        }
    }

    /// Reads these client attributes from each token.
    #[must_use]
    pub fn with_attributes(mut self, attributes: &[ClaimAttribute]) -> Self {
        self.attributes = attributes.to_vec();
        self
    }

    /// Requires that the claim at each path has the value or, as a list, contains it.
    #[must_use]
    pub fn with_required_members(
        mut self,
        members: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        self.members.extend(members);
        self
    }

    /// Sets whether a token with lists of allowed topics denies all others. Otherwise the ACL sources decide about them.
    #[must_use]
    pub fn deny_unlisted_topics(mut self, denies: bool) -> Self {
        self.unlisted = denies.then_some(Effect::Deny);
        self
    }

    /// Whether the token is in the user name field.
    pub(crate) const fn in_username(&self) -> bool {
        self.settings.in_username
    }

    /// The JWKS backend and its request; `None` for a configured key.
    pub(crate) const fn jwks_endpoint(&self) -> Option<(BackendId, &HttpRequest)> {
        match &self.keys {
            Keys::Static(_) => None,
            Keys::Jwks(backend, request) => Some((*backend, request)),
        }
    }

    /// The outcome for a client that sends no token.
    pub(crate) const fn without_token(&self) -> Outcome {
        if self.settings.is_required {
            Outcome::Deny(Refusal::UNKNOWN)
        } else {
            Outcome::Ignore
        }
    }

    /// Authenticates a client by its token. A token that no key verifies is left to the next
    /// authenticator.
    ///
    /// # Errors
    ///
    /// The request to send first, if keys must be fetched.
    #[expect(clippy::result_large_err, reason = "created only once per connection")]
    pub(crate) fn authenticate(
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
            progress.lacks_token = true;
            if self.settings.is_required {
                progress.cause = Some(NO_TOKEN.into());
            }
            return Ok(self.without_token());
        };
        let claims = match &self.keys {
            Keys::Static(key) => token.verified_claims(|it| {
                key.verify(it.algorithm(), it.signing_input(), &it.signature)
            }),
            Keys::Jwks(backend, request) => {
                let ask = |is_refresh| (*backend, Request::Keys(request.clone(), is_refresh));
                let keys = match progress.take_answer() {
                    None => return Err(ask(false)),
                    Some(Some(Answer::Keys(keys))) => keys,
                    Some(_) => return Ok(Outcome::Deny(Refusal::UNAVAILABLE)),
                };
                let id = token.header.get("kid").and_then(Value::as_str);
                // An unknown key ID suggests a key rotation, so refresh the set once.
                if !keys.has(id) {
                    if !core::mem::replace(&mut progress.has_refreshed_keys, true) {
                        return Err(ask(true));
                    }
                    let id = shown(id.unwrap_or_default());
                    let cause = format!("the token's key ID `{id}` (`kid`) is not in the key set");
                    progress.token_causes.push(cause);
                    return Ok(Outcome::Ignore);
                }
                token.verified_claims(|it| {
                    keys.verify(id, it.algorithm(), it.signing_input(), &it.signature)
                })
            }
        };
        let Some(claims) = claims else {
            let algorithm = shown(token.algorithm());
            let cause = format!("the token's signature (`{algorithm}`) does not match the key");
            progress.token_causes.push(cause);
            return Ok(Outcome::Ignore);
        };
        let grant = self.grant(&claims, auth, now);
        progress.claims = Some(claims);
        Ok(match grant {
            Ok(grant) => Outcome::Allow(grant),
            Err(error) => {
                progress.cause = Some(error.to_string().into());
                Outcome::Deny(Refusal::STALE)
            }
        })
    }

    fn expects_audience(&self) -> bool {
        self.settings
            .claims
            .iter()
            .any(|(name, _)| &**name == "aud")
            || self.members.iter().any(|(path, _)| path == "aud")
    }

    /// Validates the claims of a token whose signature is verified, and returns what they grant.
    fn grant(
        &self,
        fields: &Map<String, Value>,
        auth: &AuthRequest<'_>,
        now: UnixMillis,
    ) -> Result<Grant, ClaimError<'_>> {
        let claims = Claims::new(fields);
        let expires_at = claims.time("exp")?;
        if expires_at.is_some_and(|at| at <= now) {
            return Err(ClaimError::Expired);
        }
        let ahead_ms = claims
            .time("nbf")?
            .map_or(0, |at| at.0.saturating_sub(now.0));
        if Duration::from_millis(ahead_ms) > self.settings.nbf_leeway {
            return Err(ClaimError::NotYetValid);
        }
        // RFC 7519 section 4.1.3.
        if fields.get("aud").is_some_and(|it| !it.is_null()) && !self.expects_audience() {
            return Err(ClaimError::UnexpectedAudience);
        }
        for (name, template) in &self.settings.claims {
            let expected = auth.fill(template);
            if !expected.is_some_and(|expected| claims.matches(name, &expected)) {
                return Err(ClaimError::Mismatch(name));
            }
        }
        for (path, member) in &self.members {
            let values = claim_values(fields, path).map_err(ClaimError::Values)?;
            if !values.contains(member) {
                return Err(ClaimError::NotContained(path));
            }
        }
        let mut grant = claims.grant_with_attributes()?;
        for attribute in &self.attributes {
            attribute
                .read(fields, &mut grant.attributes)
                .map_err(ClaimError::Values)?;
        }
        // The token is a secret and must not remain the user name.
        let username = self.settings.in_username.then(|| claims.subject());
        let username = username.transpose()?;
        let verifies_username = match &username {
            Some(username) => !username.is_empty(),
            None => self.settings.verifies_username(),
        };
        Ok(Grant {
            is_user: verifies_username,
            username,
            superuser: claims.strict_flag("is_superuser")?,
            rules: claims.rules(&self.settings.acl_claim, self.unlisted)?,
            expires_at: expires_at.filter(|_| self.settings.disconnect_after_expire),
            ..grant
        })
    }
}

/// A field of an unverified header, if it is harmless in a log.
fn shown(text: &str) -> &str {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-./=_".contains(&byte);
    if text.len() <= SHOWN_BYTES_MAX && text.bytes().all(is_plain) {
        text
    } else {
        "..."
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
        // RFC 7515 section 4.1.11: critical extensions must be understood, and none is supported.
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

    fn algorithm(&self) -> &str {
        &self.algorithm
    }

    /// The bytes that the signature covers.
    const fn signing_input(&self) -> &'a [u8] {
        self.signed.as_bytes()
    }

    /// Returns the claims if `verify` accepts the signature.
    fn verified_claims(&self, verify: impl FnOnce(&Self) -> bool) -> Option<Map<String, Value>> {
        // The payload is parsed only after verification.
        verify(self).then(|| {
            let claims = URL_SAFE_NO_PAD.decode(self.claims).ok()?;
            serde_json::from_slice(&claims).ok()
        })?
    }
}

#[cfg(test)]
mod tests;
