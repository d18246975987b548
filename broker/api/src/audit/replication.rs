//! Copies the audit log to all other nodes.
//!
//! A node sends its own entries at once. At intervals it also sends what a peer lacks of any other node's, so that the entries of a
//! lost node reach those that were down or join later.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;

use axum::body::{Body, to_bytes};
use axum::http::{Request, header};
use broker_control::{BrokerHandle, MemberState, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::SharedStore;
use super::store::{Heads, Line, Log, OWN, head};
use crate::request::BASE;

/// The route that receives batches, below `/api/v5`.
pub(crate) const COPY_PATH: &str = "/audit/copies";

/// Size limit of a request or response, well above that of a whole log. A larger one is refused.
pub(crate) const COPY_BYTES_MAX: usize = 32 << 20;

/// How often all logs are compared, and the timeout of a request.
const INTERVAL: Duration = Duration::from_secs(10);

/// Consecutive lines of one log.
#[derive(Deserialize, Serialize)]
pub(crate) struct Batch {
    /// The ID of the node that recorded them.
    pub(super) origin: String,
    pub(super) log: Log,
    /// The sequence number that the receiver must have reached.
    pub(super) after: u64,
    pub(super) lines: Vec<Line>,
}

/// Sends entries to the other nodes.
#[derive(Clone)]
pub(super) struct Replicator {
    pub(super) broker: BrokerHandle,
    pub(super) store: SharedStore,
    /// The sequence number of this node's last entry.
    pub(super) written: watch::Receiver<u64>,
    /// The number up to which another node has this node's entries, or none can get them.
    pub(super) copied: watch::Sender<u64>,
}

impl Replicator {
    /// Keeps a task running for each node that is up, until the log is closed.
    pub(super) async fn run(mut self) {
        let mut tasks: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
        loop {
            let written = *self.written.borrow_and_update();
            let view = self.broker.cluster().filter(|it| !it.has_left);
            let mut former = core::mem::take(&mut tasks);
            if let Some(view) = view {
                for peer in view.members.iter().filter(|it| it.state == MemberState::Up) {
                    let start = || tokio::spawn(self.clone().serve(view.id, peer.id));
                    tasks.insert(peer.id, former.remove(&peer.id).unwrap_or_else(start));
                }
            }
            former.values().for_each(JoinHandle::abort);
            if tasks.is_empty() {
                self.copied.send_replace(written);
            }
            if let Ok(Err(_)) = timeout(INTERVAL, self.written.changed()).await {
                return;
            }
        }
    }

    async fn serve(mut self, own: NodeId, peer: NodeId) {
        let (mut known, mut due) = (None, Instant::now());
        loop {
            let written = *self.written.borrow_and_update();
            if due <= Instant::now() {
                (known, due) = (None, Instant::now() + INTERVAL);
            }
            known = self.update(own, peer, known).await.ok();
            if known.is_some() {
                self.copied.send_modify(|it| *it = written.max(*it));
            }
            if let Ok(Err(_)) = timeout_at(due, self.written.changed()).await {
                return;
            }
        }
    }

    /// Sends a peer the entries that it lacks: only this node's if its heads are `known`. Returns its new heads.
    async fn update(&self, own: NodeId, peer: NodeId, known: Option<Heads>) -> io::Result<Heads> {
        let is_own_only = known.is_some();
        let mut theirs = match known {
            Some(heads) => heads,
            None => self.send(peer, None).await?,
        };
        let heads = self.store.with(|store| Ok(store.heads.clone())).await?;
        for (local, logs) in heads {
            let is_own = local == OWN;
            if local == peer.to_string() || is_own_only && !is_own {
                continue;
            }
            let origin = if is_own {
                own.to_string()
            } else {
                local.clone()
            };
            for (log, last) in logs {
                let after = head(&theirs, &origin, log);
                if after < last {
                    let batch = Batch {
                        origin: origin.clone(),
                        log,
                        after,
                        lines: self.lines_after(local.clone(), log, after).await?,
                    };
                    theirs = self.send(peer, Some(batch)).await?;
                }
            }
        }
        Ok(theirs)
    }

    async fn lines_after(&self, origin: String, log: Log, after: u64) -> io::Result<Vec<Line>> {
        let read = self.store.with(move |store| {
            let is_old = |line: &io::Result<Line>| matches!(line, Ok(it) if it.sequence <= after);
            let lines = store.newest(&origin, log)?.take_while(|it| !is_old(it));
            lines.collect::<io::Result<Vec<_>>>()
        });
        let mut lines = read.await?;
        lines.reverse();
        Ok(lines)
    }

    /// Sends a batch, if any, and returns the peer's heads.
    async fn send(&self, peer: NodeId, batch: Option<Batch>) -> io::Result<Heads> {
        let request = Request::post(format!("{BASE}{COPY_PATH}"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(serde_json::to_vec(&batch)?))
            .map_err(io::Error::other)?;
        let exchange = async {
            let response = self.broker.send_to_node(peer, request).await?;
            let bytes = to_bytes(response.into_body(), COPY_BYTES_MAX).await;
            bytes.map_err(io::Error::other)
        };
        // An error response is not a map of heads.
        Ok(serde_json::from_slice(
            &timeout(INTERVAL, exchange).await??,
        )?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_between_nodes_are_stable() {
        let text = r#"{"origin":"ab","log":"failed_logins","after":1,"lines":[{"node":"n1","sequence":2,"source":"ada","source_ip":"::1","http_method":"POST","http_request":"/api/v5/login","http_status_code":401,"operation_result":"failure","duration_ms":3,"created_at":4}]}"#;
        let batch: Batch = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&batch).unwrap(), text);
        let heads: Heads = serde_json::from_str(r#"{"ab":{"failed_logins":2}}"#).unwrap();
        assert_eq!(head(&heads, &batch.origin, batch.log), 2);
    }
}
