//! Anti-entropy: finds and fetches the retained messages that this shard has missed.
//!
//! It repairs from one remote shard at a time: it compares the digests of groups, then those of the
//! slices in each group that differs, then fetches these slices page by page, no faster than the store
//! writes. The responder keeps no state. So a node that is new, was unreachable, or had no room on its
//! link gets all that the others have.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::{Differing, Digests, Missing, Rpc};
use cluster_link::{Peer, link};
use store_model::LwwTimestamp;
use wire_message::Instant;

use super::push::Page;
use super::{Replicas, Replicator, Share, slice_of};
use crate::interface::{Address, Outputs};
use crate::limits::{KNOWN_PER_RPC_MAX, REPLICA_SCAN_MAX};

/// Request timeout. The node is tried again in the next round.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// How long a full node stops requesting entries that it cannot store.
const BACKOFF: Duration = Duration::from_mins(10);

/// The repair in progress, and those that are scheduled.
#[derive(Debug, Default)]
pub(super) struct AntiEntropy {
    /// Shards of other nodes to be asked.
    next: BTreeSet<Address>,
    /// The number of the latest request.
    number: u64,
    current: Option<Repair>,
    /// Messages on new topics are not requested before this time.
    messages_paused_until: Instant,
    /// New tombstones are not requested before this time.
    tombstones_paused_until: Instant,
}

/// A repair from one remote shard.
#[derive(Debug)]
struct Repair {
    from: Address,
    requested_at: Instant,
    /// Whether the next request is waiting for a congested store.
    is_held: bool,
    /// Groups of slices that differ; the last is next.
    groups: Vec<u8>,
    /// The group whose slices are being compared; `None`: the groups are.
    group: Option<u8>,
    /// Slices of that group that differ, in order.
    slices: Vec<u16>,
    /// How many of them were asked for.
    requested: usize,
    /// The position up to which the first of them is repaired.
    after: Option<u64>,
}

impl AntiEntropy {
    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none() && self.next.is_empty()
    }

    /// The source shard of the current repair.
    pub(super) fn source(&self) -> Option<Address> {
        self.current.as_ref().map(|repair| repair.from)
    }

    /// Whether a repair from a shard is running or scheduled.
    pub(super) fn is_due(&self, other: Address) -> bool {
        self.source() == Some(other) || self.next.contains(&other)
    }

    pub(super) fn pause_messages(&mut self, now: Instant) {
        self.messages_paused_until = now + BACKOFF;
    }

    pub(super) fn pause_tombstones(&mut self, now: Instant) {
        self.tombstones_paused_until = now + BACKOFF;
    }

    /// The current repair, if the reply matches its latest request.
    fn answered(&mut self, from: Address, number: u64) -> Option<&mut Repair> {
        let is_last = number == self.number;
        let current = self.current.as_mut();
        current.filter(|repair| is_last && repair.from == from && !repair.is_held)
    }
}

impl Replicas {
    /// Builds the request for newer replicas in the next slices of the repair.
    fn missing(&mut self, now: Instant) -> Option<Missing> {
        let repair = self.anti_entropy.current.as_ref()?;
        let (mut known, mut slices) = (Vec::new(), Vec::new());
        for slice in &repair.slices {
            if known.len() >= KNOWN_PER_RPC_MAX {
                break;
            }
            let replicas = self.slice(*slice, repair.after);
            let stamps =
                replicas.map(|(position, known)| (position, known.stamp.time, known.stamp.mark));
            known.extend(stamps);
            slices.push(*slice);
        }
        let after = repair.after;
        if let Some(repair) = &mut self.anti_entropy.current {
            repair.requested = slices.len();
        }
        Some(Missing {
            number: self.anti_entropy.number,
            slices,
            after,
            known,
            accepts_messages: now >= self.anti_entropy.messages_paused_until,
            accepts_tombstones: now >= self.anti_entropy.tombstones_paused_until,
        })
    }

    /// One page of the replicas that are newer than the requester's.
    pub(super) fn later(&self, missing: &Missing, now: Instant) -> link::Replicas {
        let (mut page, mut visited) = (Page::default(), 0);
        let mut after = missing.after;
        let mut is_complete = true;
        'slices: for slice in &missing.slices {
            for (position, replica) in self.slice(*slice, missing.after) {
                visited += 1;
                let known = missing
                    .known
                    .binary_search_by_key(&position, |known| known.0);
                let is_wanted = match known.map(|at| missing.known[at]) {
                    Ok((_, time, mark)) => replica.stamp > LwwTimestamp { time, mark },
                    Err(_) if replica.is_tombstone() => missing.accepts_tombstones,
                    Err(_) => missing.accepts_messages,
                };
                let is_included = is_wanted && !replica.is_refused;
                if visited > REPLICA_SCAN_MAX || is_included && !page.add(position, replica, now) {
                    is_complete = false;
                    break 'slices;
                }
                after = Some(position);
            }
        }
        link::Replicas {
            number: missing.number,
            replicas: page.into_replicas(),
            after: after.filter(|_| !is_complete),
        }
    }
}

