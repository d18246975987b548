//! The nodes on which sessions have recently resided, to tell which already have a repeated QoS 2 message.
//!
//! A [`Witness`] is evidence that a message reached a node at a time. A session has the message if it resided there then. Where
//! that is no longer known, the message is delivered: a duplicate is better than a loss.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::{Leavers, Witness};
use shard_topics::GroupRoute;
use store_model::{Home, Number, Stay, Stays, StoredReceipt, UnixMillis};
use wire_message::{Instant, ShardId};
use wire_mqtt::PacketId;

use super::Clients;
use crate::key::SessionKey;
use crate::limits::{
    FORMER_STAYS_MAX, GROUPS_SEARCHED_MAX, OWED_STAYS_MAX, RELEASED_MAX, STAYS_FORGOTTEN_MAX,
    STAYS_MAX, TICKET_AGE_MAX,
};

/// Since when a session is here that is on its way.
pub(crate) const NOT_YET: UnixMillis = UnixMillis(u64::MAX);

/// The stays of sessions that came here lately.
#[derive(Debug, Default)]
pub(crate) struct Residencies {
    /// The hash of this node's id; 0: it is none.
    pub(crate) own: u64,
    sessions: BTreeMap<SessionKey, Stays>,
    by_age: BTreeSet<(UnixMillis, SessionKey)>,
    /// Other sessions were here by then.
    forgotten: UnixMillis,
}

impl Residencies {
    pub(crate) fn of(&self, key: SessionKey) -> Option<&Stays> {
        self.sessions.get(&key)
    }

    /// Since when a session is here for certain.
    pub(crate) fn since(&self, key: SessionKey) -> UnixMillis {
        self.of(key).map_or(self.forgotten, |stays| stays.since)
    }

    /// Where a session was before, as far as that is known.
    pub(crate) fn former(&self, key: SessionKey) -> &[Stay] {
        self.of(key).map_or(&[], |stays| &stays.former)
    }

    /// Remembers where a session has been, in place of what was known.
    pub(crate) fn put(&mut self, key: SessionKey, stays: Stays) {
        self.end(key);
        self.by_age.insert((stays.since, key));
        self.sessions.insert(key, stays);
        if self.sessions.len() > STAYS_MAX {
            self.forget_oldest(NOT_YET);
        }
    }

    /// A session is gone.
    pub(crate) fn end(&mut self, key: SessionKey) {
        if let Some(stays) = self.sessions.remove(&key) {
            self.by_age.remove(&(stays.since, key));
        }
    }

    /// Forgets the session that came first, if that was `before` a time.
    fn forget_oldest(&mut self, before: UnixMillis) -> bool {
        let oldest = self.by_age.first().copied();
        let Some((since, key)) = oldest.filter(|(since, _)| *since < before) else {
            return false;
        };
        self.end(key);
        self.forgotten = self.forgotten.max(since);
        true
    }

    /// Whether a session was on the node of a witness when its message came there.
    fn was_with(&self, key: SessionKey, witness: &Witness) -> bool {
        let at = UnixMillis(witness.at);
        let was_there =
            |stay: &Stay| stay.node == witness.node && stay.since < at && at < stay.until;
        witness.node == self.own && self.since(key) < at || self.former(key).iter().any(was_there)
    }

    /// Where a session was before, as far as the next node is told at `wall`.
    pub(crate) fn former_to_give(&self, key: SessionKey, wall: UnixMillis) -> Vec<Stay> {
        shortened(self.former(key), FORMER_STAYS_MAX - 1, wall)
    }

    /// Whether a session is one of these.
    pub(crate) fn is_among(&self, key: SessionKey, leavers: Leavers) -> bool {
        let span = leavers.from..=leavers.until;
        let mut stays = self.former(key).iter().filter(|stay| !stay.is_whole);
        stays.any(|stay| stay.node == leavers.node && span.contains(&stay.until.0))
    }

