//! Sending the requests and replies of streams between nodes.

use cluster_link::FeatureLevel;
use shard_replication::{Endpoint, PartitionId, Service};
use store_model::stream_client;

use crate::engine::cluster::Cluster;
use crate::interface::{StreamBody, StreamRpc};
use crate::settings::ShardInfo;

impl Cluster {
    pub(crate) fn serves_partition(&self, partition: Option<u16>) -> bool {
        self.replicated
            .as_ref()
            .zip(partition)
            .is_none_or(|(state, id)| state.serves(PartitionId(id)))
    }

    pub(crate) fn has_dead_letter_queues(&self) -> bool {
        self.replicated.as_ref().is_none_or(|state| {
            let map = state.store.map();
            map.is_some_and(|it| it.level() >= FeatureLevel::DEAD_LETTER_QUEUES)
        })
    }

    /// Whether all nodes can read the names in a packet that was decoded leniently.
    pub(crate) fn has_lenient_packets(&self) -> bool {
        self.replicated.as_ref().is_none_or(|state| {
            let map = state.store.map();
            map.is_some_and(|it| it.level() >= FeatureLevel::LENIENT_PACKETS)
        })
    }

    /// Whether streams may use the frames and records of [`FeatureLevel::STREAM_METADATA`].
    pub(crate) fn has_stream_metadata(&self) -> bool {
        self.replicated.as_ref().is_none_or(|state| {
            state
                .store
                .map()
                .is_some_and(|it| it.level() >= FeatureLevel::STREAM_METADATA)
        })
    }

    /// Sends on a channel, by default to the stream's leader. A full channel drops pages, which are requested again.
    pub(crate) fn send_stream_frame(
        &mut self,
        to: Option<Endpoint>,
        rpc: &StreamRpc,
        info: &ShardInfo,
    ) -> Option<()> {
        let state = self.replicated.as_deref_mut()?;
        let partition = state.partition_of(stream_client(&rpc.name).as_str());
        let to = to.or_else(|| state.leader(partition, info.shard))?;
        if state.channels.has_room(to)
            || !matches!(rpc.body, StreamBody::Page(_) | StreamBody::Append(_))
        {
            state.channels.send(to, Service::Stream, |frame| {
                rpc.encode(info.clock, frame);
            });
        }
        Some(())
    }
}
