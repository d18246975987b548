//! The subscriptions of this shard's own sessions.

mod local;

use std::collections::BTreeMap;

use wire_message::{FilterRef, FilterTarget, Seed, ShareGroup};

use self::local::Local;
use crate::filters::Filters;
use crate::pool::Pool;
use crate::versions::Versions;
use crate::{
    BUCKETS, FilterId, Group, GroupId, Member, SessionIndex, Subscriber, Subscription, TopicKey,
};

/// A 4-byte subscription handle, valid until the session unsubscribes.
///
/// It identifies the filter of a non-shared subscription, or the group of a shared one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(u32);

/// The tag bit of group IDs.
const GROUP: u32 = 1 << 31;

impl From<FilterId> for SubscriptionId {
    fn from(id: FilterId) -> Self {
        Self(id.0)
    }
}

impl From<GroupId> for SubscriptionId {
    fn from(id: GroupId) -> Self {
        Self(id.0 | GROUP)
    }
}

impl SubscriptionId {
    /// The number itself, for a session's packed list; `u32::MAX` is never one.
    #[must_use]
    pub const fn to_bits(self) -> u32 {
        self.0
    }

    /// The inverse of [`Self::to_bits`].
    #[must_use]
    pub const fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// The group, if the subscription is shared.
    #[must_use]
    pub const fn group(self) -> Option<GroupId> {
        if self.0 & GROUP == 0 {
            None
        } else {
            Some(GroupId(self.0 & !GROUP))
        }
    }
}

/// The result of [`Index::subscribe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscribed {
    /// The handle that the session stores.
    pub id: SubscriptionId,
    /// The previous options, or `None` if the subscription is new.
    pub replaced: Option<Subscription>,
}

/// The result of [`Index::unsubscribe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsubscribed {
    /// The removed options.
    pub subscription: Subscription,
    /// Whether this was the last subscriber on the shard, which invalidates the ID.
    pub last: bool,
}

/// Filters with their subscribers, groups, and the versions that validate cached match lists.
#[derive(Debug)]
pub struct Index {
    seed: Seed,
    filters: Filters<Local>,
    groups: Pool<Group>,
    /// By [`Group::hash`]: a filter may have very many groups.
    groups_by_hash: BTreeMap<u64, GroupId>,
    versions: Versions,
}

/// A filter and its subscribers.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    index: &'a Index,
    id: FilterId,
}

