//! What clients here have retained or removed, on its way to other nodes.

use core::time::Duration;

use cluster_link::link::Letter;
use cluster_link::{Peer, link};
use wire_message::{Instant, ShardId};

use super::{Replica, Share, slice_of};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::limits::{NEWS_PER_TICK_MAX, REPLICAS_BYTES_MAX, REPLICAS_PER_LETTER_MAX};

/// Replicas for one letter.
#[derive(Debug, Default)]
pub(super) struct Page {
    replicas: Vec<(u64, link::Replica)>,
    bytes: usize,
}

impl Page {
    /// Adds what is known of a topic; false if it has to go with the next letter.
    pub(crate) fn add(&mut self, place: u64, replica: &Replica, now: Instant) -> bool {
        let bytes = self.bytes + replica.message.cost_bytes();
        let is_full = bytes > REPLICAS_BYTES_MAX || self.replicas.len() == REPLICAS_PER_LETTER_MAX;
        if is_full && !self.replicas.is_empty() {
            return false;
        }
        self.bytes = bytes;
        self.replicas.push((place, replica.told(now)));
        true
    }

    /// What a letter to a shard says of it.
    pub(super) fn into_replicas(self) -> Vec<link::Replica> {
        let replicas = self.replicas.into_iter();
        replicas.map(|(_, replica)| replica).collect()
    }

    fn share(&self, share: Share) -> Vec<link::Replica> {
        let replicas = self.replicas.iter();
        let own = replicas.filter(|(place, _)| share.has(slice_of(*place)));
        own.map(|(_, replica)| replica.clone()).collect()
    }
}

impl Replica {
    fn told(&self, now: Instant) -> link::Replica {
        let message = &self.message;
        let life = message.expiry().instant().map(|end| end.since(now));
        let life_ms = |life: Duration| u64::try_from(life.as_millis()).unwrap_or(u64::MAX);
        link::Replica {
            topic: message.topic().as_str().into(),
            properties: message.properties().into(),
            payload: message.payload().into(),
            publisher: message.publisher().0,
            qos: message.qos().bits(),
            life_ms: life.map(life_ms),
            time: self.stamp.time,
            mark: self.stamp.mark,
        }
    }
}

impl Engine {
    /// Tells other nodes what is new, within a budget. One that has no room finds out when it compares.
    pub(crate) fn tell_replicas(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..NEWS_PER_TICK_MAX / REPLICAS_PER_LETTER_MAX {
            let page = self.next_news(now);
            if page.replicas.is_empty() {
                return;
            }
            for (to, share) in self.listeners() {
                let has_room = to
                    .node
                    .is_some_and(|peer| self.rings.has_room(self.node_shard(peer)));
                let replicas = if has_room {
                    page.share(share)
                } else {
                    Vec::new()
                };
                if !replicas.is_empty() {
                    let letter = Letter::Replicas(link::Replicas {
                        number: 0,
                        replicas,
                        after: None,
                    });
                    self.send_letter(to, letter, now, out);
                }
            }
        }
    }

    fn next_news(&mut self, now: Instant) -> Page {
        let mut page = Page::default();
        let Some(replicas) = self.cluster.replicas.as_deref_mut() else {
            return page;
        };
        while let Some(place) = replicas.news.first().copied() {
            let known = replicas.known.get(&place);
            if known.is_some_and(|known| !known.is_refused && !page.add(place, known, now)) {
                break;
            }
            replicas.news.remove(&place);
        }
        page
    }

    /// Those who are told what is new. A node compares as soon as there is a link, which may be before the gossip knows it to be
    /// up: what is written in between, it would miss.
    fn listeners(&self) -> Vec<(Address, Share)> {
        let nodes = self.cluster.nodes.keys().copied();
        self.shards_sharing(nodes.filter(|peer| !self.cluster.failover.away.contains(*peer)))
    }

    /// The shards of these nodes that own topics which this one owns.
    pub(super) fn shards_sharing(
        &self,
        nodes: impl Iterator<Item = Peer>,
    ) -> Vec<(Address, Share)> {
        let shards = nodes.flat_map(|peer| {
            let node = self.cluster.nodes.get(&peer);
            let count = node.map_or(0, |node| node.partner.shards.into());
            let node = Some(peer);
            let shards = (0..=u8::MAX).map(ShardId).take(count);
            shards.map(move |shard| Address { node, shard })
        });
        let shared = shards.filter_map(|other| Some((other, self.share_of(other)?)));
        shared.collect()
    }

    /// Shards of other nodes that are up, as far as they own topics that this one owns.
    pub(super) fn counterparts(&self) -> Vec<(Address, Share)> {
        let registry = self.cluster.registry.as_deref();
        self.shards_sharing(registry.into_iter().flat_map(|it| it.members.up.iter()))
    }

    /// The topics of a shard of another node; `None` if this shard has none of them.
    pub(super) fn share_of(&self, address: Address) -> Option<Share> {
        let node = self.cluster.nodes.get(&address.node?)?;
        let share = Share::new(address.shard.index(), node.partner.shards.into())?;
        let own = self.cluster.replicas.as_deref()?.own;
        own.meets(share).then_some(share)
    }
}
