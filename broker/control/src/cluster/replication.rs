//! Replication of users, bans, ACL rules and tenants: each node pulls the changes of all others and serves its own.
//!
//! The same connections carry node removals and invalidations of the ACL cache.

use core::convert::Infallible;
use core::iter::{repeat, zip};
use core::net::SocketAddr;
use core::pin::pin;
use std::io;
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{CacheInvalidation, ChangeLogs, Changes, LwwMessage, Positions, Removed};
use futures_util::future::select_all;
use shard_runtime::NodeStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::debug;
use wire_message::ShardId;

use super::access_barrier::AppliedPositions;
use super::dial::{HANDSHAKE_TIMEOUT, NodeAddress};
use super::handshake::{self, PeerConnection, Purpose};
use super::nodes::{Nodes, Removal};
use crate::access::{ChangeLogId, Cursor, LwwMap, RemoteChanges};
use crate::shards::LiveAccess;

/// The size of a socket read.
const READ_BYTES: usize = 64 << 10;

/// A node to replicate with.
#[derive(Debug)]
pub(super) enum ReplicationPeer {
    /// A newly discovered node to pull from. It may have no address yet.
    Known(NodeId, NodeAddress),
    /// An accepted connection from a node that pulls from this one.
    Reader(Box<PeerConnection>),
}

/// Spawns a task for each replication peer, until the runtime shuts down.
pub(super) async fn run(
    mut replications: mpsc::UnboundedReceiver<ReplicationPeer>,
    nodes: Arc<Nodes>,
    access: Arc<LiveAccess>,
    applied: AppliedPositions,
) {
    while let Some(replication) = replications.recv().await {
        let (nodes, access) = (Arc::clone(&nodes), Arc::clone(&access));
        match replication {
            ReplicationPeer::Known(node, node_address) => {
                tokio::spawn(pull(node, node_address, nodes, access, applied.clone()));
            }
            ReplicationPeer::Reader(peer) => {
                tokio::spawn(async move {
                    let stream = (peer.identity.node, ReplicationStream::new(*peer));
                    let Err(error) = serve(&nodes, &access, stream).await;
                    debug!(code = "registers_not_shown", %error, "Replication of users, bans and ACL rules to a node has stopped");
                });
            }
        }
    }
}

async fn pull(
    node: NodeId,
    mut node_address: NodeAddress,
    nodes: Arc<Nodes>,
    access: Arc<LiveAccess>,
    applied: AppliedPositions,
) {
    while let Some(address) = node_address.next().await {
        let connected = timeout(HANDSHAKE_TIMEOUT, connect(node, address, &nodes)).await;
        let error = match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => {
                let upgrade = node_address.until_tls_upgrade(stream.stream.is_tls());
                let Err(error) =
                    apply_changes(&nodes, &access, &applied, (node, stream), upgrade).await;
                error
            }
            Err(error) => error,
        };
        nodes.own.tls.record_failure(address, &error);
        debug!(code = "registers_not_read", %node, %error, "Could not replicate users, bans and ACL rules from a node");
        node_address.back_off().await;
    }
}

async fn connect(
    node: NodeId,
    address: SocketAddr,
    nodes: &Nodes,
) -> io::Result<ReplicationStream> {
    let socket = TcpStream::connect(address).await?;
    let identity = nodes.identity(ShardId(0));
    let peer =
        handshake::initiate(socket, &nodes.own, node, identity, Purpose::AccessRecords).await?;
    Ok(ReplicationStream::new(peer))
}

