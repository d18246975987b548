//! Enrolments with an `Idempotency-Key`, whose repetition returns the same secrets although none is stored.
//!
//! Each secret is derived from the caller's credentials, that key, the request, the hour and the random salt of the device's stored
//! hash. So any node can derive it again, also after a restart, but nobody who has only the database or only the credentials.

use std::sync::{Mutex, MutexGuard};

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, header};
use broker_access::Password;
use broker_control::locked;
use ring::hmac::{self, HMAC_SHA256};
use serde_json::Value;

use crate::request::{IDEMPOTENCY_KEY, Problem, time};

/// A repetition is recognized in the period of the first request, and in the next.
const PERIOD_MS: u64 = 3_600_000;

/// Makes a repetition wait for a first request that is still running on this node.
static TURN: Mutex<()> = Mutex::new(());

/// Middleware that mixes the credentials into the key, because a request that is forwarded to another node has none.
pub(crate) async fn bind_idempotency_key(mut request: Request) -> Request {
    let headers = request.headers_mut();
    if let Some(key) = headers.get(IDEMPOTENCY_KEY).filter(|it| !it.is_empty())
        && let Some(credentials) = headers.get(header::AUTHORIZATION)
        && let Ok(bound) =
            HeaderValue::try_from(hex::encode(sign(credentials.as_bytes(), key.as_bytes())))
    {
        headers.insert(IDEMPOTENCY_KEY, bound);
    }
    request
}

/// The source of one request's secrets.
pub(super) struct Secrets {
    seed: hmac::Tag,
    period: u64,
}

impl Secrets {
    /// `None` for a request without the header.
    pub(super) fn new(headers: &HeaderMap, request: &Value) -> Result<Option<Self>, Problem> {
        let key = headers.get(IDEMPOTENCY_KEY);
        if key.is_some_and(HeaderValue::is_empty) {
            return Err(Problem::bad_request("`Idempotency-Key` is empty"));
        }
        Ok(key.map(|key| Self {
            seed: sign(key.as_bytes(), request.to_string().as_bytes()),
            period: time::now().0 / PERIOD_MS,
        }))
    }

    /// Blocks until no other such request reads or writes its devices.
    pub(super) fn wait_for_turn() -> MutexGuard<'static, ()> {
        locked(&TURN)
    }

    /// A new secret. `salt` must be random.
    pub(super) fn derive(&self, salt: &[u8; 16]) -> [u8; 16] {
        self.derive_in(self.period, salt)
    }

    /// The secret of a stored hash, if the same request has made it.
    pub(super) fn recall(&self, stored: &Password) -> Option<String> {
        let salt = stored.device_salt()?;
        let periods = [self.period, self.period.saturating_sub(1)];
        let secrets = periods.map(|period| hex::encode(self.derive_in(period, &salt)));
        secrets.into_iter().find(|it| stored.verify(it.as_bytes()))
    }

    fn derive_in(&self, period: u64, salt: &[u8; 16]) -> [u8; 16] {
        let input = [&period.to_be_bytes()[..], &salt[..]].concat();
        let tag = sign(self.seed.as_ref(), &input);
        core::array::from_fn(|index| tag.as_ref()[index])
    }
}

fn sign(key: &[u8], data: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(HMAC_SHA256, key), data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_request_recalls_a_secret_until_the_next_period_ends() {
        let secrets = |request: &str, period| Secrets {
            seed: sign(b"key", request.as_bytes()),
            period,
        };
        let first = secrets("a", 7).derive(&[1; 16]);
        assert_ne!(first, secrets("a", 7).derive(&[2; 16]));
        let (secret, stored) = Password::generate_for_device(&first, &[1; 16]).unwrap();
        for (request, period, is_same) in [
            ("a", 7, true),
            ("a", 8, true),
            ("a", 9, false),
            ("b", 7, false),
        ] {
            let recalled = secrets(request, period).recall(&stored);
            assert_eq!(recalled, is_same.then(|| secret.clone()));
        }
    }
}
