//! Sending the requests and replies of streams between nodes.

use shard_replication::{Endpoint, Service};
use store_model::stream_client;

use super::Replicated;
use crate::interface::{StreamBody, StreamRpc};
use crate::settings::ShardInfo;

impl Replicated {
    /// Sends on a channel, by default to the stream's leader. A full channel drops pages, which are requested again.
    pub(crate) fn send_stream_frame(
        &mut self,
        to: Option<Endpoint>,
        rpc: &StreamRpc,
        info: &ShardInfo,
    ) -> Option<()> {
        let partition = self.partition_of(stream_client(&rpc.name).as_str());
        let to = to.or_else(|| self.leader(partition, info.shard))?;
        if self.channels.has_room(to)
            || !matches!(rpc.body, StreamBody::Page(_) | StreamBody::Append(_))
        {
            self.channels.send(to, Service::Stream, |frame| {
                rpc.encode(info.clock, frame);
            });
        }
        Some(())
    }
}