    /// An older session is joined to one at `wall`, which is to get what is passed on for that one's `stays`.
    pub(crate) fn inherit(&mut self, key: SessionKey, stays: &[Stay], wall: UnixMillis) {
        // It has nothing of what came there.
        let owed = stays.iter().filter(|stay| !stay.is_whole).map(|stay| Stay {
            node: stay.node,
            since: stay.until,
            until: stay.until,
            ..Stay::default()
        });
        let owed = owed.filter(|stay| stay.until > too_old(wall));
        let former: Vec<Stay> = owed.chain(self.former(key).iter().cloned()).collect();
        // Sessions are forgotten by that time, and this one is to be remembered for half as long at least.
        let since = UnixMillis(too_old(wall).0.midpoint(wall.0)).max(self.since(key));
        let former = shortened(&former, FORMER_STAYS_MAX, wall);
        self.put(key, Stays { since, former });
    }

    /// The stay of which the session is left that `node` has by the claim `epoch`, if it is.
    pub(crate) fn left_behind(&self, key: SessionKey, node: u64, epoch: u64) -> Option<&Stay> {
        let mut stays = self.former(key).iter().rev();
        stays.find(|stay| stay.node == node && stay.epoch != 0 && epoch <= stay.epoch)
    }

    /// The client of a session repeats what it may have published in an earlier run, with tickets above `closed`. That counts as
    /// a stay, for the end of one exchange says nothing about the next ones.
    pub(crate) fn begin_doubt(&mut self, key: SessionKey, session: Number, closed: Number) {
        let stay = Stay {
            node: self.own,
            session,
            closed: Some(closed),
            ..Stay::default()
        };
        let since = self.since(key);
        let mut former = self.former(key).to_vec();
        if !former
            .iter()
            .any(|it| is_doubt(it) && it.session == session)
        {
            former.insert(0, stay);
            self.put(key, Stays { since, former });
        }
    }

    /// Above which number the tickets of an earlier run are, if what a client repeats may be from there.
    pub(crate) fn doubt_of(
        &self,
        key: SessionKey,
        session: Number,
        id: PacketId,
    ) -> Option<Number> {
        let mut doubts = self.former(key).iter().filter(|it| is_doubt(it));
        let doubt = doubts.find(|it| it.node == self.own && it.session == session)?;
        doubt.closed.filter(|_| !doubt.released.contains(&id))
    }

    /// The client of a session repeats nothing any more from before it came here, or from an earlier run.
    pub(crate) fn end_doubt(&mut self, key: SessionKey) {
        if let Some(stays) = self.sessions.get_mut(&key) {
            end_doubt(&mut stays.former);
        }
    }

    /// The client of a session has released a packet id: what it repeats under that was not published on another node. Whether
    /// that is news.
    pub(crate) fn release(&mut self, key: SessionKey, id: PacketId) -> bool {
        let stays = self.sessions.get_mut(&key).into_iter();
        let stays = stays.flat_map(|stays| &mut stays.former);
        let mut is_news = false;
        for stay in stays.filter(|stay| stay.closed.is_some() && !stay.released.contains(&id)) {
            is_news = true;
            stay.released.push(id);
            if stay.released.len() > RELEASED_MAX {
                (stay.closed, stay.released) = (None, Vec::new());
            }
        }
        is_news
    }

    /// What a receipt of this node says.
    pub(crate) fn witness(&self, stored: &StoredReceipt) -> Witness {
        let StoredReceipt { key, receipt } = stored;
        witness(self.own, key.part, receipt.taken_at, receipt.groups)
    }
}

