//! Until a shard has caught up after its start, what a new subscription matches is fetched ahead of the rest.
//!
//! What comes is taken like all that other nodes tell, so the later write holds, and subscribers get it from here.
//! Nobody waits here: who is told "not yet" asks again.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link;
use cluster_link::link::{Letter, Matches};
use shard_topics::RetainedCursor;
use wire_message::{FilterRef, Instant, TopicFilter, TopicRef};

use super::anti_entropy::PATIENCE;
use super::push::Page;
use super::{Replicas, slice_of};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::limits::{LOOKED_UP_MAX, LOOKUPS_MAX, REPLICAS_PER_LETTER_MAX};

/// What a shard has fetched that has not caught up yet, and what it is fetching.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    /// Shards of other nodes from which everything has come.
    compared: BTreeSet<Address>,
    /// By the hash of the filter.
    open: BTreeMap<u64, Lookup>,
    /// Hashes of filters whose messages are here. Later ones are told without a question.
    done: BTreeSet<u64>,
    /// That of the last question.
    number: u64,
}

/// The messages of one filter on their way here.
#[derive(Debug)]
struct Lookup {
    filter: TopicFilter,
    /// Shards that are still to be asked, node after node; the last is next.
    sources: Vec<Address>,
    /// The topic with which that one is to go on.
    from: Box<str>,
    /// Number and time of the question under way; `None`: the store is behind.
    asked: Option<(u64, Instant)>,
    /// A shard of the node that is being asked has not caught up itself, or has not answered.
    has_gap: bool,
}

impl Lookups {
    pub(crate) fn is_busy(&self) -> bool {
        !self.open.is_empty()
    }
}

impl Lookup {
    /// Goes on to the next shard. After a node that has everything no other is asked.
    fn pass(&mut self, is_whole: bool) {
        let node = self.sources.pop().map(|source| source.node);
        self.from = Box::default();
        self.has_gap |= !is_whole;
        let is_node_over = self.sources.last().map(|next| next.node) != node;
        if is_node_over && !core::mem::take(&mut self.has_gap) {
            self.sources.clear();
        }
    }
}

impl Replicas {
    /// Whether a shard of another node may have what has not come here since the start.
    fn awaits(&self, other: Address) -> bool {
        let lookups = self.lookups.as_ref();
        lookups.is_some_and(|lookups| !lookups.compared.contains(&other))
            && self.repairs.is_due(other)
    }
}

impl Engine {
    /// Whether the retained messages that match a filter are here, as far as this shard owns them. If not they are
    /// fetched: ask again.
    pub(crate) fn has_retained_for(
        &mut self,
        filter: &TopicFilter,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let seed = self.info.seed;
        let Some(lookups) = self.lookups() else {
            return true;
        };
        let key = seed.hash(filter.as_str().as_bytes());
        if lookups.done.contains(&key) {
            return true;
        }
        if lookups.open.contains_key(&key) || lookups.open.len() >= LOOKUPS_MAX {
            return false;
        }
        let sources = self.sources(filter);
        let Some(lookups) = self.lookups().filter(|_| !sources.is_empty()) else {
            return true;
        };
        let lookup = Lookup {
            filter: filter.clone(),
            sources,
            from: Box::default(),
            asked: None,
            has_gap: false,
        };
        lookups.open.insert(key, lookup);
        self.look_up(key, now, out);
        self.tick_soon(now);
        false
    }

    fn lookups(&mut self) -> Option<&mut Lookups> {
        self.cluster.replicas.as_deref_mut()?.lookups.as_mut()
    }

    /// Shards that may have messages for a filter which are not here; last those of the node that is known to answer.
    fn sources(&self, filter: &TopicFilter) -> Vec<Address> {
        let Some(replicas) = self.cluster.replicas.as_deref() else {
            return Vec::new();
        };
        let topic = TopicRef::new(filter.as_str()).ok();
        let slice = topic.map(|topic| slice_of(replicas.place_of(topic)));
        let owners = self.counterparts().into_iter();
        let owners = owners.filter(|(_, share)| slice.is_none_or(|slice| share.has(slice)));
        let sources = owners.map(|(other, _)| other);
        let mut sources: Vec<Address> = sources.filter(|other| replicas.awaits(*other)).collect();
        let answering = replicas.repairs.source().map(|other| other.node);
        sources.sort_by_key(|other| Some(other.node) == answering);
        sources
    }