/// Applies another node's changes as they arrive, until the connection ends or `upgrade` asks to reopen it with TLS.
async fn apply_changes(
    nodes: &Nodes,
    access: &Arc<LiveAccess>,
    applied: &AppliedPositions,
    (node, mut stream): (NodeId, ReplicationStream),
    upgrade: impl Future<Output = ()>,
) -> io::Result<Infallible> {
    let LwwMessage::ChangeLogs(ChangeLogs { ids: logs }) = stream.receive().await? else {
        return Err(out_of_order());
    };
    let maps = access.dynamic.maps()?;
    let own: Vec<_> = maps.iter().map(|it| it.log()).collect();
    let dynamic = access.dynamic.clone();
    let (positions, logs) = blocking(move || {
        let maps = dynamic.maps()?.into_iter();
        let positions = maps.zip(&logs);
        let positions = positions.map(|(map, log)| map.read_position(log));
        Ok((positions.collect::<io::Result<Vec<_>>>()?, logs))
    })
    .await?;
    // Nothing is awaited of a map that only the other node has.
    for (log, position) in zip(&logs, positions.iter().copied().chain(repeat(u64::MAX))) {
        applied.record(*log, position);
    }
    let positions = Positions {
        positions,
        own: own.clone(),
    };
    stream.send(&LwwMessage::Positions(positions)).await?;
    let (mut closed, mut upgrade) = (pin!(until_closed(nodes, node, &maps, &own)), pin!(upgrade));
    loop {
        let message = tokio::select! {
            message = stream.receive() => message?,
            error = &mut closed => return Err(error),
            () = &mut upgrade => return Err(io::Error::other("reconnecting with TLS")),
        };
        match message {
            LwwMessage::Changes(message) => {
                let kind = usize::from(message.kind);
                let (log, own) = logs.get(kind).zip(own.get(kind)).ok_or_else(out_of_order)?;
                let remote = RemoteChanges {
                    log: *log,
                    position: message.position,
                    own: *own,
                    changes: message.changes,
                };
                access.merge(kind, remote).await?;
                applied.record(*log, message.position);
                // Duplicates count too: an interrupted bulk copy continues in the log, which repeats what was copied.
                access.dynamic.gate.note_progress();
            }
            LwwMessage::Removed(removed) => nodes.record_removal(removed),
            LwwMessage::CacheInvalidation(CacheInvalidation { time }) => {
                access.apply_invalidation(time).await;
            }
            LwwMessage::CaughtUp => access.dynamic.gate.add_source(node),
            LwwMessage::ChangeLogs(_) | LwwMessage::Positions(_) => return Err(out_of_order()),
        }
    }
}

/// Sends another node the changes that it lacks, then each new one.
async fn serve(
    nodes: &Nodes,
    access: &Arc<LiveAccess>,
    (node, mut stream): (NodeId, ReplicationStream),
) -> io::Result<Infallible> {
    let maps = access.dynamic.maps()?;
    let logs: Vec<_> = maps.iter().map(|it| it.log()).collect();
    let mut log_ends: Vec<_> = maps.iter().map(|it| it.positions()).collect();
    let (mut removals, mut removed) = (nodes.removals(), Vec::new());
    let mut closed = pin!(until_closed(nodes, node, &maps, &logs));
    stream
        .send(&LwwMessage::ChangeLogs(ChangeLogs { ids: logs.clone() }))
        .await?;
    let LwwMessage::Positions(Positions { positions, own }) = stream.receive().await? else {
        return Err(out_of_order());
    };
    let mut cursors: Vec<_> = positions.iter().copied().map(Cursor::at).collect();
    detect_rollback(access, logs.clone(), positions).await?;
    let own: Arc<[ChangeLogId]> = own.into();
    let (mut invalidations, mut last_sent) = (access.invalidations(), 0);
    let (gate, mut is_caught_up) = (&access.dynamic.gate, false);
    loop {
        // Check the join gate first: if it is open, the changes read below include the cluster's
        // data.
        let is_complete = !gate.is_closed();
        let time = *invalidations.borrow_and_update();
        if time > last_sent {
            last_sent = time;
            stream
                .send(&LwwMessage::CacheInvalidation(CacheInvalidation { time }))
                .await?;
        }
        // Under constant changes every round advances, so it is enough to reach the ends that the logs have now.
        let ends: Vec<_> = log_ends
            .iter_mut()
            .map(|it| it.borrow_and_update().1)
            .collect();
        let current = removals.borrow_and_update().clone();
        let current: Vec<Removed> = current.into_iter().filter_map(Removal::message).collect();
        for message in current.iter().filter(|message| !removed.contains(*message)) {
            stream.send(&LwwMessage::Removed(*message)).await?;
        }
        removed = current;
        let has_advanced = send_changes(access, &own, &mut cursors, &mut stream).await?;
        let is_behind = has_advanced && zip(&cursors, ends).any(|(it, end)| it.position() < end);
        if is_complete && !is_behind && !is_caught_up {
            stream.send(&LwwMessage::CaughtUp).await?;
            is_caught_up = true;
        }
        if has_advanced {
            continue;
        }
        let changes: Vec<_> = log_ends
            .iter_mut()
            .map(|it| Box::pin(it.changed()))
            .collect();
        // The senders live as long as the process.
        tokio::select! {
            _ = select_all(changes) => {}
            _ = removals.changed() => {}
            error = &mut closed => return Err(error),
            _ = invalidations.changed() => {}
            () = gate.until_open(), if !is_caught_up => {}
            // The peer sends nothing more, so this only detects the end of the connection.
            result = stream.receive() => return Err(result.err().unwrap_or_else(out_of_order)),
        }
    }
}

