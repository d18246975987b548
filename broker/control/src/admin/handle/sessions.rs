//! Looking up sessions on this node, and measuring their queues.

use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use futures_util::future::join_all;
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{AdminQuery, AdminReply, ClientView};
use store_model::{Answer, Read};

use super::BrokerHandle;

/// How long a request measures. Full: the other sessions show only the messages that have arrived since.
const MEASURING_MAX: Duration = Duration::from_secs(1);

pub(super) fn shard_timeout() -> io::Error {
    io::Error::other("a shard did not answer in time")
}

impl BrokerHandle {
    /// Corrects the numbers of queued and in-flight messages that the shards have not counted since a restart or failover.
    pub async fn measure_queues(&self, views: &mut [ClientView]) {
        let all = async {
            for view in views {
                if let Some((shard, session)) = view.unmeasured
                    && let query = AdminQuery::ReadStore(Read::Measure { session })
                    && let Some(AdminReply::Stored(answer, _)) =
                        self.query_shard(shard, query).await
                    && let Answer::Measured {
                        entries, inflight, ..
                    } = *answer
                {
                    view.queued = entries;
                    view.inflight = usize::try_from(inflight).unwrap_or(usize::MAX);
                }
            }
        };
        // Clients stay visible while the disk hangs.
        _ = tokio::time::timeout(MEASURING_MAX, all).await;
    }

    /// The sessions that these clients have on this node.
    pub(super) async fn sessions_of(&self, clients: &[Box<str>]) -> io::Result<Vec<ClientView>> {
        let mut views = Vec::new();
        for reply in self.query_clients(clients, AdminQuery::ClientsOf).await? {
            if let AdminReply::Clients(page) = reply {
                views.extend(page.rows);
            }
        }
        Ok(views)
    }

    /// Sends all shards a query for each batch of `clients`.
    pub(super) async fn query_clients(
        &self,
        clients: &[Box<str>],
        query: fn(Arc<BTreeSet<Box<str>>>) -> AdminQuery,
    ) -> io::Result<Vec<AdminReply>> {
        let mut replies = Vec::new();
        for batch in clients.chunks(ADMIN_ROWS_MAX) {
            let query = query(Arc::new(batch.iter().cloned().collect()));
            replies.extend(self.query_shards(query).await?);
        }
        Ok(replies)
    }

    pub(super) async fn query_shards(&self, query: AdminQuery) -> io::Result<Vec<AdminReply>> {
        let shards = self.shards();
        let replies = join_all(shards.map(|shard| self.query_shard(shard, query.clone()))).await;
        let replies: Option<_> = replies.into_iter().collect();
        replies.ok_or_else(shard_timeout)
    }
}
