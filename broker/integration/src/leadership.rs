//! Keeps the buffers of a cluster node in line with the partitions that it leads.

use core::pin::pin;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use shard_engine::{BufferEvent, BufferLevel};
use store_model::Number;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::sleep;
use tracing::warn;

use crate::integration::{Shared, deferred_buffer};

/// The pause before a partition is read again.
const RETRY: Duration = Duration::from_secs(2);

/// What is to be applied next.
enum Change {
    Event(BufferEvent),
    /// The buffer, term and cost of a new entry, whose content is left to the store.
    Stored(Arc<str>, Number, u64),
}

/// Applies the events of the shards, in their order.
pub(crate) async fn follow(shared: Arc<Shared>, mut events: UnboundedReceiver<BufferEvent>) {
    // It grows only while a new leader counts its entries, and holds no outputs.
    let mut postponed = VecDeque::new();
    loop {
        let change = match postponed.pop_front() {
            None => events.recv().await.map(Change::Event),
            change => change,
        };
        match change {
            Some(Change::Event(BufferEvent::Leading(term))) => {
                let mut counted = pin!(begin_term(&shared, term));
                loop {
                    tokio::select! {
                        () = &mut counted => break,
                        Some(event) = events.recv() => postpone(event, &mut postponed),
                    }
                }
            }
            Some(Change::Event(BufferEvent::Committed(entries))) => {
                shared.buffers.add_committed(entries);
            }
            Some(Change::Event(BufferEvent::Deposed(term))) => shared.buffers.end_term(term),
            Some(Change::Stored(name, term, cost)) => {
                shared.buffers.queue(&name).add(term, 1, cost);
            }
            None => return,
        }
    }
}

fn postpone(event: BufferEvent, postponed: &mut VecDeque<Change>) {
    if let BufferEvent::Committed(entries) = event {
        for (append, term, _) in entries {
            let cost = BufferLevel::cost(append.output.len());
            postponed.push_back(Change::Stored(append.action, term, cost));
        }
    } else {
        postponed.push_back(Change::Event(event));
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
