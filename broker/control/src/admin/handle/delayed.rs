//! Finds and cancels the delayed messages of this node.

use std::io;
use std::sync::Arc;

use futures_util::future::join_all;
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{AdminQuery, AdminReply, DelayedId};
use wire_message::Message;

use super::BrokerHandle;
use super::sessions::shard_timeout;

impl BrokerHandle {
    /// Counts the delayed messages that `select` accepts, and cancels them if `cancels` is set. `select` may block.
    ///
    /// # Errors
    ///
    /// If a shard does not answer, or `select` fails.
    pub async fn sweep_delayed(
        &self,
        select: impl Fn(&Message) -> io::Result<bool> + Send + Sync + 'static,
        cancels: bool,
    ) -> io::Result<usize> {
        let (select, mut count) = (Arc::new(select), 0);
        for shard in self.shards() {
            let mut next = Some(DelayedId::default());
            while let Some(after) = next {
                let reply = self.query_shard(shard, AdminQuery::Delayed(after)).await;
                let Some(AdminReply::Delayed(page)) = reply else {
                    return Err(shard_timeout());
                };
                next = page.get(ADMIN_ROWS_MAX - 1).map(|last| last.id);
                let select = Arc::clone(&select);
                let find = move || -> io::Result<Vec<DelayedId>> {
                    let mut found = Vec::new();
                    for view in page {
                        found.extend(select(&view.message)?.then_some(view.id));
                    }
                    Ok(found)
                };
                let found = tokio::task::spawn_blocking(find).await??;
                count += found.len();
                if cancels {
                    let cancel = |id: DelayedId| self.query_shard(shard, AdminQuery::Cancel(id));
                    for reply in join_all(found.into_iter().map(cancel)).await {
                        // It may have been published meanwhile.
                        count -= usize::from(
                            reply.ok_or_else(shard_timeout)? == AdminReply::Done(false),
                        );
                    }
                }
            }
        }
        Ok(count)
    }
}
