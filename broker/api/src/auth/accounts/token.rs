//! Login tokens of users, which are signed and need no state besides the configuration.
//!
//! A token is `name.expiry.nonce.mac`. The HMAC's key is the user's `token_secret` and password hash,
//! so a token survives a restart and ends with a change of the password.

use core::time::Duration;

use ring::hmac;
use store_model::UnixMillis;

use super::{Accounts, User, random};
use crate::auth::keys::Caller;
use crate::request::Problem;

/// Maximum number of logged-out tokens stored per user. Full: all of its tokens are invalidated.
const LOGGED_OUT_MAX: usize = 32;

impl Accounts {
    /// A new token for a user; `None` if it has no `token_secret`.
    pub(crate) fn sign(&self, name: &str, now: UnixMillis) -> Result<Option<String>, Problem> {
        let Some(key) = self.users.get(name).and_then(User::signing_key) else {
            return Ok(None);
        };
        let expiry = later(now, self.token_lifetime).0;
        let signed = format!("{name}.{expiry}.{}", hex::encode(random::<8>()?));
        let mac = hex::encode(hmac::sign(&key, signed.as_bytes()));
        Ok(Some(format!("{signed}.{mac}")))
    }

    /// The user of a valid token.
    pub(crate) fn verify(&self, token: &str, now: UnixMillis) -> Option<Caller> {
        let (signed, mac) = token.rsplit_once('.')?;
        let (name, id) = name_and_id(signed)?;
        let user = self.users.get(name)?;
        let (key, mac) = (user.signing_key()?, hex::decode(mac).ok()?);
        hmac::verify(&key, signed.as_bytes(), &mac).ok()?;
        let is_valid = is_unexpired(id, now) && !user.logged_out.iter().any(|it| it == id);
        is_valid.then(|| user.caller(name))
    }

    /// The user's document with `token` marked as logged out; `None` if it is not a valid signed token.
    pub(crate) fn logged_out(&self, token: &str, now: UnixMillis) -> Option<Result<User, Problem>> {
        self.verify(token, now)?;
        let (name, id) = name_and_id(token.rsplit_once('.')?.0)?;
        let mut user = self.users.get(name)?.clone();
        user.logged_out.retain(|id| is_unexpired(id, now));
        if user.logged_out.len() >= LOGGED_OUT_MAX {
            let password_hash = user.password_hash.clone();
            return Some(user.with_password(password_hash));
        }
        user.logged_out.push(id.to_owned());
        Some(Ok(user))
    }
}

impl User {
    fn signing_key(&self) -> Option<hmac::Key> {
        let key = [&*self.token_secret, &*self.password_hash].concat();
        (!self.token_secret.is_empty()).then(|| hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()))
    }
}

/// `duration` after `now`.
pub(super) fn later(now: UnixMillis, duration: Duration) -> UnixMillis {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    UnixMillis(now.0.saturating_add(millis))
}

/// Splits `name.expiry.nonce` after the name, which may have dots.
fn name_and_id(signed: &str) -> Option<(&str, &str)> {
    let (at, _) = signed.rmatch_indices('.').nth(1)?;
    Some((&signed[..at], &signed[at + 1..]))
}

fn is_unexpired(id: &str, now: UnixMillis) -> bool {
    let expiry = id.split('.').next().and_then(|text| text.parse().ok());
    expiry.is_some_and(|expiry: u64| now.0 < expiry)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(1000);

    fn accounts() -> Accounts {
        let user = || {
            User::default()
                .with_password("$plain$x".to_owned())
                .unwrap()
        };
        Accounts {
            users: ["ada", "bob"].map(|name| (name.to_owned(), user())).into(),
            token_lifetime: Duration::from_secs(1),
            ..Accounts::default()
        }
    }

    fn sign(accounts: &Accounts) -> String {
        accounts.sign("ada", NOW).unwrap().unwrap()
    }

    #[test]
    fn a_token_is_valid_unchanged_until_it_expires_or_the_password_changes() {
        let mut accounts = accounts();
        let token = sign(&accounts);
        assert_eq!(
            &*accounts.verify(&token, UnixMillis(1999)).unwrap().name,
            "ada"
        );
        assert!(accounts.verify(&token, UnixMillis(2000)).is_none());
        for (from, to) in [
            ("ada.", "bob."),
            (".2000.", ".9000."),
            (&token[token.len() - 64..], ""),
        ] {
            assert!(
                accounts.verify(&token.replacen(from, to, 1), NOW).is_none(),
                "{from}"
            );
        }
        "$plain$y".clone_into(&mut accounts.users.get_mut("ada").unwrap().password_hash);
        assert!(accounts.verify(&token, NOW).is_none());
        accounts.users.get_mut("bob").unwrap().token_secret.clear();
        assert_eq!(accounts.sign("bob", NOW), Ok(None));
    }

    #[test]
    fn a_logout_ends_one_token_and_too_many_end_all() {
        let mut accounts = accounts();
        let other = sign(&accounts);
        for count in 1..=LOGGED_OUT_MAX + 1 {
            let token = sign(&accounts);
            let user = accounts.logged_out(&token, NOW).unwrap().unwrap();
            accounts.users.insert("ada".to_owned(), user);
            assert!(accounts.verify(&token, NOW).is_none());
            assert_eq!(
                accounts.verify(&other, NOW).is_some(),
                count <= LOGGED_OUT_MAX
            );
        }
    }
}
