//! Read-through: until anti-entropy has caught up after a start, the retained messages that a new
//! subscription matches are fetched ahead of the rest.
//!
//! They are applied like all remote writes, so the last writer wins, and subscribers get them from here.
//! Nothing waits here: a caller that is told "not yet" asks again.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link;
use cluster_link::link::{Matches, Rpc};
use shard_topics::RetainedCursor;
use wire_message::{FilterRef, Instant, TopicFilter, TopicRef};

use super::anti_entropy::TIMEOUT;
use super::push::Page;
use super::{Replicas, Replicator, Share, slice_of};
use crate::interface::{Address, Outputs};
use crate::limits::{LOOKED_UP_MAX, LOOKUPS_MAX, REPLICAS_PER_RPC_MAX};

/// Whether the retained messages that match a filter are on this shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Availability {
    #[default]
    Local,
    /// A lookup is open, or there is no room for another.
    Pending,
    /// This call has opened a lookup, which needs ticks.
    Requested,
}

/// The open and the finished lookups of a shard that has not caught up yet.
#[derive(Debug, Default)]
pub(super) struct ReadThrough {
    /// Remote shards from which a repair has completed.
    compared: BTreeSet<Address>,
    /// By the hash of the filter.
    open: BTreeMap<u64, Lookup>,
    /// Hashes of the filters already fetched. Later writes arrive by push.
    done: BTreeSet<u64>,
    /// The number of the latest request.
    number: u64,
}

/// A fetch of the messages that match one filter.
#[derive(Debug)]
struct Lookup {
    filter: TopicFilter,
    /// Shards that are still to be asked, node after node; the last is next.
    sources: Vec<Address>,
    /// The topic at which the current source continues.
    from: Box<str>,
    /// Number and time of the outstanding request. `None` while the store is congested.
    requested: Option<(u64, Instant)>,
    /// A shard of the node that is being asked has not caught up itself, or has not answered.
    has_gap: bool,
}

impl ReadThrough {
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }
}

impl Lookup {
    /// Advances to the next source. Stops after a node that gave a complete result.
    fn next_source(&mut self, is_complete: bool) {
        let node = self.sources.pop().map(|source| source.node);
        self.from = Box::default();
        self.has_gap |= !is_complete;
        let is_node_over = self.sources.last().map(|next| next.node) != node;
        if is_node_over && !core::mem::take(&mut self.has_gap) {
            self.sources.clear();
        }
    }
}

impl Replicas {
    /// Whether the first repair from a remote shard is still pending.
    fn awaits(&self, other: Address) -> bool {
        let lookups = self.read_through.as_ref();
        lookups.is_some_and(|lookups| !lookups.compared.contains(&other))
            && self.anti_entropy.is_due(other)
    }
}

