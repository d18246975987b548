//! What this shard has missed of retained messages is found out and fetched: from one shard of another node after the
//! other, piece by piece, and no faster than it is written down here. Who answers remembers nothing.
//!
//! So a node that is new, that was away, or for which a link had no room gets all that others have.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::{Differing, Letter, Missing, Sums};
use cluster_link::{Peer, link};
use store_model::Stamp;
use wire_message::Instant;

use super::push::Page;
use super::{Replicas, slice_of};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::limits::{KNOWN_PER_LETTER_MAX, REPLICA_LOOKS_MAX};

/// How long an answer is awaited. A node that does not give one is asked again when nodes compare next; older versions
/// never do.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

/// How long a node without room does not ask for what it could not keep.
const REST: Duration = Duration::from_mins(10);

/// What is to be compared, and what is being fetched.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// Shards of other nodes to be asked.
    next: BTreeSet<Address>,
    /// That of the last question.
    number: u64,
    current: Option<Repair>,
    /// Until when there is no room for messages on new topics.
    rests_from_messages: Instant,
    /// Until when there is no room for more topics without a message.
    rests_from_removals: Instant,
}

/// What another shard has and this one has not.
#[derive(Debug)]
struct Repair {
    from: Address,
    asked_at: Instant,
    /// The store is behind: the next question has to wait.
    is_held: bool,
    /// Groups of slices that differ; the last is next.
    groups: Vec<u8>,
    /// The group whose slices are being compared; `None`: the groups are.
    group: Option<u8>,
    /// Slices of that group that differ, in order.
    slices: Vec<u16>,
    /// How many of them were asked for.
    asked: usize,
    /// The place up to which the first of them is repaired.
    after: Option<u64>,
}

impl Repairs {
    pub(crate) fn is_busy(&self) -> bool {
        self.current.is_some() || !self.next.is_empty()
    }

    /// The shard from which is being fetched.
    pub(crate) fn source(&self) -> Option<Address> {
        self.current.as_ref().map(|repair| repair.from)
    }

    /// Whether a shard is being asked, or is to be.
    pub(super) fn is_due(&self, other: Address) -> bool {
        self.source() == Some(other) || self.next.contains(&other)
    }

    pub(super) fn rest_from_messages(&mut self, now: Instant) {
        self.rests_from_messages = now + REST;
    }

    pub(super) fn rest_from_removals(&mut self, now: Instant) {
        self.rests_from_removals = now + REST;
    }

    /// What is being fetched, if the answer is to its last question.
    fn answered(&mut self, from: Address, number: u64) -> Option<&mut Repair> {
        let is_last = number == self.number;
        let current = self.current.as_mut();
        current.filter(|repair| is_last && repair.from == from && !repair.is_held)
    }
}

impl Replicas {
    /// Asks for what is later elsewhere in the next slices of a repair.
    fn missing(&mut self, now: Instant) -> Option<Missing> {
        let repair = self.repairs.current.as_ref()?;
        let (mut known, mut slices) = (Vec::new(), Vec::new());
        for slice in &repair.slices {
            if known.len() >= KNOWN_PER_LETTER_MAX {
                break;
            }
            let replicas = self.slice(*slice, repair.after);
            let stamps = replicas.map(|(place, known)| (place, known.stamp.time, known.stamp.mark));
            known.extend(stamps);
            slices.push(*slice);
        }
        let after = repair.after;
        if let Some(repair) = &mut self.repairs.current {
            repair.asked = slices.len();
        }
        Some(Missing {
            number: self.repairs.number,
            slices,
            after,
            known,
            takes_messages: now >= self.repairs.rests_from_messages,
            takes_removals: now >= self.repairs.rests_from_removals,
        })
    }

