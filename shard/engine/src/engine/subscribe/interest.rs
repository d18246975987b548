//! Announcing this shard's subscriptions to the filters' owners, and the owner's side of that.

use std::collections::BTreeSet;

use shard_topics::{FilterKey, Holder, Interest, Mark, SessionIndex, filter_key};
use wire_message::{ShardId, ShareGroup, TopicFilter};

use crate::engine::Restored;
use crate::engine::cluster::Cluster;
use crate::interface::{InterestOptions, Interested, Outputs, RingMessage};
use crate::routing::{Request, Rings, Router};
use crate::settings::ShardInfo;

/// The owners of a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owners {
    /// This shard.
    Here,
    /// Another shard.
    One(ShardId),
    /// Every shard holds it.
    Everywhere,
}

impl Interested {
    /// Registers the filter as a non-shared subscription.
    fn add_plain(&self, interest: &mut Interest, shard: ShardId, mark: Mark) {
        interest.add(self.filter.as_ref(), shard, mark);
        if let Some(partition) = self.partition {
            interest.mark_partition(true, self.filter.as_ref(), shard, partition);
        }
    }

    /// The opposite of [`Self::add_plain`].
    pub(crate) fn remove_plain(&self, interest: &mut Interest, shard: ShardId, mark: Mark) {
        if let Some(partition) = self.partition {
            interest.mark_partition(false, self.filter.as_ref(), shard, partition);
        }
        interest.remove(self.filter.as_ref(), shard, mark);
    }
}

/// Maintains interest and exclusive claims, on this shard and at their owners.
pub(crate) struct InterestHandler<'a> {
    pub(crate) router: &'a mut Router,
    pub(crate) rings: &'a mut Rings,
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) info: &'a ShardInfo,
}

