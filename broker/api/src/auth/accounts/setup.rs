//! Setup links: one-time URLs that create an administrator or reset a password.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use broker_control::locked;
use store_model::UnixMillis;

use super::random;
use super::token::later;
use crate::auth::keys::{Caller, hash};
use crate::request::Problem;

/// How long a link can be used.
pub(crate) const LINK_LIFETIME: Duration = Duration::from_hours(24);

/// Maximum number of unused links. Full: the oldest is invalidated.
const LINKS_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Link {
    hash: [u8; 32],
    until: UnixMillis,
    /// `None` for the link that is printed at the start.
    issuer: Option<Caller>,
}

/// The unused links, held in memory only.
#[derive(Debug, Default)]
pub(crate) struct SetupLinks(Mutex<VecDeque<Link>>);

impl SetupLinks {
    /// The path of a new link. The token is its fragment, which browsers do not send.
    pub(crate) fn issue(&self, issuer: Option<Caller>, now: UnixMillis) -> Result<String, Problem> {
        let token = hex::encode(random::<24>()?);
        let mut all = self.all();
        if all.len() >= LINKS_MAX {
            all.pop_front();
        }
        all.push_back(Link {
            hash: hash(token.as_bytes()),
            until: later(now, LINK_LIFETIME),
            issuer,
        });
        Ok(format!("/setup#token={token}"))
    }

    pub(crate) fn is_valid(&self, token: &str, now: UnixMillis) -> bool {
        let token = hash(token.as_bytes());
        self.all()
            .iter()
            .any(|link| link.hash == token && now < link.until)
    }

    /// Invalidates the links of issuers that are revoked.
    pub(crate) fn revoke(&self, is_revoked: impl Fn(&Caller) -> bool) {
        self.all()
            .retain(|link| !link.issuer.as_ref().is_some_and(&is_revoked));
    }

    pub(crate) fn all(&self) -> MutexGuard<'_, VecDeque<Link>> {
        locked(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_expire_and_are_limited_in_number() {
        let (links, now) = (SetupLinks::default(), UnixMillis(0));
        let issue = || links.issue(None, now).unwrap().replace("/setup#token=", "");
        let first = issue();
        assert!(links.is_valid(&first, now) && !links.is_valid("", now));
        assert!(!links.is_valid(&first, later(now, LINK_LIFETIME)));
        let others: Vec<_> = (0..LINKS_MAX).map(|_| issue()).collect();
        assert!(!links.is_valid(&first, now) && links.is_valid(&others[0], now));
    }
}
