//! Nodes tell each other which filters their sessions want: from owner to owner of the same keys.

mod repair;

use cluster_link::Peer;
use cluster_link::interest::Announcer;
use cluster_link::link::Content;
use shard_topics::{FilterKey, Place, WishChange, node_shard};
use wire_message::ShardId;

use super::Node;
use super::barrier::AfterBarrier;
use crate::engine::Engine;
use crate::interface::{InterestUpdate, Outputs, PeerIncarnation, RingMessage};

pub(crate) use self::repair::InterestScans;

impl Engine {
    /// There is another node, or it has begun anew. It is sent everything until it has said what it wants. What
    /// is known already is passed over.
    pub fn meet(&mut self, partner: PeerIncarnation, out: &mut Outputs) {
        let PeerIncarnation { peer, run, shards } = partner;
        self.cluster.forgotten.remove(peer);
        self.cluster.recalled.remove(peer);
        let known = self.cluster.nodes.get_mut(&peer);
        if known.as_ref().is_some_and(|node| node.partner.run >= run) {
            return;
        }
        match known {
            Some(node) if node.partner.shards == shards => {
                node.partner = partner;
                self.router.interest_mut().restart_peer(peer);
            }
            known => {
                if known.is_some() {
                    self.router.interest_mut().close_peer(peer);
                }
                // Those who were there before hear of what changed before.
                self.tell_nodes(out);
                self.expect_node(peer);
                self.router.interest_mut().open_peer(peer, shards.into());
                let node = Node {
                    partner,
                    announcers: vec![Announcer::default(); shards.into()],
                    uncounted: Some(Place::FIRST),
                    is_owed_sums: false,
                };
                self.cluster.nodes.insert(peer, node);
            }
        }
        self.cluster.scans.forget(peer);
        self.scan(out);
        self.ask_node(peer, out);
        // It has to be told of its clients' sessions.
        self.report_anew(self.clients.now);
        self.compare_replicas_anew(peer);
    }

    /// A node was there before this process began, and has not been heard of since. Nobody here knows what its sessions want:
    /// it is sent everything until it says so, or is gone for good.
    pub fn recall_node(&mut self, peer: Peer) {
        self.expect_node(peer);
        if !self.cluster.nodes.contains_key(&peer) {
            self.cluster.recalled.insert(peer);
            self.router.interest_mut().recall_peer(peer);
        }
    }

    /// There is a connection to a node, perhaps after a while without one: either may have missed what the other
    /// wants.
    pub fn reconnected(&mut self, peer: Peer, out: &mut Outputs) {
        self.tell_nodes(out);
        self.tell_sums(peer, out);
        self.ask_node(peer, out);
        // What it was told of sessions may be lost, too.
        self.report_anew(self.clients.now);
        self.compare_replicas_anew(peer);
    }

    /// A node is gone for good: it is sent nothing any more.
    pub fn forget(&mut self, peer: Peer) {
        let was_known = self.cluster.nodes.remove(&peer).is_some();
        if was_known || self.cluster.recalled.contains(peer) {
            self.cluster.recalled.remove(peer);
            self.router.interest_mut().close_peer(peer);
            self.cluster.asked.retain(|(other, _)| *other != peer);
            self.cluster.scans.forget(peer);
        }
        self.cluster.forgotten.insert(peer);
        self.forget_spool(peer);
        self.end_relay(peer);
    }

    /// Compares what is known of the other nodes' interest with what they want, and what is retained here and there,
    /// which repairs whatever was missed. To be called from time to time.
    pub fn compare_interest(&mut self, out: &mut Outputs) {
        let peers: Vec<Peer> = self.cluster.nodes.keys().copied().collect();
        for peer in peers {
            self.ask_node(peer, out);
        }
        self.cluster.scans.tidy(self.clients.now);
        self.compare_replicas(None);
        self.forget_unheard(self.clients.now);
        self.resume_relays(self.clients.now);
        self.forget_old_tickets(self.clients.now);
        self.clients.expire_residencies(self.clients.now);
        self.report_again(self.clients.now);
        self.schedule_dedup_expiry(self.clients.now);
        self.barrier(AfterBarrier::Measured, self.clients.now, out);
    }

