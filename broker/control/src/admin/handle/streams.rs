//! Declaring and querying streams and queues.

use std::sync::Arc;

use shard_engine::{StreamDefinition, StreamQuery, StreamReply, StreamStats};

use super::BrokerHandle;
use crate::sync::{read_locked, write_locked};

impl BrokerHandle {
    /// The declared streams and queues, ordered by name.
    #[must_use]
    pub fn streams(&self) -> Arc<[StreamDefinition]> {
        Arc::clone(&read_locked(&self.0.streams))
    }

    /// Replaces the declarations. A stream that is no longer among them keeps its messages for a grace period.
    pub async fn set_streams(&self, all: Arc<[StreamDefinition]>) {
        if all != self.streams() {
            *write_locked(&self.0.streams) = Arc::clone(&all);
            self.0.dispatcher.set_streams(all).await;
        }
    }

    /// Queries a stream's leader, which may be on another node.
    pub async fn query_stream(&self, name: &str, query: StreamQuery) -> StreamReply {
        self.0.dispatcher.query_stream(name.into(), query).await
    }

    /// The state of each stream; `None` if its leader has not answered within a second.
    pub async fn stream_stats(&self, all: &[StreamDefinition]) -> Vec<Option<StreamStats>> {
        self.0.dispatcher.stream_stats(all).await
    }
}