impl Index {
    /// An index without subscriptions.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self::with_versions(seed, Versions::new(seed, BUCKETS))
    }

    /// An index without the 256 KiB of version counters. It must not be passed to a [`crate::RouteCache`], which needs them.
    #[must_use]
    pub fn uncached(seed: Seed) -> Self {
        Self::with_versions(seed, Versions::new(seed, 0))
    }

    fn with_versions(seed: Seed, versions: Versions) -> Self {
        Self {
            seed,
            filters: Filters::new(seed),
            groups: Pool::new(),
            groups_by_hash: BTreeMap::new(),
            versions,
        }
    }

    /// Number of distinct filters.
    #[must_use]
    pub fn filters(&self) -> usize {
        self.filters.len()
    }

    /// Adds or replaces the subscription of `session` to `target`.
    ///
    /// A shared subscription's new member is `online`; non-shared subscriptions don't care.
    pub fn subscribe(
        &mut self,
        target: FilterTarget<'_>,
        session: SessionIndex,
        subscription: Subscription,
    ) -> Subscribed {
        let filter = target.filter();
        let known = self.filters.find(filter);
        let id = known.unwrap_or_else(|| self.filters.insert(filter, Local::default()));
        if known.is_none() {
            self.versions.add(filter);
        }
        if let FilterTarget::Shared(group, _) = target {
            let member = Member {
                session,
                subscription,
                online: true,
            };
            return self.join(id, group.as_str(), member);
        }
        let local = self.filters.get_mut(id);
        let had_persistent = local.has_persistent();
        let replaced = local.insert(Subscriber {
            session,
            subscription,
        });
        let affects_routes = local.non_shared() == 1 || local.has_persistent() != had_persistent;
        if known.is_some() && affects_routes {
            self.versions.change(filter);
        }
        Subscribed {
            id: id.into(),
            replaced,
        }
    }

    /// Removes the subscription `id` of `session`, if it exists.
    pub fn unsubscribe(
        &mut self,
        id: SubscriptionId,
        session: SessionIndex,
    ) -> Option<Unsubscribed> {
        if let Some(group) = id.group() {
            return self.leave(group, session);
        }
        let id = FilterId(id.0);
        let local = self.filters.get_mut(id);
        let had_persistent = local.has_persistent();
        let subscription = local.remove(session)?;
        let last = local.non_shared() == 0;
        if last || local.has_persistent() != had_persistent {
            self.changed(id);
        }
        Some(Unsubscribed { subscription, last })
    }

    /// The subscription ID of `target`, if it has subscribers.
    #[must_use]
    pub fn find(&self, target: FilterTarget<'_>) -> Option<SubscriptionId> {
        if let FilterTarget::Shared(group, filter) = target {
            let hash = group_hash(group.as_str(), filter.as_str(), self.seed);
            return self.group_by_hash(hash).map(Into::into);
        }
        let filter = self.filters.find(target.filter())?;
        (self.filters.get(filter).non_shared() > 0).then(|| filter.into())
    }

    /// The shared subscription with this [`Group::hash`], if it has members on this shard.
    #[must_use]
    pub fn group_by_hash(&self, hash: u64) -> Option<GroupId> {
        self.groups_by_hash.get(&hash).copied()
    }

    /// All shared subscriptions.
    pub fn group_ids(&self) -> impl Iterator<Item = GroupId> {
        self.groups_by_hash.values().copied()
    }

    /// The options of the subscription `id` of `session`. The ID may have been freed, or reused for another filter.
    #[must_use]
    pub fn subscription(&self, id: SubscriptionId, session: SessionIndex) -> Option<Subscription> {
        if let Some(group) = id.group() {
            let members = &self.groups.try_get(group.0)?.members;
            return members
                .iter()
                .find(|m| m.session == session)
                .map(|m| m.subscription);
        }
        self.filters.try_get(FilterId(id.0))?.find(session)
    }

    /// The subscription's group and filter.
    ///
    /// An exclusive subscription is returned as a plain one: see [`Subscription::exclusive`].
    ///
    /// # Panics
    ///
    /// If the ID is no longer valid.
    #[must_use]
    pub fn target(&self, id: SubscriptionId) -> FilterTarget<'_> {
        let Some(group) = id.group() else {
            return FilterTarget::Plain(trusted(self.filters.text(FilterId(id.0))));
        };
        let group = self.groups.get(group.0);
        let name = ShareGroup::new(&group.name).expect("a name was checked when it came in");
        FilterTarget::Shared(name, trusted(self.filters.text(group.filter)))
    }

    /// The first subscription ID at or after `from`, with its target. A filter with only shared
    /// subscriptions has no target; groups sort after all filters.
    ///
    /// IDs are stable, so a scan returns every subscription that exists throughout exactly once.
    #[must_use]
    pub fn first_from(
        &self,
        from: SubscriptionId,
    ) -> Option<(SubscriptionId, Option<FilterTarget<'_>>)> {
        if from.group().is_none()
            && let Some((id, local)) = self.filters.first_from(FilterId(from.0))
        {
            let id = id.into();
            return Some((id, (local.non_shared() > 0).then(|| self.target(id))));
        }
        let group = from.group().map_or(0, |group| group.0);
        let id = GroupId(self.groups.first_from(group)?.0).into();
        Some((id, Some(self.target(id))))
    }

    /// Up to `limit` subscribers of `id`, in ascending order of sessions from `from` on.
    #[must_use]
    pub fn subscribers_from(
        &self,
        id: SubscriptionId,
        from: SessionIndex,
        limit: usize,
    ) -> Vec<Subscriber> {
        let Some(group) = id.group() else {
            let local = self.filters.get(FilterId(id.0));
            let next =
                |it: &Subscriber| local.first_from(SessionIndex(it.session.0.checked_add(1)?));
            return core::iter::successors(local.first_from(from), next)
                .take(limit)
                .collect();
        };
        let members = self
            .group(group)
            .members
            .iter()
            .filter(|it| it.session >= from);
        let mut members: Vec<_> = members
            .map(|it| Subscriber {
                session: it.session,
                subscription: it.subscription,
            })
            .collect();
        members.sort_unstable_by_key(|it| it.session);
        members.truncate(limit);
        members
    }

    /// Appends the filters that match the topic, in no order, each once.
    pub fn lookup(&self, key: TopicKey<'_>, matches: &mut Vec<FilterId>) {
        self.filters.lookup(key, matches);
    }

    /// The entry of a filter.
    #[must_use]
    pub const fn filter(&self, id: FilterId) -> Entry<'_> {
        Entry { index: self, id }
    }

    /// A shared subscription.
    #[must_use]
    pub fn group(&self, id: GroupId) -> &Group {
        self.groups.get(id.0)
    }

    /// A shared subscription, for picking a member or updating its presence.
    pub fn group_mut(&mut self, id: GroupId) -> &mut Group {
        self.groups.get_mut(id.0)
    }

    /// Includes a group in, or excludes it from, the routes of a standalone process with one shard.
    /// A new group is included.
    pub fn set_routed(&mut self, id: GroupId, is_routed: bool) {
        let group = self.groups.get_mut(id.0);
        if core::mem::replace(&mut group.is_routed, is_routed) != is_routed {
            let filter = group.filter;
            self.changed(filter);
        }
    }

    /// The versions that validate cached lists of matches.
    pub(crate) const fn versions(&self) -> &Versions {
        &self.versions
    }

    fn join(&mut self, filter: FilterId, name: &str, member: Member) -> Subscribed {
        let hash = group_hash(name, self.filters.text(filter), self.seed);
        let id = self.group_by_hash(hash).unwrap_or_else(|| {
            let text = self.filters.text(filter);
            let id = GroupId(self.groups.insert(Group::new(name, hash, filter)));
            self.groups_by_hash.insert(hash, id);
            self.versions.change(trusted(text));
            self.filters.get_mut(filter).add_group(id);
            id
        });
        let group = self.groups.get_mut(id.0);
        let had_persistent = group.has_persistent();
        let replaced = group.insert(member);
        if group.has_persistent() != had_persistent {
            self.changed(filter);
        }
        Subscribed {
            id: id.into(),
            replaced,
        }
    }

    fn leave(&mut self, id: GroupId, session: SessionIndex) -> Option<Unsubscribed> {
        let group = self.groups.get_mut(id.0);
        let (filter, member) = (group.filter, group.remove(session)?);
        let last = group.members().is_empty();
        let was_last_persistent = member.subscription.persistent && !group.has_persistent();
        if last {
            self.groups_by_hash.remove(&group.hash);
            self.groups.remove(id.0);
            self.filters.get_mut(filter).remove_group(id);
        }
        if last || was_last_persistent {
            self.changed(filter);
        }
        Some(Unsubscribed {
            subscription: member.subscription,
            last,
        })
    }

    /// Updates the versions after a change that affects the filter's routes. Removes the filter if it is unused.
    fn changed(&mut self, id: FilterId) {
        let filter = trusted(self.filters.text(id));
        if self.filters.get(id).is_empty() {
            self.versions.remove(filter);
            self.filters.remove(id);
        } else {
            self.versions.change(filter);
        }
    }
}

