//! The tasks that measure isolated tenants. Without those, none runs.
//!
//! The path of a message counts nothing for a tenant: a pass over the sessions reads the counters that each connection has anyway.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use futures_util::future::join_all;
use shard_engine::{AdminQuery, AdminReply};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use wire_message::ShardId;

use crate::access::TenantStore;
use crate::admin::{BrokerHandle, Shared};

/// The shortest pause between two passes, and the interval at which nodes exchange their numbers of delayed messages.
const INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which totals are stored, and the longest pause between two passes.
const STORE_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a pass, in multiples of its duration.
const PAUSE_FACTOR: u32 = 50;

pub(crate) fn start(shared: &Arc<Shared>) {
    let Some(store) = shared.access.dynamic.tenants.clone() else {
        return;
    };
    tokio::spawn(meter(Arc::clone(shared), Arc::clone(&store)));
    let broker = BrokerHandle::new(Arc::clone(shared));
    tokio::spawn(async move {
        loop {
            sleep(INTERVAL).await;
            broker.exchange_delayed_counts(&store).await;
        }
    });
}

/// Stores the totals. They include the connections that have ended, and the others as of the last pass.
pub(crate) async fn store_totals(store: Arc<TenantStore>) {
    let stored = tokio::task::spawn_blocking(move || store.store_totals()).await;
    if let Err(error) = stored.map_err(io::Error::other).flatten() {
        warn!(code = "tenant_usage_not_stored", %error, "Could not store the usage of tenants");
    }
}

async fn meter(shared: Arc<Shared>, store: Arc<TenantStore>) {
    let mut stored_at = Instant::now();
    loop {
        let started = Instant::now();
        join_all(shared.shard_ids().map(|id| pass(&shared, id))).await;
        let pause = (started.elapsed() * PAUSE_FACTOR).clamp(INTERVAL, STORE_INTERVAL);
        // Other nodes list a tenant once its totals reach them.
        if store.list_new() || stored_at.elapsed() >= STORE_INTERVAL {
            stored_at = Instant::now();
            store_totals(Arc::clone(&store)).await;
        }
        _ = timeout(pause, store.changed.notified()).await;
    }
}

/// Visits a shard's sessions. If it does not answer, the next pass counts the rest.
async fn pass(shared: &Shared, id: ShardId) {
    let mut next = Some(0);
    while let Some(query) = next.map(AdminQuery::MeterTenants) {
        let Some(AdminReply::Metered(rest)) = shared.dispatcher.query_shard(id, query).await else {
            return;
        };
        next = rest;
    }
}
