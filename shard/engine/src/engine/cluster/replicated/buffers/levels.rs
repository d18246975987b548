//! Exchanges the levels of buffers between the first shards of all nodes, since any node can fill any other's share.
//!
//! A frame lists the sender's non-empty buffers: `hash of the name 8 | bytes 8` for each.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use shard_replication::{Channels, Endpoint, MalformedFrame, PartitionId, PartitionMap, Service};
use wire_message::Seed;

use crate::rules::BufferLevel;

#[derive(Debug, Default)]
pub(crate) struct Levels {
    /// The last frame of each open channel.
    received: BTreeMap<Endpoint, BTreeMap<u64, u64>>,
    /// The last frame to it.
    sent: BTreeMap<Endpoint, Vec<u8>>,
}

impl Levels {
    pub(crate) fn receive(
        &mut self,
        from: Endpoint,
        mut frame: &[u8],
    ) -> Result<(), MalformedFrame> {
        let mut levels = BTreeMap::new();
        while !frame.is_empty() {
            levels.insert(frame.try_get_u64()?, frame.try_get_u64()?);
        }
        self.received.insert(from, levels);
        Ok(())
    }

    pub(crate) fn forget(&mut self, closed: Endpoint) {
        self.received.remove(&closed);
        self.sent.remove(&closed);
    }

    /// Applies the levels of the other live nodes, and sends them this node's if those have changed.
    pub(crate) fn exchange(
        &mut self,
        buffers: &BTreeMap<Arc<str>, Arc<BufferLevel>>,
        map: &PartitionMap,
        channels: &mut Channels,
    ) {
        let peers: Vec<_> = map
            .live_nodes()
            .filter_map(|it| channels.route(it.member, PartitionId(0)))
            .collect();
        let mut frame = Vec::new();
        for (name, level) in buffers {
            let hash = Seed(0).hash(name.as_bytes());
            let remote = peers
                .iter()
                .filter_map(|it| self.received.get(it)?.get(&hash));
            level.set_remote(remote.max().copied().unwrap_or(0));
            if let own @ 1.. = level.own() {
                frame.put_u64(hash);
                frame.put_u64(own);
            }
        }
        for to in peers {
            let sent = self.sent.entry(to).or_default();
            if *sent != frame {
                sent.clone_from(&frame);
                channels.send(to, Service::Buffers, |out| out.extend_from_slice(&frame));
            }
        }
    }
}
