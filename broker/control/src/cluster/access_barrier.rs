//! Waiting until the other nodes have applied this node's changes of users, bans, ACL rules and tenants.
//!
//! A client is authenticated on the leader of its partition, so without it a new device could be refused on any node.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Cluster;
use super::replica::call;
use crate::access::{ChangeLogId, DynamicAccess};

/// The route that replies once the change logs in its request are applied up to their positions.
const ACCESS_APPLIED: &str = "/node/access-applied";

/// How long a change waits for a live node. At the limit it is confirmed, and that node catches up later.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// How far the other nodes' change logs are in force on this node. It has one entry for each log that this process has read.
#[derive(Clone, Debug, Default)]
pub(super) struct AppliedPositions(Arc<watch::Sender<BTreeMap<ChangeLogId, u64>>>);

impl AppliedPositions {
    pub(super) fn record(&self, log: ChangeLogId, position: u64) {
        self.0.send_modify(|all| _ = all.insert(log, position));
    }

    pub(super) async fn until_reached(&self, ends: &[(ChangeLogId, u64)]) {
        let is_reached = |all: &BTreeMap<_, _>| {
            let position = |log| all.get(log).copied().unwrap_or(0);
            ends.iter().all(|(log, end)| position(log) >= *end)
        };
        // Cannot fail: `self` owns the sender.
        _ = self.0.subscribe().wait_for(is_reached).await;
    }

    /// Adds the route that other nodes wait on.
    pub(super) fn routes(self, routes: Router) -> Router {
        let handle = move |body: Bytes| async move {
            let ends: Vec<_> = serde_json::from_slice(&body).unwrap_or_default();
            _ = timeout(WAIT_MAX, self.until_reached(&ends)).await;
        };
        routes.route(ACCESS_APPLIED, post(handle))
    }
}

impl Cluster {
    /// Waits until the live nodes have applied the changes made so far. A node in a minority waits for none.
    pub(crate) async fn until_access_applied(&self, access: &DynamicAccess) {
        let maps = access.maps().unwrap_or_default();
        let ends: Vec<_> = maps.iter().map(|it| *it.positions().borrow()).collect();
        let request = serde_json::to_vec(&ends).unwrap_or_default();
        let (_, nodes) = self.live_nodes().unwrap_or_default();
        let others = nodes.into_iter().filter(|it| *it != self.nodes.own.node);
        let calls = others.map(|node| call(&self.rpc, node, ACCESS_APPLIED, request.clone()));
        _ = timeout(WAIT_MAX, join_all(calls)).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_wait_ends_when_every_log_has_reached_its_position() {
        let applied = AppliedPositions::default();
        let ends = [([1; 16], 5), ([2; 16], 1), ([3; 16], 0)];
        let is_reached = || applied.until_reached(&ends).now_or_never().is_some();
        applied.record([1; 16], 4);
        applied.record([2; 16], 7);
        assert!(!is_reached());
        applied.record([1; 16], 5);
        assert!(is_reached());
    }
}
