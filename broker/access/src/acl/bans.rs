//! The ban list, with one ban per line:
//!
//! ```text
//! user mallory
//! client ~bot-.* until 2027-01-31T12:00:00Z
//! from 198.51.100.0/24
//! ```
//!
//! A ban has the syntax of a rule's conditions. All conditions on a line must match.

mod by;
mod index;

use core::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal, RuleChanges,
};
use store_model::UnixMillis;
use wire_message::{Map, Seed};
use wire_mqtt::ReasonCode;
use wire_text::WrittenTime;

use super::rule::Condition;
use super::syntax::{RuleError, parse_conditions, without_comment};

pub use by::BannedBy;
pub use index::BanIndex;

/// The ban list, checked on every connect. Exact names and single addresses are indexed.
#[derive(Clone, Debug, Default)]
pub struct Bans {
    /// In file order. The other fields hold indices into this list.
    all: Vec<Ban>,
    clients: Map<Box<str>, Vec<usize>>,
    users: Map<Box<str>, Vec<usize>>,
    addresses: Map<IpAddr, Vec<usize>>,
    /// Bans that are scanned linearly, such as networks and regular expressions.
    unindexed: Vec<usize>,
}

#[derive(Clone, Debug)]
struct Ban {
    conditions: Vec<Condition>,
    /// Expiry time, exclusive; `None` if permanent.
    until: Option<UnixMillis>,
    /// Source text.
    text: Box<str>,
}

impl Bans {
    /// Creates an empty list whose hash tables use `seed`.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self {
            clients: Map::with_hasher(seed),
            users: Map::with_hasher(seed),
            addresses: Map::with_hasher(seed),
            ..Self::default()
        }
    }

    /// Parses a ban file, skipping blank lines and comments. The hash tables use `seed`.
    ///
    /// # Errors
    ///
    /// One error for each invalid line.
    pub fn parse(text: &str, seed: Seed) -> Result<Self, Vec<RuleError>> {
        let mut bans = Self::new(seed);
        let mut errors = Vec::new();
        for (line, text) in wire_text::lines(text) {
            match without_comment(text, parse_ban) {
                Ok(ban) => bans.push(ban),
                Err(message) => errors.push(RuleError { line, message }),
            }
        }
        if errors.is_empty() {
            Ok(bans)
        } else {
            Err(errors)
        }
    }

    fn push(&mut self, ban: Ban) {
        let index = self.all.len();
        // Index the ban by one condition. A lookup checks all of them.
        let is_indexed = ban.conditions.iter().any(|condition| match condition {
            Condition::Client(names) if names.patterns.is_empty() => {
                let names = names.exact.iter().cloned();
                names.for_each(|name| self.clients.entry(name).or_default().push(index));
                true
            }
            Condition::User(names) if names.patterns.is_empty() => {
                let names = names.exact.iter().cloned();
                names.for_each(|name| self.users.entry(name).or_default().push(index));
                true
            }
            Condition::Address(networks) if networks.iter().all(is_single_address) => {
                let networks = networks.iter();
                networks.for_each(|network| {
                    let bans = self.addresses.entry(network.addr()).or_default();
                    bans.push(index);
                });
                true
            }
            Condition::Address(_)
            | Condition::Anonymous
            | Condition::Attribute(..)
            | Condition::Client(_)
            | Condition::Listener(_)
            | Condition::User(_)
            | Condition::Zone(_) => false,
        });
        if !is_indexed {
            self.unindexed.push(index);
        }
        self.all.push(ban);
    }

    /// The source text of each ban.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|ban| &*ban.text)
    }

    /// Whether the client is banned.
    #[must_use]
    pub fn is_banned(&self, principal: &Principal<'_>, now: UnixMillis) -> bool {
        self.find(principal, now).is_some()
    }

    /// Whether a client that has yet to authenticate is banned. Skips bans on anonymous clients.
    pub(crate) fn is_banned_before_authentication(
        &self,
        principal: &Principal<'_>,
        now: UnixMillis,
    ) -> bool {
        self.search(principal, false, now).is_some()
    }

    /// Returns the source text of a ban that matches the client.
    #[must_use]
    pub fn find(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<&str> {
        self.search(principal, Condition::Anonymous.matches(principal), now)
    }

    /// All conditions of all bans.
    pub fn conditions_mut(&mut self) -> impl Iterator<Item = &mut Condition> {
        self.all.iter_mut().flat_map(|ban| &mut ban.conditions)
    }

    /// Returns the source text of a matching ban. `is_anonymous` decides the `anonymous` condition.
    fn search(
        &self,
        principal: &Principal<'_>,
        is_anonymous: bool,
        now: UnixMillis,
    ) -> Option<&str> {
        if self.all.is_empty() {
            return None;
        }
        // Unlike ACL rules, bans also match an unverified user name.
        let principal = &Principal {
            is_user: true,
            ..*principal
        };
        let by_name = principal.username.and_then(|name| self.users.get(name));
        let candidates = [
            self.clients.get(principal.client),
            by_name,
            self.addresses.get(&principal.address),
            Some(&self.unindexed),
        ];
        let indices = candidates.into_iter().flatten().flatten();
        let mut bans = indices.map(|index| &self.all[*index]);
        let is_met = |condition: &Condition| match condition {
            Condition::Anonymous => is_anonymous,
            Condition::Address(_)
            | Condition::Attribute(..)
            | Condition::Client(_)
            | Condition::Listener(_)
            | Condition::User(_)
            | Condition::Zone(_) => condition.matches(principal),
        };
        let found = bans.find(|ban| {
            ban.until.is_none_or(|until| now < until) && ban.conditions.iter().all(is_met)
        });
        found.map(|ban| &*ban.text)
    }

    /// The number of bans.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there are no bans.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

/// Checks a ban list before delegating to another policy.
#[derive(Debug)]
pub struct BanFilter {
    /// Banned clients.
    pub bans: BanIndex,
    /// The policy for all other clients.
    pub rest: Arc<dyn Access>,
}

impl AclRules for BanFilter {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.rest.permit(principal, action)
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.rest.permit_source(principal, action)
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        self.rest.evaluate(principal, action)
    }
}

