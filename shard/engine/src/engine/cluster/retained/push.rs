//! Push replication: local writes are sent to the other nodes in batches, without acknowledgement.

use core::time::Duration;

use cluster_link::link;
use cluster_link::link::Rpc;
use wire_message::{Instant, TopicRef};

use super::{Replicas, Replicator, Share, TopicReplica, slice_of};
use crate::interface::Outputs;
use crate::limits::{PUSHES_PER_TICK_MAX, REPLICAS_BYTES_MAX, REPLICAS_PER_RPC_MAX};

/// Replicas for one RPC.
#[derive(Debug, Default)]
pub(super) struct Page {
    replicas: Vec<(u64, link::RetainedReplica)>,
    bytes: usize,
}

impl Page {
    /// Adds a replica. Returns false if the page is full.
    pub(super) fn add(&mut self, position: u64, replica: &TopicReplica, now: Instant) -> bool {
        let bytes = self.bytes + replica.message.cost_bytes();
        let is_full = bytes > REPLICAS_BYTES_MAX || self.replicas.len() == REPLICAS_PER_RPC_MAX;
        if is_full && !self.replicas.is_empty() {
            return false;
        }
        self.bytes = bytes;
        self.replicas.push((position, replica.to_wire(now)));
        true
    }

    /// The replicas as an RPC carries them.
    pub(super) fn into_replicas(self) -> Vec<link::RetainedReplica> {
        let replicas = self.replicas.into_iter();
        replicas.map(|(_, replica)| replica).collect()
    }

    /// The replicas in the slices that another shard owns.
    fn share(&self, share: Share) -> Vec<link::RetainedReplica> {
        let replicas = self.replicas.iter();
        let own = replicas.filter(|(position, _)| share.has(slice_of(*position)));
        own.map(|(_, replica)| replica.clone()).collect()
    }
}

impl TopicReplica {
    fn to_wire(&self, now: Instant) -> link::RetainedReplica {
        let message = &self.message;
        let life = message.expiry().instant().map(|end| end.since(now));
        let life_ms = |life: Duration| u64::try_from(life.as_millis()).unwrap_or(u64::MAX);
        link::RetainedReplica {
            topic: message.topic().as_str().into(),
            properties: message.properties().into(),
            payload: message.payload().into(),
            publisher: message.publisher().0,
            qos: message.qos().bits(),
            life_ms: life.map(life_ms),
            time: self.stamp.time,
            mark: self.stamp.mark,
            provenance: message.provenance().as_bytes().into(),
        }
    }
}

impl Replicas {
    /// The last write to a topic, and the slice that selects its owner.
    pub(crate) fn export(
        &self,
        topic: TopicRef<'_>,
        now: Instant,
    ) -> Option<(u16, link::RetainedReplica)> {
        let position = self.position_of(topic);
        let replica = self.entries.get(&position).filter(|it| !it.is_refused)?;
        Some((slice_of(position), replica.to_wire(now)))
    }
}

impl Replicator<'_> {
    /// Pushes local writes, within a budget. A node without room gets them by anti-entropy.
    pub(crate) fn push(&mut self, out: &mut Outputs) {
        for _ in 0..PUSHES_PER_TICK_MAX / REPLICAS_PER_RPC_MAX {
            let page = self.next_page();
            if page.replicas.is_empty() {
                return;
            }
            // Include linked nodes that gossip does not report as up yet. They run anti-entropy as
            // soon as the link opens and would miss the writes in between.
            let nodes = self.members.linked().without(self.away);
            for (to, share) in self.shards_sharing(nodes.iter()) {
                if !self.sender.has_room(to) {
                    continue;
                }
                let replicas = page.share(share);
                if !replicas.is_empty() {
                    let rpc = Rpc::Replicas(link::Replicas {
                        number: 0,
                        replicas,
                        after: None,
                    });
                    self.sender.send(to, rpc, out);
                }
            }
        }
    }

    fn next_page(&mut self) -> Page {
        let mut page = Page::default();
        while let Some(position) = self.replicas.unpushed.first().copied() {
            let known = self.replicas.entries.get(&position);
            if known.is_some_and(|known| !known.is_refused && !page.add(position, known, self.now))
            {
                break;
            }
            self.replicas.unpushed.remove(&position);
        }
        page
    }
}
