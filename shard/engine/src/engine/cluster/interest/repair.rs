//! Answers to what shards of other nodes ask about the filters of this one, found a few filters at a time.
//!
//! An answer has all filters of some parts, wherever they are among those of this shard. So all must be looked at, which
//! may be millions: a walk goes on in each turn for a bounded number of them. Of what changes meanwhile it is told where
//! it has been. What is found goes in pieces, one for each time that the other shard asks.

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::Peer;
use cluster_link::interest::limits::GATHERED_FILTERS_MAX;
use cluster_link::interest::{Announcer, Gathering, Inquiry, Repair};
use cluster_link::link::Content;
use shard_topics::{Place, WishChange};
use wire_message::{Instant, ShardId};

use super::receivers;
use crate::engine::Engine;
use crate::engine::cluster::Node;
use crate::interface::Outputs;
use crate::limits::{SURVEYED_FILTERS_MAX, SURVEYS_MAX};

/// For how long what was found waits for the other shard to ask for it, if others wait for room.
const PATIENCE: Duration = Duration::from_secs(1);

/// A shard of another node.
type Requester = (Peer, ShardId);

/// What other nodes have asked, and what was found for them.
#[derive(Debug, Default)]
pub(crate) struct InterestScans {
    /// The last question of each that has no answer yet.
    questions: BTreeMap<Requester, Inquiry>,
    found: BTreeMap<Requester, Found>,
}

/// Filters that a shard of another node lacks.
#[derive(Debug)]
struct Found {
    filters: Gathering,
    /// Where the walk goes on; `None`: it is over.
    next: Option<Place>,
    /// When something was last done for it.
    used_at: Instant,
}

/// What is to be done next.
enum Step {
    /// The announcers for a node learn more of the filters that were there before it.
    Count(Peer),
    /// The walk for a shard goes on.
    Find(Requester),
    /// A question is looked at.
    Take(Requester),
}

impl InterestScans {
    /// A shard of another node asks.
    pub(crate) fn ask(&mut self, peer: Peer, shard: ShardId, inquiry: Inquiry) {
        self.questions.insert((peer, shard), inquiry);
    }

    /// A node is gone, or begins anew.
    pub(crate) fn forget(&mut self, peer: Peer) {
        self.questions.retain(|(asker, _), _| *asker != peer);
        self.found.retain(|(asker, _), _| *asker != peer);
    }

    /// Lets go of what was found, and nobody asks for any more.
    pub(crate) fn tidy(&mut self, now: Instant) {
        self.found
            .retain(|_, found| found.next.is_some() || now.since(found.used_at) < PATIENCE);
    }

    /// Filters have come and gone.
    pub(crate) fn note(&mut self, nodes: &BTreeMap<Peer, Node>, changes: &[WishChange]) {
        for ((peer, shard), found) in &mut self.found {
            let shards = nodes.get(peer).map_or(0, |node| node.announcers.len());
            let next = found.next;
            let is_passed = |change: &&WishChange| next.is_none_or(|next| change.place < next);
            for change in changes.iter().filter(is_passed) {
                if receivers(change.key, shards).contains(&shard.index()) {
                    found.filters.change(change.is_wanted, &change.wish);
                }
            }
        }
    }

    /// What was found longest ago and not asked for since, if there is no room for more.
    fn idlest(&self) -> Option<(Requester, Instant)> {
        let idlest = self.found.iter().min_by_key(|(_, found)| found.used_at);
        let idlest = idlest.map(|(asker, found)| (*asker, found.used_at));
        idlest.filter(|_| self.found.len() >= SURVEYS_MAX)
    }

    /// When the first question can be looked at.
    fn question_due(&self) -> Option<(Requester, Instant)> {
        let is_found = |asker: &&Requester| self.found.contains_key(*asker);
        let asker = self.questions.keys().find(is_found);
        if let Some(asker) = asker {
            return Some((*asker, Instant::ZERO));
        }
        let asker = *self.questions.keys().next()?;
        let due = self.idlest().map_or(Instant::ZERO, |(_, at)| at + PATIENCE);
        Some((asker, due))
    }
}

impl Engine {
    /// When [`Self::scan`] has something to do.
    pub(crate) fn scan_due(&self) -> Option<Instant> {
        self.next_step().map(|(_, due)| due)
    }

    fn next_step(&self) -> Option<(Step, Instant)> {
        let cluster = &self.cluster;
        let mut nodes = cluster.nodes.iter();
        if let Some((peer, _)) = nodes.find(|(_, node)| node.uncounted.is_some()) {
            return Some((Step::Count(*peer), Instant::ZERO));
        }
        let mut found = cluster.scans.found.iter();
        if let Some((asker, _)) = found.find(|(_, found)| found.next.is_some()) {
            return Some((Step::Find(*asker), Instant::ZERO));
        }
        let (asker, due) = cluster.scans.question_due()?;
        Some((Step::Take(asker), due))
    }

