//! The wills of clean sessions in the partitions that a shard leads: one for each connection that has a will.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shard_replication::{Claim, ClaimMessage, ClaimNumber, ClaimTable, Member, PartitionId};
use store_model::{DelayedKey, Sequence, StoredDelayed, UnixMillis};
use wire_message::Instant;

use super::update::{WillId, WillUpdate};

/// The time for clients that have reconnected to be reported to a new leader.
const CLAIMS_WAIT: Duration = Duration::from_secs(1);

/// Published copies that are remembered. Full: one is forgotten, and its client can keep the will as its retained status.
const PUBLISHED_MAX: usize = 1 << 16;

/// How long they are remembered, beyond the failover timeout. A node that reports its clients later than that has been absent, and reconnects them itself.
pub(super) const PUBLISHED_LIFE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct WillCopies {
    by_owner: BTreeMap<Member, Owner>,
    /// When a client's copy was published, and until when that matters. A later connection's claim removes the entry.
    published: BTreeMap<(PartitionId, u64), (ClaimNumber, Instant)>,
    published_until: Instant,
    paused_until: Option<Instant>,
}

/// A process that runs clean sessions.
#[derive(Debug, Default)]
struct Owner {
    copies: BTreeMap<WillId, WillCopy>,
    /// The copies that were published or dropped while the process was unreachable, until it has ended their connections or is gone.
    tombstones: BTreeMap<WillId, Tombstone>,
    unreachable_since: Option<Instant>,
}

#[derive(Debug)]
struct Tombstone {
    key: DelayedKey,
    batch: Sequence,
}

#[derive(Debug)]
pub(super) struct WillCopy {
    pub(super) record: StoredDelayed,
    /// Whether a later connection of the client has had a will.
    pub(super) is_outdated: bool,
}

/// What a partition stores about the will of one connection.
#[derive(Debug)]
pub(super) enum WillRecord {
    Copy(WillCopy),
    Tombstone(DelayedKey),
}

impl WillRecord {
    pub(super) const fn key(&self) -> DelayedKey {
        match self {
            Self::Copy(copy) => copy.record.key,
            Self::Tombstone(key) => *key,
        }
    }
}

/// What a leader knows of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Running,
    /// It has failed, and may be running beyond a broken network.
    Unreachable,
    /// It has been replaced or removed.
    Gone,
}

impl WillCopies {
    /// Adds a record that is committed once `batch` is.
    pub(crate) fn insert(&mut self, record: StoredDelayed, batch: Sequence, claims: &ClaimTable) {
        match WillUpdate::decode(&record.message) {
            Some(WillUpdate::Publish(id, owner)) => {
                let owner = self.by_owner.entry(owner).or_default();
                let key = record.key;
                owner.tombstones.insert(id, Tombstone { key, batch });
            }
            Some(WillUpdate::Copy(id, owner, ..)) => {
                let copy = WillCopy {
                    record,
                    is_outdated: false,
                };
                let owner = self.by_owner.entry(owner).or_default();
                owner.copies.insert(id, copy);
                self.update_outdated(id.client, claims);
            }
            Some(WillUpdate::Withdraw(_) | WillUpdate::Delete(..)) | None => {}
        }
    }

    /// Marks all but the latest of a client's copies as outdated, in whichever order they have arrived.
    ///
    /// The connection that holds the client ID is exempt. The numbers come from different clocks, so it need not have the highest.
    pub(crate) fn update_outdated(&mut self, client: u64, claims: &ClaimTable) {
        let [first, last] = [0, u64::MAX].map(|number| WillId { client, number });
        let owners = self.by_owner.values();
        let copies = owners.flat_map(|it| it.copies.range(first..=last));
        let latest = copies.map(|(id, _)| id.number).max();
        let holder = claims.number_of(client).map(|it| it.0);
        for owner in self.by_owner.values_mut() {
            for (id, copy) in owner.copies.range_mut(first..=last) {
                let number = Some(id.number);
                copy.is_outdated = number != holder && (copy.is_outdated || number < latest);
            }
        }
    }

