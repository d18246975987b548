//! Tokens that stand for an API key for a while, so that a browser need not keep the secret.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_control::{locked, random_bytes};
use wire_message::Instant;

use super::keys::{Caller, hash};

/// Time after its last use at which a token is worth nothing.
pub(crate) const LASTS: Duration = Duration::from_hours(1);

/// Tokens that each key may have. Full: the one not used for longest goes.
const TOKENS_MAX: usize = 100;

/// What a token stands for.
#[derive(Clone, Debug)]
struct Login {
    caller: Caller,
    until: Instant,
}

/// All tokens, by their hashes. They end with the process. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokens(Arc<Mutex<BTreeMap<[u8; 32], Login>>>);

impl Tokens {
    /// A new token for whoever has opened with a key; none if the machine has no randomness.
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
        let until = now + LASTS;
        all.insert(hash(token.as_bytes()), Login { caller, until });
        Some(token)
    }

    /// What a token stands for, which is good for another while now.
    pub(crate) fn look_up(&self, token: &str, now: Instant) -> Option<Caller> {
        let mut all = locked(&self.0);
        let login = all
            .get_mut(&hash(token.as_bytes()))
            .filter(|login| now < login.until)?;
        login.until = now + LASTS;
        Some(login.caller.clone())
    }

    /// Has a token be worth nothing from now on.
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
    fn tokens_last_as_long_as_they_are_used_and_are_few() {
        let keys = Keys::parse("ada:one\nbob:two").expect("valid");
        let tokens = Tokens::default();
        let issue = |name: &str, secret: &str, s: u64| {
            let caller = keys.open(name, secret, UnixMillis(0));
            let token = tokens.issue(caller.expect("it is right"), Instant::from_secs(s));
            token.expect("there is randomness")
        };
        let is_good = |token: &str, s| tokens.look_up(token, Instant::from_secs(s)).is_some();
        let hour = LASTS.as_secs();
        let token = issue("ada", "one", 0);
        assert!(is_good(&token, hour - 1) && is_good(&token, 2 * hour - 2));
        assert!(!is_good(&token, 3 * hour) && !is_good("", 0));
        let (first, other) = (issue("ada", "one", 0), issue("bob", "two", 0));
        for number in 0..TOKENS_MAX as u64 {
            issue("ada", "one", 1 + number);
        }
        assert!(!is_good(&first, 1) && locked(&tokens.0).len() == TOKENS_MAX + 1);
        assert!(is_good(&other, 1), "one key takes no place of another");
        let last = issue("ada", "one", 500);
        assert!(is_good(&last, 500));
        tokens.revoke(&last);
        assert!(!is_good(&last, 500));
    }
}
