//! Requests about retained messages.

use shard_engine::AdminReply;
use wire_message::{ShardId, TopicName};

use super::{DispatcherHandle, REPLY_TIMEOUT, Request};

impl DispatcherHandle {
    /// See [`crate::BrokerHandle::delete_retained`].
    pub(crate) async fn delete_retained(
        &self,
        shard: ShardId,
        topics: Vec<TopicName>,
    ) -> Option<usize> {
        let response = self.call(|reply| Request::DeleteRetained(shard, topics, reply));
        let Ok(Some(AdminReply::Deleted(count))) =
            tokio::time::timeout(REPLY_TIMEOUT, response).await
        else {
            return None;
        };
        Some(count)
    }
}
