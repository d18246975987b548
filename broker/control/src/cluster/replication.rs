//! Users, bans and rules that all nodes have alike: this node reads those of the others, and shows them its own. So it gets around, too,
//! which nodes operators have removed, and that rights are to be asked for again.

use core::convert::Infallible;
use core::net::SocketAddr;
use core::pin::pin;
use std::io;
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::link::{Changes, Clearance, Feeds, Places, RegisterWord, Removed};
use shard_runtime::NodeStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::debug;
use wire_message::ShardId;

use super::dial::{HANDSHAKE_TIME, NodeAddress};
use super::handshake::{self, PeerConnection, Purpose};
use super::nodes::{Nodes, Removal};
use crate::access::{ChangeLogId, LwwMap, RemoteChanges};
use crate::shards::LiveAccess;

/// Bytes that are read from the kernel at once.
const READ_BYTES: usize = 64 << 10;

/// Another node comes into it.
#[derive(Debug)]
pub(super) enum ReplicationPeer {
    /// It was heard of, and is there or nowhere.
    Known(NodeId, NodeAddress),
    /// It reads what this node has.
    Reader(Box<PeerConnection>),
}

/// Reads from every node, and shows every node what it asks for, until the runtime ends.
pub(super) async fn share(
    mut replications: mpsc::UnboundedReceiver<ReplicationPeer>,
    nodes: Arc<Nodes>,
    access: Arc<LiveAccess>,
) {
    while let Some(replication) = replications.recv().await {
        let (nodes, access) = (Arc::clone(&nodes), Arc::clone(&access));
        match replication {
            ReplicationPeer::Known(node, node_address) => {
                tokio::spawn(read(node, node_address, nodes, access));
            }
            ReplicationPeer::Reader(peer) => {
                tokio::spawn(async move {
                    let Err(error) = show(&nodes, &access, ReplicationStream::new(*peer)).await;
                    debug!(code = "registers_not_shown", %error, "Replication of users, bans and ACL rules to a node has stopped");
                });
            }
        }
    }
}

async fn read(
    node: NodeId,
    mut node_address: NodeAddress,
    nodes: Arc<Nodes>,
    access: Arc<LiveAccess>,
) {
    while let Some(address) = node_address.next().await {
        let connected = timeout(HANDSHAKE_TIME, connect(node, address, &nodes)).await;
        let error = match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => {
                let secure = node_address.can_be_secure(stream.stream.is_tls());
                let Err(error) = listen(&nodes, &access, (node, stream), secure).await;
                error
            }
            Err(error) => error,
        };
        nodes.own.tls.note(address, &error);
        debug!(code = "registers_not_read", %node, %error, "Could not replicate users, bans and ACL rules from a node");
        node_address.rest().await;
    }
}

async fn connect(
    node: NodeId,
    address: SocketAddr,
    nodes: &Nodes,
) -> io::Result<ReplicationStream> {
    let socket = TcpStream::connect(address).await?;
    let greeting = nodes.greeting(ShardId(0));
    let peer = handshake::greet(socket, &nodes.own, greeting, Purpose::Replication).await?;
    if peer.greeting.node == node {
        Ok(ReplicationStream::new(peer))
    } else {
        Err(io::Error::other("a different node is at this address"))
    }
}

/// Takes over what another node knows, as it comes, until the connection is to be made anew with TLS.
async fn listen(
    nodes: &Nodes,
    access: &Arc<LiveAccess>,
    (node, mut stream): (NodeId, ReplicationStream),
    secure: impl Future<Output = ()>,
) -> io::Result<Infallible> {
    let RegisterWord::Feeds(Feeds { feeds: logs }) = stream.hear().await? else {
        return Err(disorder());
    };
    let maps = access.dynamic.maps()?;
    let own = maps.map(LwwMap::log);
    let dynamic = access.dynamic.clone();
    let (places, logs) = blocking(move || {
        let maps = dynamic.maps()?.into_iter();
        let places = maps.zip(&logs);
        let places = places.map(|(map, log)| map.place_in(log));
        Ok((places.collect::<io::Result<_>>()?, logs))
    })
    .await?;
    let places = Places {
        places,
        own: own.to_vec(),
    };
    stream.say(&RegisterWord::Places(places)).await?;
    let (mut end, mut secure) = (pin!(end(nodes, maps, own)), pin!(secure));
    loop {
        let word = tokio::select! {
            word = stream.hear() => word?,
            error = &mut end => return Err(error),
            () = &mut secure => return Err(io::Error::other("reconnecting with TLS")),
        };
        match word {
            RegisterWord::Changes(word) => {
                let kind = usize::from(word.kind);
                let (log, own) = logs.get(kind).zip(own.get(kind)).ok_or_else(disorder)?;
                let remote = RemoteChanges {
                    log: *log,
                    place: word.place,
                    own: *own,
                    changes: word.changes,
                };
                access.merge(kind, remote).await?;
            }
            RegisterWord::Removed(removed) => nodes.give_up(removed),
            RegisterWord::Clearance(Clearance { time }) => access.heed_clearance(time).await,
            RegisterWord::CaughtUp => access.dynamic.gate.add_source(node),
            RegisterWord::Feeds(_) | RegisterWord::Places(_) => return Err(disorder()),
        }
    }
}