impl Replicator<'_> {
    /// Opens a lookup for a filter, unless its messages are here or on their way.
    pub(crate) fn fetch(&mut self, filter: &TopicFilter, out: &mut Outputs) -> Availability {
        let Some(lookups) = &self.replicas.read_through else {
            return Availability::Local;
        };
        let key = self.replicas.seed.hash(filter.as_str().as_bytes());
        if lookups.done.contains(&key) {
            return Availability::Local;
        }
        if lookups.open.contains_key(&key) || lookups.open.len() >= LOOKUPS_MAX {
            return Availability::Pending;
        }
        let sources = self.sources(filter);
        let Some(lookups) = self.lookups().filter(|_| !sources.is_empty()) else {
            return Availability::Local;
        };
        let lookup = Lookup {
            filter: filter.clone(),
            sources,
            from: Box::default(),
            requested: None,
            has_gap: false,
        };
        lookups.open.insert(key, lookup);
        self.look_up(key, out);
        Availability::Requested
    }

    fn lookups(&mut self) -> Option<&mut ReadThrough> {
        self.replicas.read_through.as_mut()
    }

    /// Shards of other nodes that are up, as far as they own topics that this one owns.
    fn counterparts(&self) -> Vec<(Address, Share)> {
        self.shards_sharing(self.members.up().iter())
    }

    /// The shards to query for a filter. Those of a node known to respond are last, so are tried
    /// first.
    fn sources(&self, filter: &TopicFilter) -> Vec<Address> {
        let replicas = &*self.replicas;
        let topic = TopicRef::new(filter.as_str()).ok();
        let slice = topic.map(|topic| slice_of(replicas.position_of(topic)));
        let owners = self.counterparts().into_iter();
        let owners = owners.filter(|(_, share)| slice.is_none_or(|slice| share.has(slice)));
        let sources = owners.map(|(other, _)| other);
        let mut sources: Vec<Address> = sources.filter(|other| replicas.awaits(*other)).collect();
        let answering = replicas.anti_entropy.source().map(|other| other.node);
        sources.sort_by_key(|other| Some(other.node) == answering);
        sources
    }

    /// Sends the next request of a lookup, or finishes it.
    fn look_up(&mut self, key: u64, out: &mut Outputs) {
        let (is_congested, now) = (self.journal.is_congested(), self.now);
        let Some(lookups) = self.lookups() else {
            return;
        };
        let Some(lookup) = lookups.open.get_mut(&key) else {
            return;
        };
        let Some(to) = lookup.sources.last().copied() else {
            lookups.open.remove(&key);
            if lookups.done.len() >= LOOKED_UP_MAX {
                lookups.done.clear();
            }
            lookups.done.insert(key);
            return;
        };
        if is_congested {
            lookup.requested = None;
            return;
        }
        lookups.number += 1;
        lookup.requested = Some((lookups.number, now));
        let rpc = Rpc::Lookup(link::Lookup {
            number: lookups.number,
            filter: lookup.filter.as_str().into(),
            from: lookup.from.clone(),
        });
        self.sender.send(to, rpc, out);
    }

    /// Resumes lookups that waited for the store, and skips sources that timed out or are repaired.
    pub(super) fn tick_read_through(&mut self, out: &mut Outputs) {
        let (replicas, now) = (&*self.replicas, self.now);
        let mut stuck = Vec::new();
        for (key, lookup) in replicas
            .read_through
            .iter()
            .flat_map(|lookups| &lookups.open)
        {
            let is_awaited = lookup.sources.last().is_some_and(|to| replicas.awaits(*to));
            match lookup.requested {
                Some((_, at)) if is_awaited && now.since(at) < TIMEOUT => {}
                requested => stuck.push((*key, requested.is_some() || !is_awaited)),
            }
        }
        for (key, skips_source) in stuck {
            let lookup = self.lookups().and_then(|all| all.open.get_mut(&key));
            if let Some(lookup) = lookup.filter(|_| skips_source) {
                lookup.next_source(false);
            }
            self.look_up(key, out);
        }
    }

    /// Records a completed repair. Read-through ends once all live counterparts are covered.
    pub(super) fn note_repaired(&mut self, other: Address) {
        let counterparts = self.counterparts();
        let knows_all = self.members.is_joined() && self.members.is_fully_linked();
        self.replicas.read_through.take_if(|lookups| {
            lookups.compared.insert(other);
            let mut others = counterparts.iter();
            knows_all && others.all(|(other, _)| lookups.compared.contains(other))
        });
    }

    /// Answers a lookup with one page of matching messages.
    pub(crate) fn handle_lookup(&mut self, to: Address, lookup: &link::Lookup, out: &mut Outputs) {
        let (Some(share), Ok(filter)) = (self.share_of(to), FilterRef::new(&lookup.filter)) else {
            return;
        };
        let (replicas, now) = (&*self.replicas, self.now);
        let (mut cursor, mut messages) = (RetainedCursor::at(&lookup.from), Vec::new());
        let limit = REPLICAS_PER_RPC_MAX;
        let is_last = self
            .retained
            .scan(filter, &mut cursor, limit, now, &mut messages);
        let mut next = (!is_last).then(|| cursor.start());
        let mut page = Page::default();
        for message in &messages {
            let position = replicas.position_of(message.topic());
            let known = replicas.entries.get(&position);
            let replica = known.filter(|known| share.has(slice_of(position)) && !known.is_refused);
            if replica.is_some_and(|replica| !page.add(position, replica, now)) {
                next = Some(message.topic().as_str().into());
                break;
            }
        }
        let rpc = Rpc::Matches(Matches {
            number: lookup.number,
            replicas: page.into_replicas(),
            next,
            is_complete: replicas.read_through.is_none(),
        });
        self.sender.send(to, rpc, out);
    }

    /// Applies the reply to a lookup, and requests the next page.
    pub(crate) fn handle_matches(&mut self, from: Address, matches: Matches, out: &mut Outputs) {
        for replica in &matches.replicas {
            self.apply(replica);
        }
        let mut open = self.lookups().into_iter().flat_map(|all| &mut all.open);
        let Some((&key, lookup)) = open.find(|(_, lookup)| {
            let number = lookup.requested.map(|(number, _)| number);
            number == Some(matches.number) && lookup.sources.last() == Some(&from)
        }) else {
            return;
        };
        match matches.next {
            Some(next) => lookup.from = next,
            None => lookup.next_source(matches.is_complete),
        }
        self.look_up(key, out);
    }
}
