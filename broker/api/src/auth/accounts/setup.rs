//! The unused setup links.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use broker_control::locked;
use store_model::UnixMillis;

use super::random;
use super::token::later;
use crate::auth::keys::hash;
use crate::request::Problem;

/// How long a link can be used.
pub(crate) const LINK_LIFETIME: Duration = Duration::from_hours(24);

/// Unused links. Full: the oldest ends.
const LINKS_MAX: usize = 16;

/// The hashes of unused tokens, with their expiry. They end with the process.
#[derive(Debug, Default)]
pub(crate) struct SetupLinks(Mutex<VecDeque<([u8; 32], UnixMillis)>>);

impl SetupLinks {
    /// The path of a new link. The token is its fragment, which browsers do not send.
    pub(crate) fn issue(&self, now: UnixMillis) -> Result<String, Problem> {
        let token = hex::encode(random::<24>()?);
        let mut all = self.all();
        if all.len() >= LINKS_MAX {
            all.pop_front();
        }
        all.push_back((hash(token.as_bytes()), later(now, LINK_LIFETIME)));
        Ok(format!("/setup#token={token}"))
    }

    pub(crate) fn is_valid(&self, token: &str, now: UnixMillis) -> bool {
        let token = hash(token.as_bytes());
        self.all()
            .iter()
            .any(|(known, until)| *known == token && now < *until)
    }

    pub(crate) fn all(&self) -> MutexGuard<'_, VecDeque<([u8; 32], UnixMillis)>> {
        locked(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_expire_and_are_few() {
        let (links, now) = (SetupLinks::default(), UnixMillis(0));
        let issue = || links.issue(now).unwrap().replace("/setup#token=", "");
        let first = issue();
        assert!(links.is_valid(&first, now) && !links.is_valid("", now));
        assert!(!links.is_valid(&first, later(now, LINK_LIFETIME)));
        let others: Vec<_> = (0..LINKS_MAX).map(|_| issue()).collect();
        assert!(!links.is_valid(&first, now) && links.is_valid(&others[0], now));
    }
}