impl Access for BanFilter {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        kind: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        if self.bans.is_banned(principal, now) {
            return AuthDecision::Refuse(ReasonCode::Banned);
        }
        self.rest.authenticate(principal, kind, now)
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = self.bans.is_banned(principal, now);
        let banned = is_banned.then_some(ReasonCode::Banned);
        banned.or_else(|| self.rest.disconnect_reason(principal, now))
    }

    fn may_filter(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.rest.may_filter(principal, action)
    }

    fn permits_all(&self) -> bool {
        self.rest.permits_all()
    }

    fn authenticates_usernames(&self) -> bool {
        self.rest.authenticates_usernames()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.rest.has_own_chain(listener)
    }

    fn is_decided_by(&self, rule: &str, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.rest.is_decided_by(rule, principal, action)
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        self.rest.rule_changes()
    }

    fn acl_version(&self) -> u64 {
        self.rest.acl_version()
    }

    fn decisions_max(&self) -> u32 {
        self.rest.decisions_max()
    }

    fn is_still_valid(
        &self,
        version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        self.rest.is_still_valid(version, principal, action)
    }
}

fn is_single_address(network: &IpNet) -> bool {
    network.prefix_len() == network.max_prefix_len()
}

fn parse_ban(line: &str) -> Result<Ban, String> {
    let (conditions, until) = parse_conditions(line, "until")?;
    let until = until.map(|text| {
        let time = WrittenTime::parse(&text).map(|time| UnixMillis(time.unix_ms));
        time.ok_or_else(|| format!("`{text}` is not a time such as 2027-01-31T12:00:00Z"))
    });
    Ok(Ban {
        conditions,
        until: until.transpose()?,
        text: line.into(),
    })
}

#[cfg(test)]
mod tests;