/// The hash that names a shared subscription, the same on every shard.
#[must_use]
pub fn group_hash(name: &str, filter: &str, seed: Seed) -> u64 {
    seed.hash([name, "/", filter].concat().as_bytes())
}

/// Parses a filter that was validated on insertion.
pub(crate) fn trusted(text: &str) -> FilterRef<'_> {
    FilterRef::new(text).expect("a filter was checked when it came in")
}

impl<'a> Entry<'a> {
    /// The filter's text.
    #[must_use]
    pub fn text(self) -> &'a str {
        self.index.filters.text(self.id)
    }

    /// The non-shared subscribers, in ascending order of sessions.
    pub fn subscribers(self) -> impl Iterator<Item = Subscriber> + 'a {
        self.index.filters.get(self.id).iter()
    }

    /// The only subscriber, if the filter has exactly one non-shared subscription and no shared one.
    #[must_use]
    pub fn only_subscriber(self) -> Option<Subscriber> {
        self.index.filters.get(self.id).only()
    }

    /// Visits the non-shared subscribers in session order. Faster than iterating [`Self::subscribers`].
    pub fn for_each_subscriber(self, each: impl FnMut(Subscriber)) {
        self.index.filters.get(self.id).for_each(each);
    }

    /// Number of non-shared subscribers.
    #[must_use]
    pub fn subscribers_count(self) -> usize {
        self.index.filters.get(self.id).non_shared()
    }

    /// Whether a non-shared subscriber's session is stored.
    #[must_use]
    pub fn has_persistent(self) -> bool {
        self.index.filters.get(self.id).has_persistent()
    }

    /// The shared subscriptions with this filter.
    #[must_use]
    pub fn groups(self) -> &'a [GroupId] {
        self.index.filters.get(self.id).groups()
    }
}

#[cfg(test)]
mod tests;
