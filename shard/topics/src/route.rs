//! Where a topic's messages go.

use core::ops::Deref;
use std::sync::Arc;

use wire_message::{ShardId, ShardSet};

/// The shards that want a topic's messages. 72 bytes and its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// Shards with a non-shared subscriber, online or not.
    pub shards: ShardSet,
    /// Those of them where a persistent session subscribes: an acknowledgement waits for them.
    pub persistent: ShardSet,
    /// Shared subscriptions; each gets every message once.
    pub groups: GroupRoutes,
}

/// The shared subscriptions of a route. Cloning them allocates nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRoutes(Option<Arc<Vec<GroupRoute>>>);

impl GroupRoutes {
    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The mutable list, copied if shared. The caller must leave it non-empty.
    pub(crate) fn to_mut(&mut self) -> &mut Vec<GroupRoute> {
        Arc::make_mut(self.0.get_or_insert_default())
    }
}

impl Deref for GroupRoutes {
    type Target = [GroupRoute];

    fn deref(&self) -> &[GroupRoute] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

impl Extend<GroupRoute> for GroupRoutes {
    fn extend<I: IntoIterator<Item = GroupRoute>>(&mut self, groups: I) {
        for group in groups {
            self.to_mut().push(group);
        }
    }
}

impl FromIterator<GroupRoute> for GroupRoutes {
    fn from_iter<I: IntoIterator<Item = GroupRoute>>(groups: I) -> Self {
        let mut all = Self::default();
        all.extend(groups);
        all
    }
}

/// A shared subscription on a topic: its members by shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRoute {
    /// The share name.
    pub group: Box<str>,
    /// The filter. The same share name with another filter is a different group.
    pub filter: Box<str>,
    /// A hash of both, the same on every shard: names the group's [`crate::Cursors`].
    pub hash: u64,
    /// Whether a member on this node has a stored session, so that acknowledgements wait for the picked shard.
    pub has_persistent: bool,
    /// Members by shard, in ascending order of shards.
    pub shards: Box<[GroupShard]>,
}

impl GroupRoute {
    /// The group restricted to some shards, or `None` if that selects all or none of them.
    #[must_use]
    pub fn within(&self, is_wanted: impl Fn(ShardId) -> bool) -> Option<Self> {
        let members = self.shards.iter();
        let wanted = members.filter(|member| is_wanted(member.shard));
        let wanted: Box<[GroupShard]> = wanted.copied().collect();
        let is_part = !wanted.is_empty() && wanted.len() < self.shards.len();
        is_part.then(|| Self {
            shards: wanted,
            ..self.clone()
        })
    }
}

/// The members of a shared subscription on one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupShard {
    /// The shard.
    pub shard: ShardId,
    /// Members that are connected.
    pub online: u32,
    /// Members that are offline.
    pub offline: u32,
}

impl Route {
    /// The route to non-shared subscribers of one shard.
    pub(crate) fn to(shard: ShardId) -> Self {
        Self {
            shards: ShardSet::one(shard),
            ..Self::default()
        }
    }

    /// Whether the topic has no subscribers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.groups.is_empty()
    }

    /// The heap memory used, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let groups = self
            .groups
            .iter()
            .map(|group| group.group.len() + group.filter.len() + size_of_val(&*group.shards));
        self.groups.len() * size_of::<GroupRoute>() + groups.sum::<usize>()
    }

    /// Adds the part of the route that another owner knows.
    ///
    /// A filter has one owner, so no group comes twice.
    pub fn merge(&mut self, other: Self) {
        self.shards.union_with(&other.shards);
        self.persistent.union_with(&other.persistent);
        if self.groups.is_empty() {
            self.groups = other.groups;
        } else if let Some(groups) = other.groups.0 {
            self.groups.extend(Arc::unwrap_or_clone(groups));
        }
    }
}
