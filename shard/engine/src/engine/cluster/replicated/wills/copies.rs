//! The wills of clean sessions in the partitions that a shard leads: one for each connection that has a will.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shard_replication::{Claim, Member, PartitionId};
use store_model::StoredDelayed;
use wire_message::Instant;

use super::update::{WillId, WillUpdate};

/// The time for clients that have reconnected to be reported to a new leader.
const CLAIMS_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct WillCopies {
    by_owner: BTreeMap<Member, Owner>,
    paused_until: Option<Instant>,
}

/// A process that runs clean sessions.
#[derive(Debug, Default)]
struct Owner {
    copies: BTreeMap<WillId, WillCopy>,
    /// The tombstones of published copies, until the process has ended their connections or is gone.
    published: BTreeMap<WillId, WillCopy>,
    unreachable_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct WillCopy {
    pub(super) record: StoredDelayed,
    /// Whether it is only to be deleted: it is a tombstone, or a later connection of the client has had a will.
    pub(super) is_outdated: bool,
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
    pub(crate) fn insert(&mut self, record: StoredDelayed) {
        let update = WillUpdate::decode(&record.message);
        if let Some(WillUpdate::Publish(id, owner)) = update {
            let tombstone = WillCopy {
                record,
                is_outdated: true,
            };
            self.by_owner
                .entry(owner)
                .or_default()
                .published
                .insert(id, tombstone);
        } else if let Some(WillUpdate::Copy(id, owner, ..)) = update {
            for other in self.by_owner.values_mut() {
                for (_, earlier) in other.copies.range_mut(WillId { number: 0, ..id }..id) {
                    earlier.is_outdated = true;
                }
            }
            let copy = WillCopy {
                record,
                is_outdated: false,
            };
            self.by_owner
                .entry(owner)
                .or_default()
                .copies
                .insert(id, copy);
        }
    }

    pub(super) fn remove(&mut self, owner: Member, id: WillId) -> Option<WillCopy> {
        let owner = self.by_owner.get_mut(&owner)?;
        owner
            .copies
            .remove(&id)
            .or_else(|| owner.published.remove(&id))
    }

    /// Whether the will of the connection with this claim has been published.
    pub(crate) fn is_published(&self, claim: Claim) -> bool {
        let id = WillId {
            client: claim.client,
            number: claim.number.0,
        };
        self.by_owner
            .values()
            .any(|it| it.published.contains_key(&id))
    }

    pub(crate) fn unload(&mut self, lost: &BTreeSet<PartitionId>) {
        for records in self
            .by_owner
            .values_mut()
            .flat_map(|it| [&mut it.copies, &mut it.published])
        {
            records.retain(|_, it| {
                it.record
                    .key
                    .number
                    .partition()
                    .is_none_or(|id| !lost.contains(&PartitionId(id)))
            });
        }
    }

    /// Holds all copies while claims are reported again.
    pub(crate) fn await_claims(&mut self, now: Instant) {
        self.paused_until = Some(now + CLAIMS_WAIT);
    }

    pub(super) fn are_claims_reported(&self, now: Instant) -> bool {
        self.paused_until <= Some(now)
    }

    /// Takes at most `limit` copies of processes that are gone, or have been unreachable for `wait`.
    pub(super) fn take_due(
        &mut self,
        presence: impl Fn(Member) -> Presence,
        wait: Duration,
        limit: usize,
        now: Instant,
    ) -> Vec<WillCopy> {
        let (mut due, is_open) = (Vec::new(), self.are_claims_reported(now));
        for (member, owner) in &mut self.by_owner {
            let (presence, since) = (presence(*member), owner.unreachable_since.unwrap_or(now));
            owner.unreachable_since = (presence != Presence::Running).then_some(since);
            let is_lost = presence == Presence::Gone
                || presence == Presence::Unreachable && now.since(since) >= wait;
            if is_lost && is_open {
                let tombstones = core::iter::from_fn(|| {
                    (presence == Presence::Gone).then(|| owner.published.pop_first())?
                });
                let copies = core::iter::from_fn(|| owner.copies.pop_first()).chain(tombstones);
                let room = limit - due.len();
                due.extend(copies.take(room).map(|(_, copy)| copy));
            }
        }
        self.by_owner
            .retain(|_, it| !it.copies.is_empty() || !it.published.is_empty());
        due
    }
}