    /// Takes what a shard of another node says to this one.
    pub(crate) fn hear(&mut self, update: InterestUpdate, out: &mut Outputs) {
        let InterestUpdate {
            partner,
            shard,
            content,
        } = update;
        let peer = partner.peer;
        if self.cluster.forgotten.contains(peer) {
            return;
        }
        self.meet(partner, out);
        let known = self.cluster.nodes.get(&peer);
        if known.is_none_or(|node| node.partner.run != partner.run) {
            // It has begun anew since.
            return;
        }
        let asks = match content {
            Content::Delta(delta) => self.router.interest_mut().hear_delta(peer, shard, &delta),
            Content::Inquiry(inquiry) => {
                let node = self.cluster.nodes.get_mut(&peer);
                let announcer = node.and_then(|node| node.announcers.get_mut(shard.index()));
                if let Some(announcer) = announcer {
                    announcer.catch_up(&inquiry);
                }
                self.cluster.scans.ask(peer, shard, inquiry);
                false
            }
            Content::Repair(repair) => {
                self.cluster.asked.remove(&(peer, shard));
                let asks = self.router.interest_mut().hear_repair(peer, shard, &repair);
                self.note_settled(self.clients.now);
                asks
            }
        };
        if asks {
            self.ask_node_shard(peer, shard, out);
        }
    }

    /// Tells other nodes which filters came and went since the last call.
    pub(crate) fn tell_nodes(&mut self, out: &mut Outputs) {
        let changes = self.router.interest_mut().take_changes();
        if changes.is_empty() {
            return;
        }
        self.cluster.scans.note(&self.cluster.nodes, &changes);
        for node in self.cluster.nodes.values_mut() {
            let uncounted = node.uncounted;
            // What has not been counted yet will be, as it is then.
            let is_counted =
                |change: &&WishChange| uncounted.is_none_or(|next| change.place < next);
            for change in changes.iter().filter(is_counted) {
                for receiver in receivers(change.key, node.announcers.len()) {
                    node.announcers[receiver].change(change.is_wanted, change.wish.clone());
                }
            }
            for (shard, announcer) in (0..=u8::MAX).map(ShardId).zip(&mut node.announcers) {
                // Who was never told anything asks for all.
                if let Some(delta) = announcer.flush().filter(|_| uncounted.is_none()) {
                    let update = InterestUpdate {
                        partner: node.partner,
                        shard,
                        content: Content::Delta(delta),
                    };
                    let to = node_shard(node.partner.peer, self.info.shards);
                    let entry = RingMessage::NodeInterest(Box::new(update));
                    self.rings.push(to, entry, out);
                }
            }
        }
    }

    /// Asks each shard of a node for what it wants.
    fn ask_node(&mut self, peer: Peer, out: &mut Outputs) {
        let node = self.cluster.nodes.get(&peer);
        let shards = node.map_or(0, |node| node.announcers.len());
        for shard in (0..=u8::MAX).map(ShardId).take(shards) {
            self.cluster.asked.remove(&(peer, shard));
            self.ask_node_shard(peer, shard, out);
        }
    }

    fn ask_node_shard(&mut self, peer: Peer, shard: ShardId, out: &mut Outputs) {
        let Some(inquiry) = self.router.interest().inquiry(peer, shard) else {
            return;
        };
        // Who only compares may get no answer, and who does not know is asked for once.
        if inquiry.unknown == 0 || self.cluster.asked.insert((peer, shard)) {
            self.tell_node(peer, shard, Content::Inquiry(inquiry), out);
        }
    }

    fn tell_node(&mut self, peer: Peer, shard: ShardId, content: Content, out: &mut Outputs) {
        let Some(node) = self.cluster.nodes.get(&peer) else {
            return;
        };
        let update = InterestUpdate {
            partner: node.partner,
            shard,
            content,
        };
        let entry = RingMessage::NodeInterest(Box::new(update));
        self.rings.push(self.node_shard(peer), entry, out);
    }
}

/// The shards of a node with so many that own a filter, or hold it.
pub(super) fn receivers(key: FilterKey, shards: usize) -> core::ops::Range<usize> {
    match key.owner(shards) {
        None => 0..shards,
        Some(owner) => owner.index()..owner.index() + 1,
    }
}
