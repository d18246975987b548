//! Where a stream is led, and its requests and replies between nodes.

use std::collections::BTreeSet;

use shard_replication::{Endpoint, MalformedFrame, PartitionId, Service};
use store_model::stream_client;
use wire_message::ShardId;

use crate::engine::Engine;
use crate::interface::{Outputs, StreamBody, StreamRpc};

impl Engine {
    /// The shard of a stream on this node, and its partition in a cluster.
    pub(crate) fn stream_home(&self, name: &str) -> (ShardId, Option<PartitionId>) {
        let (client, info) = (stream_client(name), &self.info);
        match self
            .cluster
            .replicated
            .as_ref()
            .map(|it| it.partition_of(client.as_str()))
        {
            Some(partition) => (partition.shard(info.shards), Some(partition)),
            None => (
                self.clients
                    .settings
                    .placement()
                    .home(client.as_str(), info.shards, info.seed),
                None,
            ),
        }
    }

    /// Whether this shard would have loaded the stream if it were stored.
    pub(crate) fn leads_stream(&self, name: &str) -> bool {
        let (shard, partition) = self.stream_home(name);
        shard == self.info.shard && self.serves_partition(partition.map(|it| it.0))
    }

    pub(crate) fn serves_partition(&self, partition: Option<u16>) -> bool {
        self.cluster
            .replicated
            .as_ref()
            .zip(partition)
            .is_none_or(|(state, id)| state.serves(PartitionId(id)))
    }

    pub(super) fn unload_streams(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        for index in self.clients.streams.leaders.indices() {
            let partition = self
                .clients
                .streams
                .leaders
                .at(index)
                .and_then(|it| it.log.number.partition());
            if partition.is_some_and(|it| lost.contains(&PartitionId(it))) {
                self.unload_stream(index, out);
            }
        }
    }

    /// Sends on a channel, by default to the stream's leader. A full channel drops pages, which are requested again.
    pub(crate) fn send_stream_frame(
        &mut self,
        to: Option<Endpoint>,
        rpc: &StreamRpc,
    ) -> Option<()> {
        let partition = self.stream_home(&rpc.name).1?;
        let state = self.cluster.replication();
        let to = to.or_else(|| state.leader(partition, self.info.shard))?;
        if state.channels.has_room(to) || !matches!(rpc.body, StreamBody::Page(_)) {
            state.channels.send(to, Service::Stream, |frame| {
                rpc.encode(self.info.clock, frame);
            });
        }
        Some(())
    }

    pub(super) fn stream_frame(
        &mut self,
        from: Endpoint,
        frame: &[u8],
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let rpc = StreamRpc::decode(frame, self.info.clock).ok_or(MalformedFrame)?;
        self.route_stream_rpc(Some(from), rpc, out);
        Ok(())
    }
}
