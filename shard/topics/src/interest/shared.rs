//! The shared subscriptions on one filter.

use core::cell::OnceCell;
use std::collections::BTreeMap;

use cluster_link::interest::Members;
use wire_message::ShardId;

use super::{Mark, Presence};
use crate::route::GroupRoutes;
use crate::{GroupRoute, GroupShard};

/// The groups of a filter, each with its members by shard.
#[derive(Debug, Default)]
pub(super) struct SharedSet {
    groups: BTreeMap<Box<str>, SharedGroup>,
    /// Built on first use after a change, so that resolving a route allocates nothing.
    routes: OnceCell<GroupRoutes>,
}

#[derive(Debug)]
struct SharedGroup {
    hash: u64,
    /// The number of members with a stored session.
    persistent: u32,
    shards: Vec<GroupShard>,
}

impl SharedSet {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The names of the groups, with their members on all shards.
    pub(super) fn groups(&self) -> impl Iterator<Item = (&str, Members)> {
        self.groups
            .iter()
            .map(|(name, group)| (&**name, group.members()))
    }

    /// The members of a group on all shards.
    pub(super) fn members(&self, name: &str) -> Members {
        let group = self.groups.get(name);
        group.map_or(Members::default(), SharedGroup::members)
    }

    /// Adds a member; `hash` names the group and the filter. True if it is the group's first.
    pub(super) fn join(
        &mut self,
        name: &str,
        hash: u64,
        shard: ShardId,
        presence: Presence,
        mark: Mark,
    ) -> bool {
        self.routes.take();
        let group = self
            .groups
            .entry(name.into())
            .or_insert_with(|| SharedGroup {
                hash,
                persistent: 0,
                shards: Vec::new(),
            });
        group.persistent += u32::from(mark == Mark::Persistent);
        let shards = &mut group.shards;
        let is_first = shards.is_empty();
        let position = shards.binary_search_by_key(&shard, |other| other.shard);
        let position = position.unwrap_or_else(|position| {
            shards.insert(
                position,
                GroupShard {
                    shard,
                    online: 0,
                    offline: 0,
                },
            );
            position
        });
        *count(&mut shards[position], presence) += 1;
        is_first
    }

    /// Removes a member. Returns true if it was the group's last.
    pub(super) fn leave(
        &mut self,
        name: &str,
        shard: ShardId,
        presence: Presence,
        mark: Mark,
    ) -> bool {
        self.routes.take();
        let group = self.groups.get_mut(name);
        let group = group.expect("a member leaves the group it joined");
        group.persistent = group
            .persistent
            .checked_sub(u32::from(mark == Mark::Persistent))
            .expect("a member leaves with its recorded mark");
        let shards = &mut group.shards;
        let at = shards.binary_search_by_key(&shard, |other| other.shard);
        let at = at.expect("a member leaves from the shard it joined from");
        let count = count(&mut shards[at], presence);
        *count = count
            .checked_sub(1)
            .expect("a member leaves with its recorded presence");
        if shards[at].online == 0 && shards[at].offline == 0 {
            shards.remove(at);
        }
        let is_last = shards.is_empty();
        if is_last {
            self.groups.remove(name);
        }
        is_last
    }

    /// Like [`Self::routes`], as one list for all of this shard's routes.
    pub(super) fn cached_routes(&self, filter: &str) -> GroupRoutes {
        self.routes
            .get_or_init(|| self.routes(filter).collect())
            .clone()
    }

    /// The groups as routes carry them.
    pub(super) fn routes<'a>(&'a self, filter: &'a str) -> impl Iterator<Item = GroupRoute> + 'a {
        self.groups.iter().map(move |(name, group)| GroupRoute {
            group: name.clone(),
            filter: filter.into(),
            hash: group.hash,
            has_persistent: group.persistent > 0,
            shards: group.shards.clone().into_boxed_slice(),
        })
    }
}

impl SharedGroup {
    fn members(&self) -> Members {
        let mut sum = Members::default();
        for shard in &self.shards {
            sum.online += shard.online;
            sum.offline += shard.offline;
        }
        sum
    }
}

fn count(shard: &mut GroupShard, presence: Presence) -> &mut u32 {
    match presence {
        Presence::Offline => &mut shard.offline,
        Presence::Online => &mut shard.online,
    }
}
