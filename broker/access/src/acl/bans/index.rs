//! The bans that operators manage at run time, as the shards look them up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use shard_engine::Principal;
use store_model::UnixMillis;

use super::BannedBy;
use crate::acl::rule::Condition;
use crate::acl::trie::HashTrie;

/// The expiry time of a permanent ban.
const NEVER: UnixMillis = UnixMillis(u64::MAX);

/// The bans of one network, which can be written in several ways.
type Spellings = Vec<(Arc<str>, UnixMillis)>;

type Patterns = BTreeMap<(BannedBy, Arc<str>), (Arc<Condition>, UnixMillis)>;

/// A snapshot of bans with their expiry times. A clone is cheap, and a change or a lookup takes logarithmic time. Only
/// regular expressions are tried in sequence.
#[derive(Clone, Debug, Default)]
pub struct BanIndex {
    clients: HashTrie<Arc<str>, UnixMillis>,
    users: HashTrie<Arc<str>, UnixMillis>,
    /// Includes single addresses.
    networks: HashTrie<IpNet, Spellings>,
    /// Every prefix length that has occurred in `networks`.
    prefixes: BTreeSet<u8>,
    patterns: Arc<Patterns>,
}

impl BanIndex {
    /// Adds or replaces a ban that expires at `until`, or never.
    ///
    /// # Errors
    ///
    /// If the regular expression, address or network is invalid. The index is then unchanged.
    pub fn add(
        &mut self,
        by: BannedBy,
        who: &Arc<str>,
        until: Option<UnixMillis>,
    ) -> Result<(), String> {
        self.set(by, Arc::clone(who), Some(until.unwrap_or(NEVER)))
    }

    /// Removes a ban if it exists.
    pub fn remove(&mut self, by: BannedBy, who: &Arc<str>) {
        // An invalid value has never been added.
        _ = self.set(by, Arc::clone(who), None);
    }

    /// Whether there are no bans.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
            && self.users.is_empty()
            && self.networks.is_empty()
            && self.patterns.is_empty()
    }

    /// Whether the client is banned.
    #[must_use]
    pub fn is_banned(&self, principal: &Principal<'_>, now: UnixMillis) -> bool {
        // Unlike ACL rules, bans also match an unverified user name.
        let principal = &Principal {
            is_user: true,
            ..*principal
        };
        let by_user = principal.username.and_then(|name| self.users.find(name));
        let by_name = [self.clients.find(principal.client), by_user];
        let by_network = self.prefixes.iter().filter_map(|prefix| {
            let network = IpNet::new(principal.address, *prefix).ok()?;
            self.networks.find(&network.trunc())
        });
        let mut patterns = self.patterns.values();
        by_name.into_iter().flatten().any(|until| now < *until)
            || by_network.flatten().any(|(_, until)| now < *until)
            || patterns.any(|(pattern, until)| now < *until && pattern.matches(principal))
    }

    fn set(
        &mut self,
        by: BannedBy,
        who: Arc<str>,
        until: Option<UnixMillis>,
    ) -> Result<(), String> {
        match by {
            BannedBy::ClientId => self.clients.set(who, until),
            BannedBy::Username => self.users.set(who, until),
            BannedBy::Address | BannedBy::Network => {
                let network = by.network(&who)?;
                let mut bans = self.networks.find(&network).cloned().unwrap_or_default();
                bans.retain(|(known, _)| *known != who);
                bans.reserve_exact(1);
                bans.extend(until.map(|until| (who, until)));
                self.networks
                    .set(network, Some(bans).filter(|it| !it.is_empty()));
                self.prefixes.insert(network.prefix_len());
            }
            BannedBy::ClientIdPattern | BannedBy::UsernamePattern => {
                let patterns = Arc::make_mut(&mut self.patterns);
                if let Some(until) = until {
                    let pattern = Arc::new(by.pattern(&who)?);
                    patterns.insert((by, who), (pattern, until));
                } else {
                    patterns.remove(&(by, who));
                }
            }
        }
        Ok(())
    }
}
