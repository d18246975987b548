//! Duplicate filtering while two sessions of one client merge across nodes.
//!
//! Until the older session is gone, both receive what is published, and either copy may arrive first. So the present session
//! remembers messages that came from one source only, and drops the second copy. While the older session is being migrated, the
//! present one's own messages are set aside, because they belong behind it. A session that migrates again before an older one
//! is found takes its filter along.
//!
//! A third source is a former node of the session that relays a message (`engine/cluster/migration/relay.rs`). Several nodes
//! may do so, and their copies are counted separately in `dedup/relayed.rs`.

mod relayed;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_link::link::Leavers;
use shard_session::Delivery;
use store_model::WallClock;
use wire_message::{Instant, Message, MessageRef, Qos, Seed};

use super::Clients;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::{ASIDE_MAX, TWINS_GIVEN_MAX, TWINS_MAX};
use crate::routing::{DeliveryOptions, Envelope};

/// By which way a message comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopySource {
    /// With the session, from the node where it was.
    Along,
    /// From an older session.
    Older,
    /// By a subscription of the session itself.
    Own,
}

/// What sessions remember.
#[derive(Debug, Default)]
pub(crate) struct MergeDedup {
    sessions: BTreeMap<SessionKey, SeenCopies>,
    /// Those that are on their way, or have just come. Only they remember QoS 0, of which there can be very much; what an older
    /// session has of that is dropped.
    newcomers: BTreeSet<SessionKey>,
    /// Messages of all of them.
    count: usize,
    /// Whether they are being looked through for those that need not remember any more.
    pub(crate) is_forgetting: bool,
}

/// What one session remembers.
#[derive(Debug, Default)]
struct SeenCopies {
    /// By the hashes of messages: how many copies have come for the session itself, less those from older ones. What two
    /// publishes in the same millisecond make alike counts twice, and comes twice.
    surplus: BTreeMap<u64, i32>,
    /// The same of the nodes where it was before, as far as more have come for itself.
    inherited: BTreeMap<u64, i32>,
    /// An older session may be found that nobody has heard of.
    is_lasting: bool,
    /// Messages may be passed on from where it was.
    is_leaver: bool,
    /// `Some`: the rest of an older one is awaited, which tells whether these are for it.
    passed_on: Option<Vec<(Delivery, Leavers)>>,
    /// `Some`: the older one is on its way.
    aside: Option<Vec<Delivery>>,
    /// What it has got meanwhile as a member of shared subscriptions, with their hashes: nobody else has that.
    shared: Vec<(Arc<Message>, u64)>,
}

impl SeenCopies {
    const fn is_here(&self) -> bool {
        self.aside.is_none()
    }

    fn len(&self) -> usize {
        self.surplus.len() + self.inherited.len()
    }
}

impl MergeDedup {
    /// Has a session remember from here on.
    pub(crate) fn begin(&mut self, key: SessionKey, is_lasting: bool) {
        self.sessions.entry(key).or_default().is_lasting |= is_lasting;
    }

    /// The same for a session that is on its way here.
    pub(crate) fn begin_aside(&mut self, key: SessionKey) {
        self.sessions.entry(key).or_default().aside = Some(Vec::new());
        self.newcomers.insert(key);
        self.begin_rest(key);
    }

    /// Whether a session remembers QoS 0.
    pub(crate) fn is_newcomer(&self, key: SessionKey) -> bool {
        self.newcomers.contains(&key)
    }

    /// All has come that was sent to both nodes of a session, unless it is on its way again.
    pub(crate) fn settle(&mut self, key: SessionKey) {
        if self.sessions.get(&key).is_some_and(SeenCopies::is_here) {
            self.newcomers.remove(&key);
        }
    }

    /// Notes what comes for a shared subscription to a session that is on its way.
    pub(crate) fn note_shared(&mut self, key: SessionKey, envelope: &mut Envelope<'_>, group: u64) {
        let memory = self.sessions.get_mut(&key);
        let memory = memory.filter(|memory| !memory.is_here() && memory.shared.len() < ASIDE_MAX);
        if let Some(memory) = memory.filter(|_| envelope.message().qos != Qos::AtMostOnce) {
            memory.shared.push((Arc::clone(envelope.owned()), group));
        }
    }

    /// What came so to a session that does not come after all.
    pub(crate) fn take_shared(&mut self, key: SessionKey) -> Vec<(Arc<Message>, u64)> {
        let memory = self.sessions.get_mut(&key);
        memory.map_or_else(Vec::new, |memory| core::mem::take(&mut memory.shared))
    }

    /// Nothing comes by two ways any more, unless the older session is still on its way.
    pub(crate) fn forget(&mut self, key: SessionKey) {
        if self.sessions.get(&key).is_some_and(SeenCopies::is_here) {
            self.end(key);
        }
    }

    /// A session is gone.
    pub(crate) fn end(&mut self, key: SessionKey) {
        if let Some(memory) = self.sessions.remove(&key) {
            self.count -= memory.len();
            self.newcomers.remove(&key);
        }
    }

    /// Whether a message of this quality of service may come to some session by two ways.
    #[inline]
    pub(crate) fn are_looked_for(&self, qos: Qos) -> bool {
        if qos == Qos::AtMostOnce {
            !self.newcomers.is_empty()
        } else {
            !self.sessions.is_empty()
        }
    }

