//! Serializes the changes of a table of the built-in database across nodes, so that a read-modify-write loses no other change.
//!
//! A node changes its own copy while it holds a lease from the *arbiter*: the node with the lowest ID that answers. A lease
//! comes with the end of the previous holder's change log, which the new holder applies first. No majority is needed, so each
//! side of a network partition has an arbiter of its own.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use cluster_link::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot, watch};
use tokio::time::{Instant, timeout};

use super::access_barrier::AppliedPositions;
use super::replica::call;
use super::rpc::Rpc;
use crate::access::{ChangeLogId, DynamicAccess};

/// The arbiter's route. A node of 0.7.0 lacks it, and is skipped.
const ROUTE: &str = "/node/table-lock";

/// How long a lease lasts, in case its holder fails.
const LEASE_TIME: Duration = Duration::from_secs(10);

/// The pause between two renewals of a lease.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// How long a lease lasts with all its renewals, so that a stalled disk does not block the other nodes for ever.
const HOLD_TIME: Duration = Duration::from_secs(30);

/// How long the arbiter waits for a release before it answers that the table is busy.
const POLL_TIME: Duration = Duration::from_millis(500);

/// How long the arbiter may take to answer. After that, the next node is asked.
const REPLY_TIME: Duration = Duration::from_secs(2);

/// How long an arbiter is skipped after a timeout, so that queued requests do not each wait for it.
const SKIP_TIME: Duration = Duration::from_secs(5);

/// How long a new holder waits for the changes of the previous one.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// A table whose rows are read before they are changed. A ban is always written whole.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Table {
    /// The built-in users and the enrolled devices.
    Users,
    /// The ACL rules.
    Rules,
    /// The tenants.
    Tenants,
}

/// The right to change a table, until it is dropped. The default is that of a standalone broker.
#[derive(Debug, Default)]
#[must_use]
pub struct TableLock {
    /// Dropping it ends [`Held::run`].
    _release: Option<oneshot::Sender<()>>,
}

/// A lease that this node holds.
#[derive(Debug)]
struct Held {
    locks: Arc<TableLocks>,
    table: Table,
    arbiter: NodeId,
    log_end: watch::Receiver<(ChangeLogId, u64)>,
    turn: OwnedMutexGuard<()>,
}

/// This node's part in the locks, as a holder and as the arbiter.
#[derive(Debug)]
pub(super) struct TableLocks {
    rpc: Arc<Rpc>,
    applied: AppliedPositions,
    /// For each table. Only one request of this node asks for the lease, or holds it.
    turns: [Arc<Mutex<()>>; 3],
    /// For each table.
    leases: [watch::Sender<Lease>; 3],
    /// The arbiters that have timed out, and until when they are skipped.
    skipped: Mutex<BTreeMap<NodeId, Instant>>,
}

/// The arbiter's state for one table.
#[derive(Debug, Default)]
struct Lease {
    /// The holder, and since when.
    holder: Option<([u8; 16], Instant)>,
    previous: Option<Release>,
}

