//! Accepts connections from other nodes.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use axum::Router;
use shard_runtime::ClusterCommand;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::debug;

use super::dial::HANDSHAKE_TIMEOUT;
use super::handshake::{self, Purpose};
use super::nodes::Nodes;
use super::replication::ReplicationPeer;
use crate::descriptors::group_max;

/// Maximum number of concurrent handshakes. Full: new connections wait in the listen backlog.
const HANDSHAKES_MAX: usize = 256;

/// The delay after a failed accept, such as when file descriptors run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves until the runtime ends.
pub(super) async fn serve(listener: TcpListener, nodes: Arc<Nodes>, router: Router) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let Ok((socket, address)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        if HANDSHAKES_MAX - permits.available_permits() > group_max(&socket, HANDSHAKES_MAX) {
            // A node dials again.
            continue;
        }
        let (nodes, router) = (Arc::clone(&nodes), router.clone());
        tokio::spawn(async move {
            let accepted =
                tokio::time::timeout(HANDSHAKE_TIMEOUT, accept(socket, &nodes, router)).await;
            if let Ok(Err(error)) = accepted {
                nodes.own.tls.record_failure(address, &error);
                debug!(code = "node_refused", %address, %error, "Connection from a node refused");
            }
            drop(permit);
        });
    }
}

async fn accept(socket: TcpStream, nodes: &Arc<Nodes>, router: Router) -> io::Result<()> {
    let identity = |other: &_, purpose| {
        let is_admitted = nodes.admits(other);
        if let Purpose::Channel(shard) = purpose {
            return (is_admitted && nodes.has_shard(shard)).then(|| nodes.identity(shard));
        }
        is_admitted.then(|| nodes.identity(nodes.receiver(other)))
    };
    let answered = handshake::respond(socket, &nodes.own, nodes.has_left(), identity).await?;
    let Some(peer) = answered else {
        return Ok(());
    };
    if peer.is_tls() {
        nodes.upgrade_to_tls(peer.identity.node);
    }
    if let Purpose::Channel(shard) = peer.purpose {
        return nodes.add_channel(shard, peer);
    }
    if peer.purpose == Purpose::AccessRecords {
        nodes.replicate_with(ReplicationPeer::Reader(Box::new(peer)));
        return Ok(());
    }
    if peer.purpose == Purpose::Requests {
        tokio::spawn(super::rpc::serve(peer, Arc::clone(nodes), router));
        return Ok(());
    }
    let receiver = nodes.receiver(&peer.identity);
    let partner = nodes.incarnation(&peer.identity);
    let partner =
        partner.ok_or_else(|| io::Error::other("the node can't be added to the member table"))?;
    let connection = peer.into_connection(partner)?;
    let command = ClusterCommand::Accepted(Box::new(connection));
    let is_taken = nodes.connect(receiver, command);
    is_taken
        .then_some(())
        .ok_or_else(|| io::Error::other("this node has left the cluster"))
}