    /// What is later here than what another shard knows, as far as one letter takes it.
    pub(crate) fn later(&self, missing: &Missing, now: Instant) -> link::Replicas {
        let (mut page, mut looks) = (Page::default(), 0);
        let mut after = missing.after;
        let mut is_whole = true;
        'slices: for slice in &missing.slices {
            for (place, replica) in self.slice(*slice, missing.after) {
                looks += 1;
                let known = missing.known.binary_search_by_key(&place, |known| known.0);
                let is_wanted = match known.map(|at| missing.known[at]) {
                    Ok((_, time, mark)) => replica.stamp > Stamp { time, mark },
                    Err(_) if replica.is_removal() => missing.takes_removals,
                    Err(_) => missing.takes_messages,
                };
                let is_told = is_wanted && !replica.is_refused && !replica.is_over(now);
                if looks > REPLICA_LOOKS_MAX || is_told && !page.add(place, replica, now) {
                    is_whole = false;
                    break 'slices;
                }
                after = Some(place);
            }
        }
        link::Replicas {
            number: missing.number,
            replicas: page.into_replicas(),
            after: after.filter(|_| !is_whole),
        }
    }
}

impl Engine {
    /// There is a new connection to a node, or a new run of it: what it was asked may be lost.
    pub(crate) fn compare_replicas_anew(&mut self, with: Peer) {
        if let Some(replicas) = self.cluster.replicas.as_deref_mut() {
            let current = &mut replicas.repairs.current;
            current.take_if(|repair| repair.from.node == Some(with));
        }
        self.compare_replicas(Some(with));
    }

    /// Has what is retained here compared with what another node has, or all of them.
    pub(crate) fn compare_replicas(&mut self, with: Option<Peer>) {
        let nodes = self.cluster.nodes.keys().copied();
        let nodes = nodes.filter(|peer| with.is_none_or(|with| with == *peer));
        let shards = self.shards_sharing(nodes).into_iter();
        let shards = shards.map(|(address, _)| address);
        if let Some(replicas) = self.cluster.replicas.as_deref_mut() {
            replicas.repairs.next.extend(shards);
            self.tick_soon(self.clients.now);
        }
    }

    /// Begins what is to be repaired next, and gives up what gets no answer.
    pub(crate) fn tick_anti_entropy(&mut self, now: Instant, out: &mut Outputs) {
        let is_congested = self.clients.store.journal().is_congested();
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let repairs = &mut replicas.repairs;
        match &repairs.current {
            Some(repair) if repair.is_held => {
                if !is_congested {
                    self.ask_on(now, out);
                }
            }
            Some(repair) if now.since(repair.asked_at) < PATIENCE => {}
            Some(repair) => {
                let silent = repair.from.node;
                repairs.next.retain(|other| other.node != silent);
                repairs.current = None;
                self.repair_next(now, out);
            }
            None => self.repair_next(now, out),
        }
    }

    fn repair_next(&mut self, now: Instant, out: &mut Outputs) {
        let from = loop {
            let replicas = self.cluster.replicas.as_deref_mut();
            let Some(other) = replicas.and_then(|replicas| replicas.repairs.next.pop_first())
            else {
                return;
            };
            // A node may have been forgotten since.
            if self.share_of(other).is_some() {
                break other;
            }
        };
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        replicas.repairs.current = Some(Repair {
            from,
            asked_at: now,
            is_held: false,
            groups: Vec::new(),
            group: None,
            slices: Vec::new(),
            asked: 0,
            after: None,
        });
        self.send_sums(None, now, out);
    }

    /// Asks whoever is being asked which slices of a group differ, or which groups.
    fn send_sums(&mut self, group: Option<u8>, now: Instant, out: &mut Outputs) {
        let replicas = self.cluster.replicas.as_deref();
        let Some(from) = replicas.and_then(|replicas| replicas.repairs.source()) else {
            return;
        };
        let share = self.share_of(from);
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let sums = share.map(|share| replicas.sums(group, share));
        let sums = sums.unwrap_or_default().into_iter().collect();
        replicas.repairs.number += 1;
        let number = replicas.repairs.number;
        if let Some(repair) = &mut replicas.repairs.current {
            (repair.group, repair.asked_at) = (group, now);
        }
        let letter = Letter::Sums(Sums {
            number,
            group,
            sums,
        });
        self.send_letter(from, letter, now, out);
    }

