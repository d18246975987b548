//! On what the rights of clients rest, to be counted once, when their packets are done with.

use super::Rights;
use crate::access::{Intent, Permission};
use crate::clients::Clients;
use crate::connection::SessionKey;
use crate::counters::Counters;
use crate::key::ConnectionKey;

/// On what the right to a usual publish rests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Basis {
    /// Everybody may do everything: there is nothing to count.
    #[default]
    Freedom,
    /// No rule was about it.
    NoMatch,
    /// Somebody else had said so.
    Remembered,
    /// A rule.
    Rule,
    /// The client may do everything.
    Superuser,
}

/// How many of a packet's wishes were decided how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Grounds {
    allowed: u64,
    denied: u64,
    /// By somebody else, who was asked.
    asked: u64,
    /// By somebody else, who had been asked before.
    remembered: u64,
    of_superuser: u64,
    unmatched: u64,
}

impl Grounds {
    /// What decided, for the column `authz_source`. Of a packet with several filters, the first that applies to any.
    pub(crate) const fn source(self) -> &'static str {
        if self.of_superuser > 0 {
            "superuser"
        } else if self.asked > 0 {
            "external"
        } else if self.remembered > 0 {
            "cache"
        } else if self.unmatched < self.allowed + self.denied {
            "acl"
        } else {
            "default"
        }
    }
}

impl Clients {
    /// On what the rights of a packet rest that is decided upon; nothing if somebody is being asked.
    pub(super) fn grounds(
        &self,
        key: ConnectionKey,
        session: SessionKey,
        judged: &[(Intent<'_>, Permission)],
        rights: &Rights,
        unmatched: u64,
    ) -> Grounds {
        let all = judged.len() as u64;
        let (allowed, denied) = match rights {
            Rights::Asked => return Grounds::default(),
            Rights::Forfeited => (0, 1),
            Rights::Known(verdicts) => {
                let denied = verdicts.iter().filter(|verdict| verdict.is_err());
                let denied = denied.count() as u64;
                (all - denied, denied)
            }
        };
        let undecided = judged
            .iter()
            .filter(|(_, permission)| *permission == Permission::Undecided);
        let undecided = undecided.count() as u64;
        let hold = self.connections.get(key).and_then(|it| it.hold.as_ref());
        let answers = hold.and_then(|hold| hold.authorized.as_ref());
        let asked = answers.map_or(0, |answers| answers.verdicts.len() as u64);
        let asked = asked.min(undecided);
        let grant = self.sessions.get(session).and_then(|it| it.grant());
        let is_superuser = grant.is_some_and(|grant| grant.superuser);
        Grounds {
            allowed,
            denied,
            asked,
            remembered: undecided - asked,
            of_superuser: if is_superuser { allowed } else { 0 },
            unmatched,
        }
    }
}

impl Counters {
    /// Counts the wishes of a packet.
    pub(crate) const fn count_rights(&mut self, grounds: Grounds) {
        self.authorization_allow += grounds.allowed;
        self.authorization_deny += grounds.denied;
        self.authorization_cache_hit += grounds.remembered;
        self.authorization_cache_miss += grounds.asked;
        self.authorization_superuser += grounds.of_superuser;
        self.authorization_nomatch += grounds.unmatched;
    }

    /// Counts so many usual publishes that were allowed.
    #[inline]
    pub(crate) fn count_right(&mut self, basis: Basis, count: u32) {
        if matches!(basis, Basis::Freedom) {
            return;
        }
        let count = u64::from(count);
        self.authorization_allow += count;
        match basis {
            Basis::NoMatch => self.authorization_nomatch += count,
            Basis::Remembered => self.authorization_cache_hit += count,
            Basis::Freedom | Basis::Rule => {}
            Basis::Superuser => self.authorization_superuser += count,
        }
    }
}