/// Sends the next changes after `cursors`, except those from the reader's logs `own`. Returns true if there may be more.
async fn send_changes(
    access: &LiveAccess,
    own: &Arc<[ChangeLogId]>,
    cursors: &mut [Cursor],
    stream: &mut ReplicationStream,
) -> io::Result<bool> {
    let (kinds, mut has_advanced) = (access.dynamic.maps()?.len(), false);
    for (kind, cursor) in (0..).zip(cursors).take(kinds) {
        let (dynamic, own, mut next) = (access.dynamic.clone(), Arc::clone(own), cursor.clone());
        let read = move || {
            Ok((
                next.advance(dynamic.maps()?[usize::from(kind)], &own)?,
                next,
            ))
        };
        let (changes, next) = blocking(read).await?;
        // The reader learns of a position even if it has all changes up to it, because this node may wait for that.
        let changes = changes.or_else(|| (next.position() != cursor.position()).then(Vec::new));
        *cursor = next;
        if let Some(changes) = changes {
            has_advanced = true;
            let changes = Changes {
                kind,
                position: cursor.position(),
                changes,
            };
            stream.send(&LwwMessage::Changes(changes)).await?;
        }
    }
    Ok(has_advanced)
}

/// Runs disk I/O on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Calls [`LwwMap::reset_if_rolled_back`] on each map with the peer's read position.
async fn detect_rollback(
    access: &LiveAccess,
    logs: Vec<ChangeLogId>,
    read: Vec<u64>,
) -> io::Result<()> {
    let dynamic = access.dynamic.clone();
    let check = move || {
        let maps = dynamic.maps()?.into_iter().zip(logs);
        let mut maps = maps.zip(read);
        maps.try_for_each(|((map, log), position)| map.reset_if_rolled_back(&log, position))
    };
    blocking(check).await
}

/// Waits until this node leaves, the other is refused or a change log is reset, and returns that as the connection's error.
async fn until_closed(
    nodes: &Nodes,
    node: NodeId,
    maps: &[&LwwMap],
    logs: &[ChangeLogId],
) -> io::Error {
    let mut resets = Vec::new();
    for (map, log) in zip(maps, logs) {
        resets.push(Box::pin(map.until_reset(*log)));
    }
    let reason = tokio::select! {
        () = nodes.until_left() => "this node has left the cluster",
        _ = nodes.own.level.until_refused(node) => "the other node is too old",
        _ = select_all(resets) => "a table needs a full resynchronization",
    };
    io::Error::other(reason)
}

fn out_of_order() -> io::Error {
    io::Error::other("the other node sent a message out of order")
}

/// An encrypted connection that carries replication messages.
struct ReplicationStream {
    socket: TcpStream,
    stream: NodeStream,
    /// Decrypted bytes that are not parsed yet.
    buffer: Vec<u8>,
}

impl ReplicationStream {
    fn new(peer: PeerConnection) -> Self {
        let (socket, stream) = peer.into_parts();
        Self {
            socket,
            stream,
            buffer: Vec::new(),
        }
    }

    async fn send(&mut self, message: &LwwMessage) -> io::Result<()> {
        let (mut plain, mut sealed) = (Vec::new(), Vec::new());
        message.write(&mut plain);
        self.stream
            .seal_with(&mut sealed, |out| out.append(&mut plain));
        self.socket.write_all(&sealed).await
    }

    /// Receives the next message, skipping unknown kinds. Cancel-safe.
    async fn receive(&mut self) -> io::Result<LwwMessage> {
        loop {
            let message = LwwMessage::read(&self.buffer).map_err(io::Error::other)?;
            if let Some((message, length)) = message {
                self.buffer.drain(..length);
                match message {
                    Some(message) => return Ok(message),
                    None => continue,
                }
            }
            let mut sealed = Vec::with_capacity(READ_BYTES);
            if self.socket.read_buf(&mut sealed).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let opened = self.stream.open(&sealed, &mut self.buffer);
            opened.map_err(io::Error::other)?;
        }
    }
}
