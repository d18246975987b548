//! Requests about streams and queues.

use core::time::Duration;
use std::sync::Arc;

use futures_util::future::join_all;
use shard_engine::{
    AdminQuery, AdminReply, StreamDefinition, StreamQuery, StreamReply, StreamStats,
};
use tokio::time::timeout;
use wire_message::ShardId;

use super::{DispatcherHandle, REPLY_TIMEOUT, Request};

/// Longer than a shard waits for a stream's leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

impl DispatcherHandle {
    /// Installs the declarations, and waits until each shard has them or has timed out.
    pub(crate) async fn set_streams(&self, all: Arc<[StreamDefinition]>) {
        self.send_and_wait(Request::Streams(all)).await;
    }

    /// Queries the stream's leader, which may be on another node.
    pub(crate) async fn query_stream(&self, name: Arc<str>, query: StreamQuery) -> StreamReply {
        let query = AdminQuery::Stream(name, query);
        let response = self.call(|reply| Request::Query(ShardId(0), query, reply));
        match timeout(LEADER_TIMEOUT, response).await {
            Ok(Some(AdminReply::Stream(reply))) => *reply,
            Ok(_) | Err(_) => StreamReply::Unavailable,
        }
    }

    /// The state of each stream; `None` if its leader has not answered within a second.
    pub(crate) async fn stream_stats(&self, all: &[StreamDefinition]) -> Vec<Option<StreamStats>> {
        let mut queries = Vec::new();
        for stream in all {
            let query = self.query_stream(Arc::clone(&stream.name), StreamQuery::Stats);
            queries.push(timeout(REPLY_TIMEOUT, query));
        }
        let replies = join_all(queries).await.into_iter();
        replies
            .map(|reply| match reply {
                Ok(StreamReply::Stats(stats)) => Some(stats),
                Ok(_) | Err(_) => None,
            })
            .collect()
    }
}