/// Shows another node what this one knows, and what is new of it whenever there is something.
async fn show(
    nodes: &Nodes,
    access: &Arc<LiveAccess>,
    mut stream: ReplicationStream,
) -> io::Result<Infallible> {
    let maps = access.dynamic.maps()?;
    let logs = maps.map(LwwMap::log);
    let [mut users, mut bans, mut rules] = maps.map(LwwMap::places);
    let (mut removals, mut removed) = (nodes.removals(), Vec::new());
    let mut end = pin!(end(nodes, maps, logs));
    stream
        .say(&RegisterWord::Feeds(Feeds {
            feeds: logs.to_vec(),
        }))
        .await?;
    let RegisterWord::Places(Places { mut places, own }) = stream.hear().await? else {
        return Err(disorder());
    };
    compare(access, logs, places.clone()).await?;
    let own: Arc<[ChangeLogId]> = own.into();
    let (mut clearances, mut heeded) = (access.clearances(), 0);
    let (gate, mut is_caught_up) = (&access.dynamic.gate, false);
    loop {
        // Before the changes are read, so that they include all that this node has waited for.
        let is_complete = !gate.is_closed();
        let time = *clearances.borrow_and_update();
        if time > heeded {
            heeded = time;
            stream
                .say(&RegisterWord::Clearance(Clearance { time }))
                .await?;
        }
        for remote in [&mut users, &mut bans, &mut rules] {
            remote.mark_unchanged();
        }
        let gone = removals.borrow_and_update().clone();
        let gone: Vec<Removed> = gone.into_iter().filter_map(Removal::word).collect();
        for word in gone.iter().filter(|word| !removed.contains(*word)) {
            stream.say(&RegisterWord::Removed(*word)).await?;
        }
        removed = gone;
        if send_changes(access, &own, &mut places, &mut stream).await? {
            continue;
        }
        if is_complete && !is_caught_up {
            stream.say(&RegisterWord::CaughtUp).await?;
            is_caught_up = true;
        }
        // The senders are as old as the process.
        tokio::select! {
            _ = users.changed() => {}
            _ = bans.changed() => {}
            _ = rules.changed() => {}
            _ = removals.changed() => {}
            error = &mut end => return Err(error),
            _ = clearances.changed() => {}
            () = gate.until_open(), if !is_caught_up => {}
            // Nothing is to be heard but the end.
            heard = stream.hear() => return Err(heard.err().unwrap_or_else(disorder)),
        }
    }
}

/// Sends the next changes behind `places`, except those from the reader's logs `own`. True if there may be more.
async fn send_changes(
    access: &LiveAccess,
    own: &Arc<[ChangeLogId]>,
    places: &mut [u64],
    stream: &mut ReplicationStream,
) -> io::Result<bool> {
    let (kinds, mut has_advanced) = (access.dynamic.maps()?.len(), false);
    for (kind, place) in (0..).zip(places).take(kinds) {
        let (dynamic, own, after) = (access.dynamic.clone(), Arc::clone(own), *place);
        let since = move || dynamic.maps()?[usize::from(kind)].since(after, &own);
        let (told, changes) = blocking(since).await?;
        has_advanced |= told != after;
        *place = told;
        if !changes.is_empty() {
            let changes = Changes {
                kind,
                place: told,
                changes,
            };
            stream.say(&RegisterWord::Changes(changes)).await?;
        }
    }
    Ok(has_advanced)
}

/// Does what may wait for the disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Has change logs of which another node has read more than there is begin anew: see [`LwwMap::compare`].
async fn compare(access: &LiveAccess, logs: [ChangeLogId; 3], read: Vec<u64>) -> io::Result<()> {
    let dynamic = access.dynamic.clone();
    let compare = move || {
        let maps = dynamic.maps()?.into_iter().zip(logs);
        let mut maps = maps.zip(read);
        maps.try_for_each(|((map, log), place)| map.compare(&log, place))
    };
    blocking(compare).await
}

/// Waits until there is no more to be told on a connection, and says why.
async fn end(
    nodes: &Nodes,
    [users, bans, rules]: [&LwwMap; 3],
    logs: [ChangeLogId; 3],
) -> io::Error {
    let reason = tokio::select! {
        () = nodes.until_parted() => "this node has left the cluster",
        () = users.until_anew(logs[0]) => "users need a full resynchronization",
        () = bans.until_anew(logs[1]) => "bans need a full resynchronization",
        () = rules.until_anew(logs[2]) => "rules need a full resynchronization",
    };
    io::Error::other(reason)
}

fn disorder() -> io::Error {
    io::Error::other("the other node sent a message out of order")
}

/// A connection on which nodes tell each other words.
struct ReplicationStream {
    socket: TcpStream,
    stream: NodeStream,
    /// What has come of the next words.
    heard: Vec<u8>,
}

impl ReplicationStream {
    fn new(peer: PeerConnection) -> Self {
        let (socket, stream) = peer.into_parts();
        Self {
            socket,
            stream,
            heard: Vec::new(),
        }
    }

    async fn say(&mut self, word: &RegisterWord) -> io::Result<()> {
        let (mut plain, mut sealed) = (Vec::new(), Vec::new());
        word.write(&mut plain);
        self.stream
            .seal_with(&mut sealed, |out| out.append(&mut plain));
        self.socket.write_all(&sealed).await
    }

    /// The next word that is understood. May be given up at any time.
    async fn hear(&mut self) -> io::Result<RegisterWord> {
        loop {
            let word = RegisterWord::read(&self.heard).map_err(io::Error::other)?;
            if let Some((word, length)) = word {
                self.heard.drain(..length);
                match word {
                    Some(word) => return Ok(word),
                    None => continue,
                }
            }
            let mut sealed = Vec::with_capacity(READ_BYTES);
            if self.socket.read_buf(&mut sealed).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let opened = self.stream.open(&sealed, &mut self.heard);
            opened.map_err(io::Error::other)?;
        }
    }
}