impl Clients {
    /// Whether a session has the message already that is being delivered.
    pub(crate) fn is_witnessed(&self, key: SessionKey) -> bool {
        let Some(session) = self.sessions.get(key) else {
            return false;
        };
        self.writing.witnesses.iter().any(|witness| {
            let home = Home::new(ShardId(witness.shard), witness.shards.into());
            // A part of a node is known by its disk alone.
            let home = home.filter(|home| session.is_stored() || *home == Home::ALL);
            let (id, placement) = (session.client.as_str(), self.settings.placement());
            home.is_some_and(|home| placement.home(id, home.shards(), self.seed) == home.shard())
                && self.cluster.residencies().was_with(key, witness)
        })
    }

    /// Forgets where the next sessions came from that have been here for long.
    pub(crate) fn expire_residencies(&mut self, now: Instant) {
        let before = too_old(self.store.clock().at(now));
        for _ in 0..STAYS_FORGOTTEN_MAX {
            if !self.cluster.residencies_mut().forget_oldest(before) {
                return;
            }
        }
    }
}

/// What was before this time is forgotten at `wall`.
const fn too_old(wall: UnixMillis) -> UnixMillis {
    UnixMillis(wall.0.saturating_sub(TICKET_AGE_MAX.as_secs() * 1000))
}

/// The last `count` of some stays, and earlier ones for which messages may still be passed on at `wall`.
fn shortened(stays: &[Stay], count: usize, wall: UnixMillis) -> Vec<Stay> {
    let (earlier, last) = stays.split_at(stays.len().saturating_sub(count));
    let owed = earlier.iter().rev();
    let owed = owed.filter(|stay| !stay.is_whole && stay.until > too_old(wall));
    let mut kept: Vec<Stay> = owed.take(OWED_STAYS_MAX).cloned().collect();
    kept.reverse();
    kept.extend_from_slice(last);
    kept
}

/// Whether a stay is only there for its tickets: see [`Residencies::begin_doubt`].
fn is_doubt(stay: &Stay) -> bool {
    stay.until == UnixMillis(0)
}

/// Nothing that was published during these stays is repeated any more.
pub(crate) fn end_doubt(former: &mut Vec<Stay>) {
    former.retain(|stay| !is_doubt(stay));
    for stay in former {
        (stay.closed, stay.released) = (None, Vec::new());
    }
}

/// Says that the sessions at `home` of `node` have a message that came there `at` a time, and members of `groups`.
pub(crate) fn witness(node: u64, home: Home, at: UnixMillis, groups: u64) -> Witness {
    Witness {
        node,
        at: at.0,
        groups,
        shard: home.shard().0,
        shards: u16::try_from(home.shards()).expect("there are at most 256"),
    }
}

/// Hashes of shared subscriptions as one number, as receipts and witnesses have them.
pub(crate) fn joined(groups: impl IntoIterator<Item = u64>) -> u64 {
    groups.into_iter().fold(0, |all, group| all ^ group)
}

/// Those of the `groups` that want a message which have got it before, by their hashes. A witness tells nothing if one of its
/// groups is gone.
pub(crate) fn served(witnesses: &[Witness], groups: &[GroupRoute]) -> Vec<u64> {
    if witnesses.is_empty() {
        return Vec::new();
    }
    let hashes: Vec<u64> = groups.iter().map(|group| group.hash).collect();
    let serving = witnesses.iter().filter(|witness| witness.groups != 0);
    serving
        .flat_map(|it| parts_of(it.groups, &hashes))
        .collect()
}

/// The `hashes` that `all` is joined of.
fn parts_of(all: u64, hashes: &[u64]) -> Vec<u64> {
    if hashes.contains(&all) {
        return vec![all];
    }
    let hashes = hashes.iter().take(GROUPS_SEARCHED_MAX);
    let some = |choice: u32| {
        let chosen = (0..).zip(hashes.clone());
        chosen.filter_map(move |(bit, hash): (u32, _)| (choice >> bit & 1 == 1).then_some(*hash))
    };
    let choice = (1..1 << hashes.len()).find(|choice| joined(some(*choice)) == all);
    choice
        .map(|choice| some(choice).collect())
        .unwrap_or_default()
}