/// A node that has released a lease, and the end of its change log at that time.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
struct Release {
    node: [u8; 16],
    log_end: (ChangeLogId, u64),
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum Request {
    Acquire(Table, [u8; 16]),
    Release(Table, Release),
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum Reply {
    /// With the previous release, if there was one.
    Granted(Option<Release>),
    Busy,
    Released,
}

impl TableLocks {
    pub(super) fn new(rpc: Arc<Rpc>, applied: AppliedPositions) -> Arc<Self> {
        Arc::new(Self {
            rpc,
            applied,
            turns: core::array::from_fn(|_| Arc::default()),
            leases: core::array::from_fn(|_| watch::Sender::default()),
            skipped: Mutex::default(),
        })
    }

    /// Adds the arbiter's route.
    pub(super) fn routes(self: Arc<Self>, routes: Router) -> Router {
        let handle = move |body: Bytes| async move {
            let Ok(request) = serde_json::from_slice(&body) else {
                return Vec::new();
            };
            serde_json::to_vec(&self.answer(request).await).unwrap_or_default()
        };
        routes.route(ROUTE, post(handle))
    }

    /// Waits for the lease, and then for the changes that were made under the previous one.
    pub(super) async fn lock(self: &Arc<Self>, table: Table, access: &DynamicAccess) -> TableLock {
        let Some(log_end) = table.log_end(access) else {
            return TableLock::default();
        };
        let turn = Arc::clone(&self.turns[table as usize]).lock_owned().await;
        let (arbiter, previous) = self.acquire(table).await;
        let held = Held {
            locks: Arc::clone(self),
            table,
            arbiter,
            log_end,
            turn,
        };
        let (release, released) = oneshot::channel();
        tokio::spawn(held.run(released));
        let nodes = &self.rpc.nodes;
        if let Some(Release { node, log_end }) = previous
            && NodeId(node) != nodes.own.node
            && nodes.reachable().contains(&NodeId(node))
        {
            _ = timeout(CATCH_UP_TIME, self.applied.until_reached(&[log_end])).await;
        }
        TableLock {
            _release: Some(release),
        }
    }

    /// Returns the arbiter that has granted the lease, and the previous release.
    async fn acquire(&self, table: Table) -> (NodeId, Option<Release>) {
        let own = self.rpc.nodes.own.node;
        let request = Request::Acquire(table, own.0);
        for arbiter in self.rpc.nodes.reachable() {
            if self.is_skipped(arbiter).await {
                continue;
            }
            while let Some(reply) = self.ask(arbiter, request).await {
                if let Reply::Granted(previous) = reply {
                    return (arbiter, previous);
                }
            }
        }
        unreachable!("this node is reachable, and always answers")
    }

    async fn is_skipped(&self, arbiter: NodeId) -> bool {
        let mut skipped = self.skipped.lock().await;
        skipped.retain(|_, until| Instant::now() < *until);
        skipped.contains_key(&arbiter)
    }

    /// `None` if another node fails, or does not know the request.
    async fn ask(&self, arbiter: NodeId, request: Request) -> Option<Reply> {
        if arbiter == self.rpc.nodes.own.node {
            return Some(self.answer(request).await);
        }
        let body = serde_json::to_vec(&request).ok()?;
        let reply = timeout(REPLY_TIME, call(&self.rpc, arbiter, ROUTE, body)).await;
        let Ok(reply) = reply.map(Result::ok) else {
            let until = Instant::now() + SKIP_TIME;
            self.skipped.lock().await.insert(arbiter, until);
            return None;
        };
        serde_json::from_slice(&reply?).ok()
    }

    async fn answer(&self, request: Request) -> Reply {
        match request {
            Request::Acquire(table, node) => {
                let lease = &self.leases[table as usize];
                let mut changes = lease.subscribe();
                let granted = async {
                    while !lease.send_if_modified(|it| it.grant(node, Instant::now())) {
                        // Cannot fail: `self` owns the sender.
                        _ = changes.changed().await;
                    }
                    Reply::Granted(lease.borrow().previous)
                };
                timeout(POLL_TIME, granted).await.unwrap_or(Reply::Busy)
            }
            Request::Release(table, release) => {
                self.leases[table as usize].send_modify(|it| it.release(release));
                Reply::Released
            }
        }
    }
}

impl Held {
    /// Renews the lease until the sender of `released` is dropped, and then releases it.
    async fn run(self, mut released: oneshot::Receiver<()>) {
        let (node, since) = (self.locks.rpc.nodes.own.node.0, Instant::now());
        while timeout(RENEWAL_INTERVAL, &mut released).await.is_err() {
            if since.elapsed() + LEASE_TIME <= HOLD_TIME {
                let renewal = Request::Acquire(self.table, node);
                self.locks.ask(self.arbiter, renewal).await;
            }
        }
        let log_end = *self.log_end.borrow();
        // If the release is lost, the lease expires.
        let release = Request::Release(self.table, Release { node, log_end });
        self.locks.ask(self.arbiter, release).await;
        // Otherwise the release could end the lease of this node's next request.
        drop(self.turn);
    }
}

impl Table {
    /// Follows the end of the table's change log; `None` if this node has no such table.
    fn log_end(self, access: &DynamicAccess) -> Option<watch::Receiver<(ChangeLogId, u64)>> {
        let index = match self {
            Self::Users => 0,
            Self::Rules => 2,
            Self::Tenants => 3,
        };
        Some(access.maps().ok()?.get(index)?.positions())
    }
}

impl Lease {
    /// Makes `node` the holder or renews its lease, unless another node's lease is in force.
    fn grant(&mut self, node: [u8; 16], now: Instant) -> bool {
        let is_free = self
            .holder
            .is_none_or(|(holder, since)| holder == node || now >= since + LEASE_TIME);
        if is_free {
            self.holder = Some((node, now));
        }
        is_free
    }

    /// Ends a node's lease, unless another node has it by now.
    fn release(&mut self, release: Release) {
        if self.holder.take_if(|it| it.0 == release.node).is_some() {
            self.previous = Some(release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_belongs_to_one_node_until_it_is_released_or_expires() {
        let (mut lease, now) = (Lease::default(), Instant::now());
        let [one, two] = [1, 2].map(|number| Release {
            node: [number; 16],
            log_end: ([number; 16], 7),
        });
        assert!(lease.grant(one.node, now) && lease.grant(one.node, now));
        assert!(!lease.grant(two.node, now + LEASE_TIME / 2));
        lease.release(one);
        assert!(lease.grant(two.node, now));
        assert_eq!(lease.previous, Some(one));
        assert!(lease.grant(one.node, now + LEASE_TIME));
        lease.release(two);
        assert!(!lease.grant(two.node, now + LEASE_TIME));
        assert!(lease.grant(one.node, now + LEASE_TIME + RENEWAL_INTERVAL));
        assert!(!lease.grant(two.node, now + LEASE_TIME * 2));
    }
}