    pub(super) fn remove(&mut self, owner: Member, id: WillId) -> Option<WillRecord> {
        let owner = self.by_owner.get_mut(&owner)?;
        let copy = owner.copies.remove(&id).map(WillRecord::Copy);
        copy.or_else(|| Some(WillRecord::Tombstone(owner.tombstones.remove(&id)?.key)))
    }

    /// How to end the connection with this claim, if its will has been published or dropped.
    ///
    /// A deposed leader never commits its tombstone, and the next one still has the copy. So only a committed one discards the will.
    pub(crate) fn eviction_of(&self, claim: Claim, committed: Sequence) -> Option<ClaimMessage> {
        let id = WillId {
            client: claim.client,
            number: claim.number.0,
        };
        let tombstone = self
            .by_owner
            .values()
            .find_map(|it| it.tombstones.get(&id))?;
        Some(if tombstone.batch <= committed {
            ClaimMessage::Superseded
        } else {
            ClaimMessage::Evicted
        })
    }

    pub(super) fn note_published(
        &mut self,
        partition: PartitionId,
        client: u64,
        time: UnixMillis,
        until: Instant,
    ) {
        if self.published.len() >= PUBLISHED_MAX {
            self.published.pop_first();
        }
        let number = ClaimNumber::default().next_at(time);
        self.published.insert((partition, client), (number, until));
        self.published_until = until;
    }

    /// Whether a reported connection was open, but unknown here, when the will of the client's earlier one was published.
    /// The client must then connect again, because it announces itself only once.
    pub(crate) fn has_missed(
        &mut self,
        partition: PartitionId,
        claim: Claim,
        is_request: bool,
        now: Instant,
    ) -> bool {
        let key = (partition, claim.client);
        let is_older = self
            .published
            .get(&key)
            .is_some_and(|(number, until)| claim.number < *number && now < *until);
        // A late request is followed by a report, if its client has been admitted meanwhile. A report is repeated if the answer is lost.
        if !is_older {
            self.published.remove(&key);
        }
        is_older && !is_request
    }

    pub(crate) fn unload(&mut self, lost: &BTreeSet<PartitionId>) {
        self.published.retain(|(id, _), _| !lost.contains(id));
        let is_kept = |key: DelayedKey| {
            let partition = key.number.partition();
            partition.is_none_or(|id| !lost.contains(&PartitionId(id)))
        };
        for owner in self.by_owner.values_mut() {
            owner.copies.retain(|_, it| is_kept(it.record.key));
            owner.tombstones.retain(|_, it| is_kept(it.key));
        }
    }

    /// Holds all copies while claims are reported again.
    pub(crate) fn await_claims(&mut self, now: Instant) {
        self.paused_until = Some(now + CLAIMS_WAIT);
    }

    pub(super) fn are_claims_reported(&self, now: Instant) -> bool {
        self.paused_until <= Some(now)
    }

    /// Takes at most `limit` records of processes that are gone, or have been unreachable for `wait`.
    pub(super) fn take_due(
        &mut self,
        presence: impl Fn(Member) -> Presence,
        wait: Duration,
        limit: usize,
        now: Instant,
    ) -> Vec<(WillRecord, Presence)> {
        if now >= self.published_until {
            self.published.clear();
        }
        let (mut due, is_open) = (Vec::new(), self.are_claims_reported(now));
        for (member, owner) in &mut self.by_owner {
            let (presence, since) = (presence(*member), owner.unreachable_since.unwrap_or(now));
            owner.unreachable_since = (presence != Presence::Running).then_some(since);
            let is_lost = presence == Presence::Gone
                || presence == Presence::Unreachable && now.since(since) >= wait;
            if is_lost && is_open {
                let records = core::iter::from_fn(|| owner.pop(presence));
                let room = limit - due.len();
                due.extend(records.take(room).map(|it| (it, presence)));
            }
        }
        self.by_owner
            .retain(|_, it| !it.copies.is_empty() || !it.tombstones.is_empty());
        due
    }
}

impl Owner {
    /// Takes a copy, or else a tombstone that is no longer needed.
    fn pop(&mut self, presence: Presence) -> Option<WillRecord> {
        if let Some((_, copy)) = self.copies.pop_first() {
            return Some(WillRecord::Copy(copy));
        }
        let entry = self.tombstones.first_entry();
        let entry = entry.filter(|_| presence == Presence::Gone)?;
        Some(WillRecord::Tombstone(entry.remove().key))
    }
}

