//! Sending the requests and replies of streams between nodes.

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
        if state.channels.has_room(to) || !matches!(rpc.body, StreamBody::Page(_)) {
            state.channels.send(to, Service::Stream, |frame| {
                rpc.encode(info.clock, frame);
            });
        }
        Some(())
    }
}
