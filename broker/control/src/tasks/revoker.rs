//! The task that disconnects the clients of revoked users on this node.

use core::time::Duration;
use std::sync::Arc;

use futures_util::future::join_all;
use shard_engine::{AdminQuery, AdminReply, RevokedUsers};
use wire_message::ShardId;

use crate::admin::Shared;

/// The pause before a shard that has not answered is asked again.
const RETRY: Duration = Duration::from_millis(100);

/// Starts the task. Users that are revoked during one pass over the sessions share the next.
pub(crate) fn start(shared: &Arc<Shared>) {
    let shared = Arc::clone(shared);
    tokio::spawn(async move {
        let mut current = Arc::new(RevokedUsers::default());
        loop {
            let names = shared.access.dynamic.users.revocations.next_batch().await;
            let next = Arc::new(current.with(names));
            join_all(shared.shard_ids().map(|id| apply(&shared, id, &next))).await;
            // No shard has the former version now, so none has to free it.
            current = next;
        }
    });
}

async fn apply(shared: &Shared, id: ShardId, users: &Arc<RevokedUsers>) {
    let mut next = Some(0);
    while let Some(from) = next {
        let query = AdminQuery::Revoke(Arc::clone(users), from);
        match shared.dispatcher.query_shard(id, query).await {
            Some(AdminReply::Revoked(rest)) => next = rest,
            Some(_) | None => tokio::time::sleep(RETRY).await,
        }
    }
}