    /// Asks the next question of a lookup, or ends it.
    fn look_up(&mut self, key: u64, now: Instant, out: &mut Outputs) {
        let is_congested = self.clients.store.journal().is_congested();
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
            lookup.asked = None;
            return;
        }
        lookups.number += 1;
        lookup.asked = Some((lookups.number, now));
        let letter = Letter::Lookup(link::Lookup {
            number: lookups.number,
            filter: lookup.filter.as_str().into(),
            from: lookup.from.clone(),
        });
        self.send_letter(to, letter, now, out);
    }

    /// Goes on with lookups that the store had held up, and past shards that do not answer or have told everything.
    pub(crate) fn tick_read_through(&mut self, now: Instant, out: &mut Outputs) {
        let Some(replicas) = self.cluster.replicas.as_deref() else {
            return;
        };
        let mut stuck = Vec::new();
        for (key, lookup) in replicas.lookups.iter().flat_map(|lookups| &lookups.open) {
            let is_awaited = lookup.sources.last().is_some_and(|to| replicas.awaits(*to));
            match lookup.asked {
                Some((_, at)) if is_awaited && now.since(at) < PATIENCE => {}
                asked => stuck.push((*key, asked.is_some() || !is_awaited)),
            }
        }
        for (key, is_passed) in stuck {
            let lookup = self.lookups().and_then(|all| all.open.get_mut(&key));
            if let Some(lookup) = lookup.filter(|_| is_passed) {
                lookup.pass(false);
            }
            self.look_up(key, now, out);
        }
    }

    /// Everything has come from a shard of another node. Once that holds for all that are up, this one has caught up.
    pub(super) fn note_compared(&mut self, other: Address) {
        let counterparts = self.counterparts();
        let knows_all = self.cluster.registry.is_some() && self.has_met_all();
        if let Some(replicas) = self.cluster.replicas.as_deref_mut() {
            replicas.lookups.take_if(|lookups| {
                lookups.compared.insert(other);
                let mut others = counterparts.iter();
                knows_all && others.all(|(other, _)| lookups.compared.contains(other))
            });
        }
    }

    /// A shard that has not caught up wants the messages of a filter.
    pub(crate) fn give_matches(
        &mut self,
        to: Address,
        lookup: &link::Lookup,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (Some(replicas), Some(share), Ok(filter)) = (
            self.cluster.replicas.as_deref(),
            self.share_of(to),
            FilterRef::new(&lookup.filter),
        ) else {
            return;
        };
        let (mut cursor, mut messages) = (RetainedCursor::at(&lookup.from), Vec::new());
        let limit = REPLICAS_PER_LETTER_MAX;
        let is_last = self
            .retained
            .messages
            .scan(filter, &mut cursor, limit, now, &mut messages);
        let mut next = (!is_last).then(|| cursor.start());
        let mut page = Page::default();
        for message in &messages {
            let place = replicas.place_of(message.topic());
            let known = replicas.known.get(&place);
            let told = known.filter(|known| share.has(slice_of(place)) && !known.is_refused);
            if told.is_some_and(|told| !page.add(place, told, now)) {
                next = Some(message.topic().as_str().into());
                break;
            }
        }
        let letter = Letter::Matches(Matches {
            number: lookup.number,
            replicas: page.into_replicas(),
            next,
            is_whole: replicas.lookups.is_none(),
        });
        self.send_letter(to, letter, now, out);
    }

    /// A shard has answered a lookup.
    pub(crate) fn take_matches(
        &mut self,
        from: Address,
        matches: Matches,
        now: Instant,
        out: &mut Outputs,
    ) {
        for replica in &matches.replicas {
            self.take_replica(replica, now);
        }
        let mut open = self.lookups().into_iter().flat_map(|all| &mut all.open);
        let Some((&key, lookup)) = open.find(|(_, lookup)| {
            let number = lookup.asked.map(|(number, _)| number);
            number == Some(matches.number) && lookup.sources.last() == Some(&from)
        }) else {
            return;
        };
        match matches.next {
            Some(next) => lookup.from = next,
            None => lookup.pass(matches.is_whole),
        }
        self.look_up(key, now, out);
    }
}
