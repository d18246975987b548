//! Temporary bearer tokens for API keys, so that a browser need not store the secret.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_control::{locked, random_bytes};
use wire_message::Instant;

use super::keys::{Caller, hash};

/// How long a token stays valid after its last use.
pub(crate) const TOKEN_IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// Maximum number of tokens per key. Full: the least recently used is evicted.
const TOKENS_MAX: usize = 100;

/// The owner and expiry of a token.
#[derive(Clone, Debug)]
struct Login {
    caller: Caller,
    until: Instant,
}

/// The issued tokens by hash, held in memory only. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokens(Arc<Mutex<BTreeMap<[u8; 32], Login>>>);

impl Tokens {
    /// Issues a token for an authenticated caller; `None` if the random number generator fails.
    pub(crate) fn issue(&self, caller: Caller, now: Instant) -> Option<String> {
        let token = URL_SAFE_NO_PAD.encode(random_bytes::<32>().ok()?);
        let mut all = locked(&self.0);
        all.retain(|_, login| now < login.until);
        let own = all.iter().filter(|(_, it)| it.caller.name == caller.name);
        if own.clone().count() >= TOKENS_MAX {
            let oldest = own.min_by_key(|(_, login)| login.until);
            let oldest = oldest.map(|(hash, _)| *hash);
            oldest.and_then(|hash| all.remove(&hash));
        }
        let until = now + TOKEN_IDLE_TIMEOUT;
        all.insert(hash(token.as_bytes()), Login { caller, until });
        Some(token)
    }

    /// Returns the owner of a valid token, and extends its lifetime.
    pub(crate) fn look_up(&self, token: &str, now: Instant) -> Option<Caller> {
        let mut all = locked(&self.0);
        let login = all
            .get_mut(&hash(token.as_bytes()))
            .filter(|login| now < login.until)?;
        login.until = now + TOKEN_IDLE_TIMEOUT;
        Some(login.caller.clone())
    }

    pub(crate) fn revoke(&self, token: &str) {
        locked(&self.0).remove(&hash(token.as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use super::*;
    use crate::auth::keys::Keys;

    #[test]
    fn tokens_expire_when_idle_and_are_limited_per_key() {
        let keys = Keys::parse("ada:one\nbob:two").expect("valid");
        let tokens = Tokens::default();
        let issue = |name: &str, secret: &str, s: u64| {
            let caller = keys.authenticate(name, secret, UnixMillis(0));
            let token = tokens.issue(
                caller.expect("the secret is correct"),
                Instant::from_secs(s),
            );
            token.expect("the random number generator works")
        };
        let is_valid = |token: &str, s| tokens.look_up(token, Instant::from_secs(s)).is_some();
        let hour = TOKEN_IDLE_TIMEOUT.as_secs();
        let token = issue("ada", "one", 0);
        assert!(is_valid(&token, hour - 1) && is_valid(&token, 2 * hour - 2));
        assert!(!is_valid(&token, 3 * hour) && !is_valid("", 0));
        let (first, other) = (issue("ada", "one", 0), issue("bob", "two", 0));
        for number in 0..TOKENS_MAX as u64 {
            issue("ada", "one", 1 + number);
        }
        assert!(!is_valid(&first, 1) && locked(&tokens.0).len() == TOKENS_MAX + 1);
        assert!(is_valid(&other, 1), "tokens of other keys stay");
        let last = issue("ada", "one", 500);
        assert!(is_valid(&last, 500));
        tokens.revoke(&last);
        assert!(!is_valid(&last, 500));
    }
}
