//! Where this side meets the shards' links with other nodes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use shard_runtime::{ClusterOrder, ClusterPort, ClusterPorts};
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use wire_message::ShardId;

use super::nodes::Nodes;
use crate::notified::Notified;

/// Pause before a shard that has too many orders is tried again.
const RETRY: Duration = Duration::from_millis(10);

/// One shard's port, and what found no room there.
struct ShardPort {
    port: ClusterPort,
    waiting: VecDeque<ClusterOrder>,
}

/// Carries orders to the shards, and what they say to those who make connections.
pub(super) fn start(
    ports: ClusterPorts,
    orders: mpsc::UnboundedReceiver<(ShardId, ClusterOrder)>,
    nodes: &Arc<Nodes>,
) -> io::Result<()> {
    let notifier = Notified::watch(ports.bell)?;
    let outlet = |port| ShardPort {
        port,
        waiting: VecDeque::new(),
    };
    let outlets = ports.ports.into_iter().map(outlet).collect();
    tokio::spawn(carry(outlets, notifier, orders, Arc::clone(nodes)));
    Ok(())
}

async fn carry(
    mut outlets: Vec<ShardPort>,
    notifier: AsyncFd<Notified>,
    mut orders: mpsc::UnboundedReceiver<(ShardId, ClusterOrder)>,
    nodes: Arc<Nodes>,
) {
    loop {
        let waits = outlets.iter().any(|outlet| !outlet.waiting.is_empty());
        tokio::select! {
            order = orders.recv() => match order {
                Some((shard, order)) => {
                    if let Some(outlet) = outlets.get_mut(shard.index()) {
                        outlet.waiting.push_back(order);
                        outlet.deliver();
                    }
                }
                None => return,
            },
            rung = Notified::wait(&notifier) => {
                if rung.is_err() {
                    return;
                }
                for (shard, outlet) in (0..=u8::MAX).map(ShardId).zip(&mut outlets) {
                    while let Some(peer) = outlet.port.lost() {
                        nodes.lost(peer, shard);
                    }
                }
            }
            () = tokio::time::sleep(RETRY), if waits => {
                outlets.iter_mut().for_each(ShardPort::deliver);
            }
        }
    }
}

impl ShardPort {
    /// Gives the shard what waits, in order, as far as there is room.
    fn deliver(&mut self) {
        while let Some(order) = self.waiting.pop_front() {
            if let Err(order) = self.port.send(order) {
                // A shard that has ended will never have room again.
                if self.port.is_abandoned() {
                    self.waiting.clear();
                } else {
                    self.waiting.push_front(order);
                }
                return;
            }
        }
    }
}