    /// Asks the next question of a repair, or begins the next repair.
    fn ask_on(&mut self, now: Instant, out: &mut Outputs) {
        let replicas = self.cluster.replicas.as_deref();
        let Some(from) = replicas.and_then(|replicas| replicas.repairs.source()) else {
            return;
        };
        // The node may have begun anew with other shards.
        let is_there = self.share_of(from).is_some();
        let is_congested = self.clients.store.journal().is_congested();
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return;
        };
        let Some(repair) = replicas.repairs.current.as_mut() else {
            return;
        };
        repair.is_held = is_congested;
        if is_congested {
            return;
        }
        if is_there && !repair.slices.is_empty() {
            repair.asked_at = now;
            replicas.repairs.number += 1;
            if let Some(missing) = replicas.missing(now) {
                self.send_letter(from, Letter::Missing(missing), now, out);
            }
        } else if let Some(group) = repair.groups.pop().filter(|_| is_there) {
            self.send_sums(Some(group), now, out);
        } else {
            replicas.repairs.current = None;
            if is_there {
                self.note_compared(from);
            }
            self.repair_next(now, out);
        }
    }

    /// Another shard has told what it knows, in sums.
    pub(crate) fn compare_sums(
        &mut self,
        from: Address,
        theirs: Sums,
        now: Instant,
        out: &mut Outputs,
    ) {
        let share = self.share_of(from);
        let Some((replicas, share)) = self.cluster.replicas.as_deref().zip(share) else {
            return;
        };
        let own = replicas.sums(theirs.group, share);
        let number = theirs.number;
        let theirs: BTreeMap<u8, u64> = theirs.sums.into_iter().collect();
        // What only they have is nothing that they miss.
        let differ = own
            .iter()
            .filter(|(part, sum)| theirs.get(part) != Some(sum));
        let parts = differ.map(|(part, _)| *part).collect();
        let letter = Letter::Differing(Differing { number, parts });
        self.send_letter(from, letter, now, out);
    }

    /// Another shard has told where it knows something else.
    pub(crate) fn hear_differing(
        &mut self,
        from: Address,
        differing: Differing,
        now: Instant,
        out: &mut Outputs,
    ) {
        let replicas = self.cluster.replicas.as_deref_mut();
        let repairs = replicas.map(|replicas| &mut replicas.repairs);
        let Some(repair) = repairs.and_then(|repairs| repairs.answered(from, differing.number))
        else {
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
        self.ask_on(now, out);
    }

    /// Another shard has missed something.
    pub(crate) fn give_missing(
        &mut self,
        from: Address,
        missing: &Missing,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(replicas) = self.cluster.replicas.as_deref() {
            let letter = Letter::Replicas(replicas.later(missing, now));
            self.send_letter(from, letter, now, out);
        }
    }

    /// Another shard has told what it knows of some topics.
    pub(crate) fn take_replicas(
        &mut self,
        from: Address,
        told: &link::Replicas,
        now: Instant,
        out: &mut Outputs,
    ) {
        if told.number == 0 && self.clients.store.journal().is_congested() {
            // It is fetched when the store is not behind.
            self.compare_replicas(from.node);
            return;
        }
        for replica in &told.replicas {
            self.take_replica(replica, now);
        }
        let replicas = self.cluster.replicas.as_deref_mut();
        let repairs = replicas.map(|replicas| &mut replicas.repairs);
        let Some(repair) = repairs.and_then(|repairs| repairs.answered(from, told.number)) else {
            return;
        };
        match told.after {
            Some(after) if Some(after) > repair.after => {
                repair.after = Some(after);
                repair.slices.retain(|slice| *slice >= slice_of(after));
            }
            _ => {
                repair.slices.drain(..repair.asked.min(repair.slices.len()));
                repair.after = None;
            }
        }
        self.ask_on(now, out);
    }
}