impl Replicator<'_> {
    /// Schedules repairs from the shards of one node, or of all.
    pub(crate) fn schedule_repair(&mut self, with: Option<Peer>) {
        let nodes = self.members.linked().iter();
        let shards = self.shards_sharing(nodes.filter(|peer| with.is_none_or(|it| it == *peer)));
        let shards = shards.into_iter().map(|(address, _)| address);
        self.replicas.anti_entropy.next.extend(shards);
    }

    /// Abandons the repair in progress if it is from this node.
    pub(crate) fn cancel_repair(&mut self, with: Peer) {
        let current = &mut self.replicas.anti_entropy.current;
        current.take_if(|repair| repair.from.node == Some(with));
    }

    /// Begins the next repair, and gives up one that gets no answer.
    pub(super) fn tick_anti_entropy(&mut self, out: &mut Outputs) {
        let repairs = &mut self.replicas.anti_entropy;
        match &repairs.current {
            Some(repair) if repair.is_held => self.continue_repair(out),
            Some(repair) if self.now.since(repair.requested_at) < TIMEOUT => {}
            Some(repair) => {
                let silent = repair.from.node;
                repairs.next.retain(|other| other.node != silent);
                repairs.current = None;
                self.begin_repair(out);
            }
            None => self.begin_repair(out),
        }
    }

    fn begin_repair(&mut self, out: &mut Outputs) {
        while let Some(from) = self.replicas.anti_entropy.next.pop_first() {
            // A node may have been forgotten since.
            if let Some(share) = self.share_of(from) {
                self.replicas.anti_entropy.current = Some(Repair {
                    from,
                    requested_at: self.now,
                    is_held: false,
                    groups: Vec::new(),
                    group: None,
                    slices: Vec::new(),
                    requested: 0,
                    after: None,
                });
                return self.send_digests(from, share, None, out);
            }
        }
    }

    /// Asks which slices of a group differ, or which groups.
    fn send_digests(&mut self, to: Address, share: Share, group: Option<u8>, out: &mut Outputs) {
        self.replicas.anti_entropy.number += 1;
        let rpc = Rpc::Digests(Digests {
            number: self.replicas.anti_entropy.number,
            group,
            digests: self.replicas.digests(group, share).into_iter().collect(),
        });
        self.sender.send(to, rpc, out);
    }

    /// Sends the next request of a repair, or begins the next repair.
    fn continue_repair(&mut self, out: &mut Outputs) {
        // The node may have restarted with other shards.
        let share = self
            .replicas
            .anti_entropy
            .source()
            .and_then(|it| self.share_of(it));
        let Some(repair) = &mut self.replicas.anti_entropy.current else {
            return;
        };
        let from = repair.from;
        repair.is_held = self.journal.is_congested();
        if repair.is_held {
            return;
        }
        if share.is_some() && !repair.slices.is_empty() {
            repair.requested_at = self.now;
            self.replicas.anti_entropy.number += 1;
            if let Some(missing) = self.replicas.missing(self.now) {
                self.sender.send(from, Rpc::Missing(missing), out);
            }
        } else if let Some((group, share)) = repair.groups.pop().zip(share) {
            (repair.group, repair.requested_at) = (Some(group), self.now);
            self.send_digests(from, share, Some(group), out);
        } else {
            self.replicas.anti_entropy.current = None;
            if share.is_some() {
                self.note_repaired(from);
            }
            self.begin_repair(out);
        }
    }

    /// Tells another shard which of its digests differ.
    pub(crate) fn handle_digests(&mut self, from: Address, theirs: Digests, out: &mut Outputs) {
        let Some(share) = self.share_of(from) else {
            return;
        };
        let (own, number) = (self.replicas.digests(theirs.group, share), theirs.number);
        let theirs: BTreeMap<u8, u64> = theirs.digests.into_iter().collect();
        // Parts that only the requester has need no repair in this direction.
        let differ = own.iter().filter(|(part, it)| theirs.get(part) != Some(it));
        let parts = differ.map(|(part, _)| *part).collect();
        let rpc = Rpc::Differing(Differing { number, parts });
        self.sender.send(from, rpc, out);
    }

    /// Handles the reply that lists the differing digests.
    pub(crate) fn handle_differing(
        &mut self,
        from: Address,
        differing: Differing,
        out: &mut Outputs,
    ) {
        let Some(repair) = self.replicas.anti_entropy.answered(from, differing.number) else {
            return;
        };
        let parts = BTreeSet::from_iter(differing.parts);
        match repair.group {
            Some(group) => {
                let slices = parts.into_iter();
                let slices = slices.map(|slice| u16::from_be_bytes([group, slice]));
                (repair.slices, repair.after) = (slices.collect(), None);
            }
            None => repair.groups = parts.into_iter().rev().collect(),
        }
        self.continue_repair(out);
    }

    /// Sends another shard a page of what it has missed.
    pub(crate) fn handle_missing(&mut self, from: Address, missing: &Missing, out: &mut Outputs) {
        let rpc = Rpc::Replicas(self.replicas.later(missing, self.now));
        self.sender.send(from, rpc, out);
    }

    /// Applies replicas of another shard, and continues the repair if they answer it.
    pub(crate) fn handle_replicas(
        &mut self,
        from: Address,
        page: &link::Replicas,
        out: &mut Outputs,
    ) {
        if page.number == 0 && self.journal.is_congested() {
            // A push is dropped while the store is behind; anti-entropy fetches it later.
            return self.schedule_repair(from.node);
        }
        for replica in &page.replicas {
            self.apply(replica);
        }
        let Some(repair) = self.replicas.anti_entropy.answered(from, page.number) else {
            return;
        };
        match page.after {
            Some(after) if Some(after) > repair.after => {
                repair.after = Some(after);
                repair.slices.retain(|slice| *slice >= slice_of(after));
            }
            _ => {
                repair
                    .slices
                    .drain(..repair.requested.min(repair.slices.len()));
                repair.after = None;
            }
        }
        self.continue_repair(out);
    }
}
