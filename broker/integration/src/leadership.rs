//! Keeps the buffers of a cluster node in line with the partitions that it leads.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::BufferEvent;
use store_model::Number;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;
use tracing::warn;

use crate::integration::{Shared, deferred_buffer};

/// The pause before a partition is read again.
const RETRY: Duration = Duration::from_secs(2);

/// Applies the events of the shards, in their order.
pub(crate) async fn follow(shared: Arc<Shared>, mut events: UnboundedReceiver<BufferEvent>) {
    while let Some(event) = events.recv().await {
        match event {
            BufferEvent::Leading(term) => begin_term(&shared, term).await,
            BufferEvent::Committed(entries) => shared.buffers.add_committed(entries),
            BufferEvent::Deposed(term) => shared.buffers.end_term(term),
        }
    }
}

async fn begin_term(shared: &Arc<Shared>, term: Number) {
    let names = loop {
        match shared.buffers.begin_term(term).await {
            Ok(names) => break names,
            Err(error) => {
                warn!(code = "buffer_unreadable", %error, "The action buffers of a partition cannot be read");
            }
        }
        sleep(RETRY).await;
    };
    // Check every rule: one that no longer calls jq may still have buffered inputs.
    let catalog = shared.catalog();
    let ids = catalog.rules.values().map(|rule| Arc::clone(&rule.id));
    let waiting: Vec<_> = ids
        .filter(|id| names.contains(&deferred_buffer(id)))
        .collect();
    if !waiting.is_empty() {
        shared.start_workers(waiting).await;
    }
}
