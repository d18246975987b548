//! Who may not come in at all, one ban a line:
//!
//! ```text
//! user mallory
//! client ~bot-.* until 2027-01-31T12:00:00Z
//! from 198.51.100.0/24
//! ```
//!
//! They are read as the conditions of a rule, so several in a line have to hold together.

mod by;

use core::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal,
};
use store_model::UnixMillis;
use wire_message::{Map, Seed};
use wire_mqtt::ReasonCode;
use x509_cert::der::DateTime;

use super::rule::Condition;
use super::syntax::{RuleError, parse_conditions, without_comment};

pub use by::BannedBy;

/// Everybody who is banned. Immutable. Asked for each client that comes: bans of names and of single addresses
/// are found without trying the others.
#[derive(Clone, Debug, Default)]
pub struct Bans {
    /// In the order of their lines.
    all: Vec<Ban>,
    clients: Map<Box<str>, Vec<usize>>,
    users: Map<Box<str>, Vec<usize>>,
    addresses: Map<IpAddr, Vec<usize>>,
    /// Those of networks and expressions.
    others: Vec<usize>,
}

#[derive(Clone, Debug)]
struct Ban {
    who: Vec<Condition>,
    /// Not from then on; `None`: for ever.
    until: Option<UnixMillis>,
    /// As it is written.
    text: Box<str>,
}

impl Bans {
    /// None yet. `seed` keys what clients are looked up in.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self {
            clients: Map::with_hasher(seed),
            users: Map::with_hasher(seed),
            addresses: Map::with_hasher(seed),
            ..Self::default()
        }
    }

    /// Bans somebody, for ever or until then.
    ///
    /// # Errors
    ///
    /// In one sentence why there can't be anybody like that; nothing has changed.
    pub fn add(
        &mut self,
        by: BannedBy,
        who: &str,
        until: Option<UnixMillis>,
    ) -> Result<(), String> {
        let text = format!("{} {who}", by.name()).into();
        let who = vec![by.condition(who)?];
        self.push(Ban { who, until, text });
        Ok(())
    }

    /// Reads a list of bans. Empty lines and those that begin with `#` say nothing. `seed` keys what clients
    /// are looked up in.
    ///
    /// # Errors
    ///
    /// Everything that is wrong, not just the first mistake.
    pub fn parse(text: &str, seed: Seed) -> Result<Self, Vec<RuleError>> {
        let mut bans = Self::new(seed);
        let mut errors = Vec::new();
        for (line, text) in wire_text::lines(text) {
            match without_comment(text, ban) {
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
        let number = self.all.len();
        // Enough to find it by one condition; the others are looked at then.
        let is_listed = ban.who.iter().any(|condition| match condition {
            Condition::Client(names) if names.patterns.is_empty() => {
                let names = names.exact.iter().cloned();
                names.for_each(|name| self.clients.entry(name).or_default().push(number));
                true
            }
            Condition::User(names) if names.patterns.is_empty() => {
                let names = names.exact.iter().cloned();
                names.for_each(|name| self.users.entry(name).or_default().push(number));
                true
            }
            Condition::Address(networks) if networks.iter().all(is_single) => {
                let networks = networks.iter();
                networks.for_each(|network| {
                    let bans = self.addresses.entry(network.addr()).or_default();
                    bans.push(number);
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
        if !is_listed {
            self.others.push(number);
        }
        self.all.push(ban);
    }

    /// All of them, as they are written.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|ban| &*ban.text)
    }

    /// Whether the client is banned.
    #[must_use]
    pub fn include(&self, who: &Principal<'_>, now: UnixMillis) -> bool {
        self.find(who, now).is_some()
    }

    /// The same for one that may prove yet who it is: no ban of anonymous clients is for it.
    pub(crate) fn include_named(&self, who: &Principal<'_>, now: UnixMillis) -> bool {
        self.search(who, false, now).is_some()
    }

    /// By what the client is banned, as it is written.
    #[must_use]
    pub fn find(&self, who: &Principal<'_>, now: UnixMillis) -> Option<&str> {
        self.search(who, Condition::Anonymous.holds(who), now)
    }

    /// All conditions of all bans.
    pub fn conditions_mut(&mut self) -> impl Iterator<Item = &mut Condition> {
        self.all.iter_mut().flat_map(|ban| &mut ban.who)
    }

    fn search(&self, who: &Principal<'_>, is_anonymous: bool, now: UnixMillis) -> Option<&str> {
        if self.all.is_empty() {
            return None;
        }
        // Whoever calls himself by a banned name is not let in for want of proof.
        let who = &Principal {
            is_user: true,
            ..*who
        };
        let by_name = who.username.and_then(|name| self.users.get(name));
        let listed = [
            self.clients.get(who.client),
            by_name,
            self.addresses.get(&who.address),
            Some(&self.others),
        ];
        let numbers = listed.into_iter().flatten().flatten();
        let mut bans = numbers.map(|number| &self.all[*number]);
        let holds = |condition: &Condition| match condition {
            Condition::Anonymous => is_anonymous,
            Condition::Address(_)
            | Condition::Attribute(..)
            | Condition::Client(_)
            | Condition::Listener(_)
            | Condition::User(_)
            | Condition::Zone(_) => condition.holds(who),
        };
        let found =
            bans.find(|ban| ban.until.is_none_or(|until| now < until) && ban.who.iter().all(holds));
        found.map(|ban| &*ban.text)
    }

    /// How many there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

/// Bans that stand before whatever else decides about clients.
#[derive(Debug)]
pub struct BanFilter {
    /// Who does not come in.
    pub bans: Arc<Bans>,
    /// What holds for all others.
    pub rest: Arc<dyn Access>,
}

impl AclRules for BanFilter {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        self.rest.permit(who, intent)
    }

    fn judge(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> (Permission, bool) {
        self.rest.judge(who, intent)
    }
}

impl Access for BanFilter {
    fn welcome(&self, who: &Principal<'_>, proof: CredentialKind, now: UnixMillis) -> AuthDecision {
        if self.bans.include(who, now) {
            return AuthDecision::Refuse(ReasonCode::Banned);
        }
        self.rest.welcome(who, proof, now)
    }

    fn expels(&self, who: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = self.bans.include(who, now);
        let banned = is_banned.then_some(ReasonCode::Banned);
        banned.or_else(|| self.rest.expels(who, now))
    }

    fn permits_all(&self) -> bool {
        self.rest.permits_all()
    }

    fn proves_names(&self) -> bool {
        self.rest.proves_names()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.rest.has_own_chain(listener)
    }

    fn rests_on(&self, rule: &str, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.rest.rests_on(rule, who, intent)
    }

    fn edition(&self) -> u64 {
        self.rest.edition()
    }

    fn decisions_max(&self) -> u32 {
        self.rest.decisions_max()
    }

    fn keeps(&self, edition: u64, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.rest.keeps(edition, who, intent)
    }
}

fn is_single(network: &IpNet) -> bool {
    network.prefix_len() == network.max_prefix_len()
}

fn ban(line: &str) -> Result<Ban, String> {
    let (who, until) = parse_conditions(line, "until")?;
    let until = until.map(|text| {
        let time = text.parse::<DateTime>();
        let time =
            time.map_err(|_| format!("`{text}` is not a time such as 2027-01-31T12:00:00Z"))?;
        let millis = u64::try_from(time.unix_duration().as_millis());
        Ok::<_, String>(UnixMillis(millis.unwrap_or(u64::MAX)))
    });
    Ok(Ban {
        who,
        until: until.transpose()?,
        text: line.into(),
    })
}

#[cfg(test)]
mod tests;