    /// Goes on with what other nodes are to be told, for a bounded number of filters.
    pub(crate) fn scan(&mut self, out: &mut Outputs) {
        // A walk goes on when it knows of all changes where it has been, and no answer overtakes a change.
        self.tell_nodes(out);
        let (now, mut looked_at) = (self.clients.now, 0);
        while looked_at < SURVEYED_FILTERS_MAX
            && let Some((step, _)) = self.next_step().filter(|(_, due)| *due <= now)
        {
            looked_at += match step {
                Step::Count(peer) => self.count_filters(peer, out),
                Step::Find(asker) => self.find_filters(asker, now),
                Step::Take(asker) => {
                    self.take_question(asker, now, out);
                    1
                }
            };
        }
    }

    /// Has the announcers for a node learn some of the filters that were there before it; their number.
    fn count_filters(&mut self, peer: Peer, out: &mut Outputs) -> usize {
        let mut count = 1;
        let Some(node) = self.cluster.nodes.get_mut(&peer) else {
            return count;
        };
        let announcers = &mut node.announcers;
        node.uncounted = node.uncounted.and_then(|from| {
            self.router.interest().walk(from, |key, wish| {
                count += 1;
                for receiver in receivers(key, announcers.len()) {
                    announcers[receiver].learn(&wish);
                }
            })
        });
        if node.uncounted.is_none() && node.is_owed_sums {
            self.tell_sums(peer, out);
        }
        count
    }

    /// Tells each shard of a node the sums of what it is to know; later, if they are not known yet.
    pub(super) fn tell_sums(&mut self, peer: Peer, out: &mut Outputs) {
        let Some(node) = self.cluster.nodes.get_mut(&peer) else {
            return;
        };
        node.is_owed_sums = node.uncounted.is_some();
        if node.is_owed_sums {
            return;
        }
        let sums: Vec<Repair> = node.announcers.iter().map(Announcer::summary).collect();
        for (shard, sums) in (0..=u8::MAX).map(ShardId).zip(sums) {
            self.tell_node(peer, shard, Content::Repair(sums), out);
        }
    }

    /// Looks at some filters for those that a shard lacks; their number.
    fn find_filters(&mut self, asker: Requester, now: Instant) -> usize {
        let (peer, shard) = asker;
        let node = self.cluster.nodes.get(&peer);
        let shards = node.map_or(0, |node| node.announcers.len());
        let mut count = 1;
        if let Some(found) = self.cluster.scans.found.get_mut(&asker) {
            found.used_at = now;
            found.next = found.next.and_then(|from| {
                self.router.interest().walk(from, |key, wish| {
                    count += 1;
                    if receivers(key, shards).contains(&shard.index()) {
                        found.filters.take(wish);
                    }
                })
            });
        }
        count
    }

    /// Answers a question if the answer is there, or begins to look for it.
    fn take_question(&mut self, asker: Requester, now: Instant, out: &mut Outputs) {
        let (peer, shard) = asker;
        let scans = &mut self.cluster.scans;
        let question = scans.questions.get(&asker);
        let node = self.cluster.nodes.get(&peer);
        let announcer = node.and_then(|node| node.announcers.get(shard.index()));
        let due = question.zip(announcer);
        let due = due.and_then(|(question, announcer)| Some((announcer.due(question)?, announcer)));
        let Some((due, announcer)) = due else {
            // It has everything right.
            scans.questions.remove(&asker);
            scans.found.remove(&asker);
            return;
        };
        let found = scans.found.get_mut(&asker);
        let found = found.filter(|found| found.filters.left() & due != 0);
        let parts = match found {
            Some(found) => {
                found.used_at = now;
                found.filters.parts(due)
            }
            None if due == 0 => Vec::new(),
            None => {
                if !scans.found.contains_key(&asker)
                    && let Some((idlest, _)) = scans.idlest()
                {
                    scans.found.remove(&idlest);
                }
                let chosen = announcer.choose(due, GATHERED_FILTERS_MAX);
                let found = Found {
                    filters: Gathering::new(chosen),
                    next: Some(Place::FIRST),
                    used_at: now,
                };
                scans.found.insert(asker, found);
                return;
            }
        };
        scans.questions.remove(&asker);
        if scans
            .found
            .get(&asker)
            .is_some_and(|found| found.filters.left() == 0)
        {
            scans.found.remove(&asker);
        }
        let repair = Repair {
            parts,
            ..announcer.summary()
        };
        self.tell_node(peer, shard, Content::Repair(repair), out);
    }
}