#[cfg(test)]
mod tests {
    use cluster_link::NodeId;
    use shard_replication::{Endpoint, Incarnation};
    use shard_session::Will;
    use store_model::{Due, Number};
    use wire_message::{ClientId, ShardId};

    use super::*;

    const CLIENT: u64 = 7;

    /// Each connection of the client is on a node of its own.
    fn connection(number: u8) -> (Member, WillId) {
        let owner = Member {
            node: NodeId([number; 16]),
            incarnation: Incarnation(1),
        };
        (
            owner,
            WillId {
                client: CLIENT,
                number: number.into(),
            },
        )
    }

    fn copies_of(numbers: [u8; 2], claims: &ClaimTable) -> WillCopies {
        let mut copies = WillCopies::default();
        for (owner, id) in numbers.map(connection) {
            let any = WillUpdate::Withdraw(id).encode(Instant::ZERO);
            let will = Box::new(Will::new(&(*any).as_ref(), None, 0));
            let message =
                WillUpdate::Copy(id, owner, ClientId::new("c"), will).encode(Instant::ZERO);
            let key = DelayedKey {
                due: Due::OnNodeLoss,
                number: Number(id.number),
            };
            copies.insert(StoredDelayed { key, message }, Sequence(0), claims);
        }
        copies
    }

    fn outdated(copies: &WillCopies) -> [bool; 2] {
        [1, 2]
            .map(connection)
            .map(|(owner, id)| copies.by_owner[&owner].copies[&id].is_outdated)
    }

    #[test]
    fn a_tombstone_discards_the_will_only_once_it_is_committed() {
        let (mut copies, (owner, id)) = (WillCopies::default(), connection(1));
        let claim = Claim {
            client: id.client,
            number: ClaimNumber(id.number),
        };
        assert_eq!(copies.eviction_of(claim, Sequence(5)), None);
        let key = DelayedKey {
            due: Due::OnNodeLoss,
            number: Number(1),
        };
        let message = WillUpdate::Publish(id, owner).encode(Instant::ZERO);
        copies.insert(
            StoredDelayed { key, message },
            Sequence(5),
            &ClaimTable::default(),
        );
        assert_eq!(
            [4, 5].map(|it| copies.eviction_of(claim, Sequence(it))),
            [Some(ClaimMessage::Evicted), Some(ClaimMessage::Superseded)]
        );
    }

    #[test]
    fn a_missed_connection_is_evicted_at_each_report_for_a_limited_time() {
        let (mut copies, partition) = (WillCopies::default(), PartitionId(0));
        let (early, late) = (Instant::ZERO, Instant::ZERO + PUBLISHED_LIFE);
        copies.note_published(partition, CLIENT, UnixMillis(1_000), late);
        let claim = Claim {
            client: CLIENT,
            number: ClaimNumber::default().next_at(UnixMillis(999)),
        };
        let claims = [(true, early), (false, early), (false, early), (false, late)];
        assert_eq!(
            claims.map(|(is_request, now)| copies.has_missed(partition, claim, is_request, now)),
            [false, true, true, false]
        );
    }

    #[test]
    fn the_older_copy_is_outdated_in_either_order_of_arrival() {
        for order in [[1, 2], [2, 1]] {
            let copies = copies_of(order, &ClaimTable::default());
            assert_eq!(outdated(&copies), [true, false]);
        }
    }

    #[test]
    fn the_copy_of_the_connection_that_holds_the_client_id_is_not_outdated() {
        let mut claims = ClaimTable::default();
        let holder = Endpoint {
            node: connection(1).0.node,
            shard: ShardId(0),
        };
        claims.grant(
            holder,
            Claim {
                client: CLIENT,
                number: ClaimNumber(1),
            },
        );
        for order in [[1, 2], [2, 1]] {
            assert_eq!(outdated(&copies_of(order, &claims)), [false; 2]);
            // A new leader loads the copies before the claim is reported.
            let mut loaded = copies_of(order, &ClaimTable::default());
            loaded.update_outdated(CLIENT, &claims);
            assert_eq!(outdated(&loaded), [false; 2]);
        }
    }
}
