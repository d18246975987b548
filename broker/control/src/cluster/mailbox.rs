//! The task that connects the control plane to the shards' cluster ports.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use shard_runtime::{ClusterCommand, ClusterPort, ClusterPorts};
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use wire_message::ShardId;

use super::nodes::Nodes;
use crate::notified::Notified;

/// The delay before a full port is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// A shard's port, with the commands that did not fit into it.
struct ShardPort {
    port: ClusterPort,
    waiting: VecDeque<ClusterCommand>,
}

/// Spawns the task that forwards commands to the shards, and reports their lost links to the dial tasks.
pub(super) fn start(
    ports: ClusterPorts,
    commands: mpsc::UnboundedReceiver<(ShardId, ClusterCommand)>,
    nodes: &Arc<Nodes>,
) -> io::Result<()> {
    let notifier = Notified::watch(ports.notifier)?;
    let shard_port = |port| ShardPort {
        port,
        waiting: VecDeque::new(),
    };
    let shard_ports = ports.ports.into_iter().map(shard_port).collect();
    tokio::spawn(forward(shard_ports, notifier, commands, Arc::clone(nodes)));
    Ok(())
}

async fn forward(
    mut shard_ports: Vec<ShardPort>,
    notifier: AsyncFd<Notified>,
    mut commands: mpsc::UnboundedReceiver<(ShardId, ClusterCommand)>,
    nodes: Arc<Nodes>,
) {
    loop {
        let has_backlog = shard_ports
            .iter()
            .any(|shard_port| !shard_port.waiting.is_empty());
        tokio::select! {
            command = commands.recv() => match command {
                Some((shard, command)) => {
                    if let Some(shard_port) = shard_ports.get_mut(shard.index()) {
                        shard_port.waiting.push_back(command);
                        shard_port.deliver();
                    }
                }
                None => return,
            },
            wakeup = Notified::wait(&notifier) => {
                if wakeup.is_err() {
                    return;
                }
                for (shard, shard_port) in (0..=u8::MAX).map(ShardId).zip(&mut shard_ports) {
                    while let Some(peer) = shard_port.port.lost() {
                        nodes.lost(peer, shard);
                    }
                }
            }
            () = tokio::time::sleep(RETRY_DELAY), if has_backlog => {
                shard_ports.iter_mut().for_each(ShardPort::deliver);
            }
        }
    }
}

impl ShardPort {
    /// Sends the waiting commands in order, until the port is full.
    fn deliver(&mut self) {
        while let Some(command) = self.waiting.pop_front() {
            if let Err(command) = self.port.send(command) {
                // A stopped shard never drains its port.
                if self.port.is_abandoned() {
                    self.waiting.clear();
                } else {
                    self.waiting.push_front(command);
                }
                return;
            }
        }
    }
}