impl InterestHandler<'_> {
    /// The shards that own a filter.
    pub(crate) fn owners(&self, filter: &TopicFilter) -> Owners {
        match filter_key(filter.as_ref(), self.info.seed).owner(self.info.shards) {
            None if self.info.shards == 1 => Owners::Here,
            None => Owners::Everywhere,
            Some(owner) if owner == self.info.shard => Owners::Here,
            Some(owner) => Owners::One(owner),
        }
    }

    /// Announces a subscription to its owners and returns the number of replies to expect.
    /// Each reply completes `request`.
    pub(crate) fn announce(
        &mut self,
        interested: &Interested,
        request: Request,
        out: &mut Outputs,
    ) -> usize {
        let mut awaited = 0;
        for owner in self.owners_of(interested) {
            if owner == self.info.shard {
                self.add_interest(interested, owner);
                continue;
            }
            let id = self.rings.register(request);
            let request = RingMessage::InterestAdd(id, Box::new(interested.clone()));
            self.rings.push(owner, request, out);
            awaited += 1;
        }
        awaited
    }

    /// Registers a recovered subscription here, and adds what its other owners must learn to `others`.
    pub(crate) fn restore(
        &mut self,
        interested: &Interested,
        others: &mut Vec<(ShardId, Restored)>,
    ) {
        for owner in self.owners_of(interested) {
            if owner == self.info.shard {
                self.add_interest(interested, owner);
            } else {
                others.push((owner, Restored::Interest(interested.clone())));
            }
        }
    }

    /// Withdraws a subscription from the owners of its filter.
    pub(crate) fn withdraw(&mut self, interested: &Interested, out: &mut Outputs) {
        for owner in self.owners_of(interested) {
            if owner == self.info.shard {
                self.remove_interest(interested, owner);
            } else {
                let entry = RingMessage::InterestRemove(Box::new(interested.clone()));
                self.rings.push(owner, entry, out);
            }
        }
    }

    /// Notifies the owners of a filter that a group member went online or offline.
    pub(super) fn send_presence(&mut self, interested: &Interested, out: &mut Outputs) {
        for owner in self.owners_of(interested) {
            if owner == self.info.shard {
                self.change_presence(interested, owner);
            } else {
                let entry = RingMessage::Presence(Box::new(interested.clone()));
                self.rings.push(owner, entry, out);
            }
        }
    }

    pub(crate) fn owners_of(&self, interested: &Interested) -> Vec<ShardId> {
        match self.owners(&interested.filter) {
            Owners::Here => vec![self.info.shard],
            Owners::One(owner) => vec![owner],
            Owners::Everywhere => self.all_shards(),
        }
    }

    fn all_shards<T: FromIterator<ShardId>>(&self) -> T {
        (0..=u8::MAX).take(self.info.shards).map(ShardId).collect()
    }

    /// Registers the interest of `shard` in a filter, which invalidates the cached routes that lack
    /// it.
    pub(crate) fn add_interest(&mut self, interested: &Interested, shard: ShardId) {
        let (interest, filter) = (self.router.interest_mut(), interested.filter.as_ref());
        match &interested.options {
            InterestOptions::Member(group, presence, mark) => {
                interest.join(share_group(group), filter, shard, *presence, *mark);
            }
            InterestOptions::Plain(mark) => interested.add_plain(interest, shard, *mark),
        }
    }

    /// The opposite of [`Self::add_interest`].
    pub(crate) fn remove_interest(&mut self, interested: &Interested, shard: ShardId) {
        let is_kept = self
            .cluster
            .filter_withdrawn(interested, shard, self.router);
        let (interest, filter) = (self.router.interest_mut(), interested.filter.as_ref());
        match &interested.options {
            InterestOptions::Member(group, presence, mark) => {
                if is_kept {
                    // The member itself must not be picked any more.
                    interested.add_plain(interest, shard, Mark::Persistent);
                }
                interest.leave(share_group(group), filter, shard, *presence, *mark);
            }
            InterestOptions::Plain(_) if is_kept => {}
            InterestOptions::Plain(mark) => interested.remove_plain(interest, shard, *mark),
        }
    }

    /// Records that a group member on `shard` went online or offline.
    pub(crate) fn change_presence(&mut self, interested: &Interested, shard: ShardId) {
        if let InterestOptions::Member(group, presence, _) = &interested.options {
            let (interest, filter) = (self.router.interest_mut(), interested.filter.as_ref());
            interest.present(share_group(group), filter, shard, *presence);
        }
    }

    /// Claims a topic for an exclusive subscription. Returns false if another session holds it.
    pub(crate) fn claim(
        &mut self,
        filter: &TopicFilter,
        shard: ShardId,
        session: SessionIndex,
    ) -> bool {
        let (interest, holder) = (self.router.interest_mut(), Holder { shard, session });
        interest.claim(filter.as_str(), holder).is_ok()
    }

    /// Releases an exclusive claim.
    pub(crate) fn release(&mut self, filter: &TopicFilter, shard: ShardId, session: SessionIndex) {
        let holder = Holder { shard, session };
        self.router.interest_mut().release(filter.as_str(), holder);
    }

    /// Releases a local session's exclusive claim at the topic's owner.
    pub(super) fn release_exclusive(
        &mut self,
        filter: TopicFilter,
        session: SessionIndex,
        out: &mut Outputs,
    ) {
        let here = self.info.shard;
        match self.exclusive_owner(&filter) {
            owner if owner == here => self.release(&filter, here, session),
            owner => {
                let entry = RingMessage::ExclusiveRelease(Box::new(filter), session);
                self.rings.push(owner, entry, out);
            }
        }
    }

    /// The shard that owns an exact filter.
    pub(crate) fn exclusive_owner(&self, filter: &TopicFilter) -> ShardId {
        match filter_key(filter.as_ref(), self.info.seed) {
            FilterKey::Everywhere => unreachable!("an exclusive filter has no wildcard"),
            FilterKey::Exact(bucket) | FilterKey::Prefix(bucket, _) => {
                bucket.owner(self.info.shards)
            }
        }
    }

    pub(super) fn owners_of_all(&self, filters: &[TopicFilter]) -> BTreeSet<ShardId> {
        let mut owners = BTreeSet::new();
        for filter in filters {
            match self.owners(filter) {
                Owners::Here => {
                    owners.insert(self.info.shard);
                }
                Owners::One(owner) => {
                    owners.insert(owner);
                }
                Owners::Everywhere => {
                    owners.extend((0..=u8::MAX).map(ShardId).take(self.info.shards));
                }
            }
        }
        owners
    }
}

fn share_group(name: &str) -> ShareGroup<'_> {
    ShareGroup::new(name).expect("the name was checked when the client subscribed")
}
