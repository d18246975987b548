//! The users that were recently deleted, or have lost their superuser flag.
//!
//! Each login records the version of this list at which its authentication began. So a later revocation is recognized even if it
//! overtakes the authenticator's answer, and a user that is created again is not affected by an earlier one.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::policy::{Granted, Principal};
use crate::limits::{REVOCATIONS_MAX, REVOKED_NAMES_MAX};

/// The field that users are looked up by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserKey {
    /// The client id.
    ClientId,
    /// The user name.
    #[default]
    Username,
}

/// The recent revocations of a node. Immutable, and shared by its shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedUsers {
    /// The number of revocations since the start.
    version: u32,
    /// The user names of each revocation, newest first.
    recent: VecDeque<Arc<BTreeSet<Box<str>>>>,
}

impl RevokedUsers {
    /// The next version, which also revokes `names`.
    #[must_use]
    pub fn with(&self, names: BTreeSet<Box<str>>) -> Self {
        let mut total = names.len();
        let earlier = self.recent.iter().take(REVOCATIONS_MAX - 1);
        let earlier = earlier.take_while(|names| {
            total += names.len();
            total <= REVOKED_NAMES_MAX
        });
        let mut recent: VecDeque<_> = earlier.cloned().collect();
        recent.push_front(Arc::new(names));
        let version = self.version + 1;
        Self { version, recent }
    }

    pub(crate) const fn version(&self) -> u32 {
        self.version
    }

    /// Whether the user of a connecting client may have been revoked since its authentication began.
    pub(crate) fn has_overtaken(&self, granted: &Granted, principal: &Principal<'_>) -> bool {
        self.missed_by(granted, principal)
            .is_some_and(|(name, count)| {
                let mut missed = self.recent.iter().take(count);
                count > self.recent.len() || missed.any(|names| names.contains(name))
            })
    }

    /// Whether the newest revocation ends the login of a connected client, which has outlived all earlier ones.
    pub(crate) fn ends(&self, granted: &Granted, principal: &Principal<'_>) -> bool {
        let missed = self.missed_by(granted, principal).zip(self.recent.front());
        missed.is_some_and(|((name, _), names)| names.contains(name))
    }

    /// The user of a login, and the number of revocations since then, if there are any.
    fn missed_by<'a>(
        &self,
        granted: &Granted,
        principal: &Principal<'a>,
    ) -> Option<(&'a str, usize)> {
        let count = self.version.saturating_sub(granted.revocations);
        let name = match granted.user_key.filter(|_| count > 0)? {
            UserKey::ClientId => principal.client,
            UserKey::Username => principal.username?,
        };
        Some((name, count as usize))
    }
}