    /// Sessions that remember and are not on their way, and how many messages each.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (SessionKey, usize)> {
        let here = self.sessions.iter().filter(|(_, memory)| memory.is_here());
        here.map(|(key, memory)| (*key, memory.len()))
    }

    /// Whether a session remembers because an older one may be found that nobody has heard of; `None`: it does not.
    pub(crate) fn is_lasting(&self, key: SessionKey) -> Option<bool> {
        self.sessions.get(&key).map(|memory| memory.is_lasting)
    }

    /// The hashes of messages that a session has got and an older one has not brought, each as often as that is so.
    pub(crate) fn had(&self, key: SessionKey) -> Vec<u64> {
        let memory = self.sessions.get(&key).into_iter();
        let all = memory.flat_map(|memory| memory.surplus.iter().chain(&memory.inherited));
        let all = all.flat_map(|(hash, count)| (0..*count).map(|_| *hash));
        all.take(TWINS_GIVEN_MAX).collect()
    }

    /// A session [had](Self::had) these on the node that it comes from, and an older one may be found.
    pub(crate) fn inherit(&mut self, key: SessionKey, had: &[u64]) {
        let memory = self.sessions.entry(key).or_default();
        memory.is_lasting = true;
        let before = memory.len();
        for hash in had.iter().take(TWINS_MAX.saturating_sub(self.count)) {
            *memory.inherited.entry(*hash).or_default() += 1;
        }
        self.count += memory.len() - before;
    }

    /// Notes a message; whether it has come by the other way before.
    fn note(&mut self, key: SessionKey, message: u64, way: CopySource) -> bool {
        let Some(memory) = self.sessions.get_mut(&key) else {
            return false;
        };
        if way == CopySource::Older
            && let Entry::Occupied(mut inherited) = memory.inherited.entry(message)
        {
            *inherited.get_mut() -= 1;
            if *inherited.get() == 0 {
                inherited.remove();
                self.count -= 1;
            }
            return true;
        }
        let step = if way == CopySource::Own { 1 } else { -1 };
        match memory.surplus.entry(message) {
            Entry::Occupied(mut surplus) => {
                let is_second = surplus.get().signum() == -step;
                *surplus.get_mut() += step;
                if *surplus.get() == 0 {
                    surplus.remove();
                    self.count -= 1;
                }
                is_second
            }
            Entry::Vacant(place) => {
                if self.count < TWINS_MAX {
                    place.insert(step);
                    self.count += 1;
                }
                false
            }
        }
    }
}

impl Clients {
    /// Whether a session is not to get now what one of its subscriptions wants: it has had that from an older session, or has
    /// to wait for it.
    #[inline]
    pub(crate) fn puts_off(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
    ) -> bool {
        self.cluster.dedup().are_looked_for(envelope.message().qos)
            && self.puts_aside(key, options, envelope)
    }

    fn puts_aside(
        &mut self,
        key: SessionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
    ) -> bool {
        let memory = self.cluster.dedup_mut().sessions.get_mut(&key);
        let aside = memory.and_then(|memory| memory.aside.as_mut());
        if let Some(aside) = aside.filter(|aside| aside.len() < ASIDE_MAX) {
            aside.push(options.delivery(envelope));
            return true;
        }
        self.has_had(key, envelope, CopySource::Own)
    }

    /// The older session is here: what was put aside follows, if it has not come with that.
    pub(crate) fn take_aside(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let memory = self.cluster.dedup_mut().sessions.get_mut(&key);
        let aside = memory.and_then(|memory| {
            memory.shared = Vec::new();
            memory.aside.take()
        });
        for delivery in aside.into_iter().flatten() {
            let message = Arc::clone(delivery.message());
            let mut envelope = Envelope::shared(&message, now);
            if self.has_had(key, &mut envelope, CopySource::Own) {
                continue;
            }
            let ids: Vec<u32> = delivery.subscription_ids().collect();
            let options = DeliveryOptions::of(&delivery, &ids);
            self.deliver(key, &options, &mut envelope, now, out);
        }
    }

    /// Notes a message that comes to a session; whether it has come by the other way before.
    pub(crate) fn has_had(
        &mut self,
        key: SessionKey,
        envelope: &mut Envelope<'_>,
        way: CopySource,
    ) -> bool {
        let is_looked_at = if envelope.message().qos == Qos::AtMostOnce {
            self.cluster.dedup().is_newcomer(key)
        } else {
            self.cluster.dedup().sessions.contains_key(&key)
        };
        is_looked_at && {
            let hash = self.twin_of(envelope);
            self.cluster.dedup_mut().note(key, hash, way)
                || self.cluster.dedup_mut().note_delivered(key, hash)
        }
    }

    /// Notes a message that a `node` passes on to a session; whether it has come by another way before.
    pub(crate) fn has_had_passed_on(
        &mut self,
        key: SessionKey,
        envelope: &mut Envelope<'_>,
        node: u64,
    ) -> bool {
        let hash = self.twin_of(envelope);
        self.cluster.dedup_mut().note_passed_on(key, hash, node)
    }

    fn twin_of(&self, envelope: &mut Envelope<'_>) -> u64 {
        let message = *envelope.message();
        let hash = || hash_of(&message, self.store.clock(), self.seed);
        *envelope.twin.get_or_insert_with(hash)
    }
}

/// The same for all copies of a message: its node tells the others when it came.
fn hash_of(message: &MessageRef<'_>, clock: WallClock, seed: Seed) -> u64 {
    let came_at = clock.at(message.received_at).0;
    let parts = [
        &came_at.to_le_bytes(),
        &message.publisher.0.to_le_bytes(),
        message.topic.as_str().as_bytes(),
        message.properties,
        message.payload,
    ];
    hash_of_parts(seed, &parts)
}

/// One hash of several things, which depends on where each ends.
pub(crate) fn hash_of_parts(seed: Seed, parts: &[&[u8]]) -> u64 {
    let parts = parts.iter();
    parts.fold(seed.0, |hash, part| Seed(hash).hash(part))
}
