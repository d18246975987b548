//! Placeholders stand in for the subscriptions of suspended partitions, and tell publishers which messages must wait.
//!
//! Each is announced as a member of a reserved group, so the route of a matching topic lists it on every node. For a partition
//! without a leader, each filter's owner adds them to routes itself, without members.

use std::collections::{BTreeMap, BTreeSet};

use shard_replication::PartitionId;
use shard_topics::{
    GroupRoute, LEADERLESS_GROUP, Mark, PLACEHOLDER_PREFIX as PREFIX, Presence, Route,
};
use wire_message::FilterTarget;

use super::view::View;
use crate::engine::publish::Scope;
use crate::interface::{InterestOptions, Interested};

/// The placeholders that this shard has announced: at most one for each stored subscription.
#[derive(Debug, Default)]
pub(super) struct Placeholders {
    by_partition: BTreeMap<PartitionId, BTreeSet<Box<str>>>,
}

impl Placeholders {
    /// Returns the interest to announce for a subscription, if that is new.
    pub(super) fn insert(
        &mut self,
        partition: PartitionId,
        filter: Box<str>,
    ) -> Option<Interested> {
        let interested = interest_of(partition, &filter)?;
        self.by_partition
            .entry(partition)
            .or_default()
            .insert(filter)
            .then_some(interested)
    }

    /// Takes the next interest to withdraw.
    pub(super) fn pop(&mut self, lost: &BTreeSet<PartitionId>) -> Option<Interested> {
        let (&id, filters) = self
            .by_partition
            .iter_mut()
            .find(|(id, _)| lost.contains(id))?;
        let filter = filters.pop_first()?;
        if filters.is_empty() {
            self.by_partition.remove(&id);
        }
        interest_of(id, &filter)
    }
}

fn interest_of(partition: PartitionId, subscription: &str) -> Option<Interested> {
    let target = FilterTarget::parse(subscription).ok()?;
    let group = match target {
        FilterTarget::Shared(group, _) => group.as_str(),
        FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => "",
    };
    Some(Interested {
        filter: target.filter().to_owned(),
        options: InterestOptions::Member(
            format!("{PREFIX}{group}").into(),
            Presence::Online,
            Mark::Persistent,
        ),
        partition: Some(partition.0),
    })
}

/// Whether a message must reach a suspended partition. A shared subscription does not wait while it has a member elsewhere.
pub(super) fn needs_suspended(view: &View, route: &Route, scope: Scope) -> bool {
    // A failed node's filters remain in routes.
    let is_live = |group: &&GroupRoute| {
        group.shards.is_empty()
            || group
                .shards
                .iter()
                .any(|it| view.destination(it.shard).is_some())
    };
    let groups = || route.groups.iter().filter(is_live);
    !view.suspended.is_empty()
        && groups().any(|one| match one.group.strip_prefix(PREFIX) {
            None => false,
            Some(_) if &*one.group == LEADERLESS_GROUP => {
                !groups().any(|it| scope == Scope::Group(it.hash))
            }
            Some("") => scope == Scope::All,
            Some(name) => !groups().any(|it| *it.group == *name && it.filter == one.filter),
        })
}
