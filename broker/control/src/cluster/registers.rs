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

use super::dial::{HANDSHAKE_TIME, Whereabouts};
use super::handshake::{self, Purpose, Shaken};
use super::nodes::{Nodes, Removal};
use crate::control::Shared;
use crate::managed::{FeedId, News, Register};

/// Bytes that are read from the kernel at once.
const READ_BYTES: usize = 64 << 10;

/// Another node comes into it.
#[derive(Debug)]
pub(super) enum Meeting {
    /// It was heard of, and is there or nowhere.
    Known(NodeId, Whereabouts),
    /// It reads what this node has.
    Reader(Box<Shaken>),
}

/// Reads from every node, and shows every node what it asks for, until the runtime ends.
pub(super) async fn share(
    mut meetings: mpsc::UnboundedReceiver<Meeting>,
    nodes: Arc<Nodes>,
    shared: Arc<Shared>,
) {
    while let Some(meeting) = meetings.recv().await {
        let (nodes, shared) = (Arc::clone(&nodes), Arc::clone(&shared));
        match meeting {
            Meeting::Known(node, whereabouts) => {
                tokio::spawn(read(node, whereabouts, nodes, shared));
            }
            Meeting::Reader(shaken) => {
                tokio::spawn(async move {
                    let Err(error) = show(&nodes, &shared, Talk::new(*shaken)).await;
                    debug!(code = "registers_not_shown", %error, "Replication of users, bans and ACL rules to a node has stopped");
                });
            }
        }
    }
}

async fn read(node: NodeId, mut whereabouts: Whereabouts, nodes: Arc<Nodes>, shared: Arc<Shared>) {
    while let Some(address) = whereabouts.next().await {
        let connected = timeout(HANDSHAKE_TIME, connect(node, address, &nodes)).await;
        let error = match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(talk) => {
                let secure = whereabouts.can_be_secure(talk.stream.is_tls());
                let Err(error) = listen(&nodes, &shared, talk, secure).await;
                error
            }
            Err(error) => error,
        };
        nodes.own.tls.note(address, &error);
        debug!(code = "registers_not_read", %node, %error, "Could not replicate users, bans and ACL rules from a node");
        whereabouts.rest().await;
    }
}

async fn connect(node: NodeId, address: SocketAddr, nodes: &Nodes) -> io::Result<Talk> {
    let socket = TcpStream::connect(address).await?;
    let greeting = nodes.greeting(ShardId(0));
    let shaken = handshake::greet(socket, &nodes.own, greeting, Purpose::Registers).await?;
    if shaken.greeting.node == node {
        Ok(Talk::new(shaken))
    } else {
        Err(io::Error::other("a different node is at this address"))
    }
}

/// Takes over what another node knows, as it comes, until the connection is to be made anew with TLS.
async fn listen(
    nodes: &Nodes,
    shared: &Arc<Shared>,
    mut talk: Talk,
    secure: impl Future<Output = ()>,
) -> io::Result<Infallible> {
    let RegisterWord::Feeds(Feeds { feeds }) = talk.hear().await? else {
        return Err(disorder());
    };
    let registers = shared.managed.registers()?;
    let own = registers.map(Register::feed);
    let managed = shared.managed.clone();
    let (places, feeds) = blocking(move || {
        let registers = managed.registers()?.into_iter();
        let places = registers.zip(&feeds);
        let places = places.map(|(register, feed)| register.place_in(feed));
        Ok((places.collect::<io::Result<_>>()?, feeds))
    })
    .await?;
    let places = Places {
        places,
        own: own.to_vec(),
    };
    talk.say(&RegisterWord::Places(places)).await?;
    let (mut end, mut secure) = (pin!(end(nodes, registers, own)), pin!(secure));
    loop {
        let word = tokio::select! {
            word = talk.hear() => word?,
            error = &mut end => return Err(error),
            () = &mut secure => return Err(io::Error::other("reconnecting with TLS")),
        };
        match word {
            RegisterWord::Changes(word) => {
                let kind = usize::from(word.kind);
                let (feed, own) = feeds.get(kind).zip(own.get(kind)).ok_or_else(disorder)?;
                let news = News {
                    feed: *feed,
                    place: word.place,
                    own: *own,
                    changes: word.changes,
                };
                shared.merge(kind, news).await?;
            }
            RegisterWord::Removed(removed) => nodes.give_up(removed),
            RegisterWord::Clearance(Clearance { time }) => shared.heed_clearance(time).await,
            RegisterWord::Feeds(_) | RegisterWord::Places(_) => return Err(disorder()),
        }
    }
}

/// Shows another node what this one knows, and what is new of it whenever there is something.
async fn show(nodes: &Nodes, shared: &Arc<Shared>, mut talk: Talk) -> io::Result<Infallible> {
    let registers = shared.managed.registers()?;
    let feeds = registers.map(Register::feed);
    let [mut users, mut bans, mut rules] = registers.map(Register::places);
    let (mut removals, mut removed) = (nodes.removals(), Vec::new());
    let mut end = pin!(end(nodes, registers, feeds));
    talk.say(&RegisterWord::Feeds(Feeds {
        feeds: feeds.to_vec(),
    }))
    .await?;
    let RegisterWord::Places(Places { mut places, own }) = talk.hear().await? else {
        return Err(disorder());
    };
    compare(shared, feeds, places.clone()).await?;
    let own: Arc<[FeedId]> = own.into();
    let (mut clearances, mut heeded) = (shared.clearances(), 0);
    loop {
        let time = *clearances.borrow_and_update();
        if time > heeded {
            heeded = time;
            talk.say(&RegisterWord::Clearance(Clearance { time }))
                .await?;
        }
        for news in [&mut users, &mut bans, &mut rules] {
            news.mark_unchanged();
        }
        let gone = removals.borrow_and_update().clone();
        let gone: Vec<Removed> = gone.into_iter().filter_map(Removal::word).collect();
        for word in gone.iter().filter(|word| !removed.contains(*word)) {
            talk.say(&RegisterWord::Removed(*word)).await?;
        }
        removed = gone;
        let mut is_over = true;
        for (kind, place) in (0..).zip(&mut places).take(registers.len()) {
            let (managed, own, after) = (shared.managed.clone(), Arc::clone(&own), *place);
            let since = move || managed.registers()?[usize::from(kind)].since(after, &own);
            let (told, changes) = blocking(since).await?;
            is_over &= told == after;
            *place = told;
            if !changes.is_empty() {
                let changes = Changes {
                    kind,
                    place: told,
                    changes,
                };
                talk.say(&RegisterWord::Changes(changes)).await?;
            }
        }
        if !is_over {
            continue;
        }
        // The senders are as old as the process.
        tokio::select! {
            _ = users.changed() => {}
            _ = bans.changed() => {}
            _ = rules.changed() => {}
            _ = removals.changed() => {}
            error = &mut end => return Err(error),
            _ = clearances.changed() => {}
            // Nothing is to be heard but the end.
            heard = talk.hear() => return Err(heard.err().unwrap_or_else(disorder)),
        }
    }
}

/// Does what may wait for the disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Has feeds of which another node has read more than there is begin anew: see [`Register::compare`].
async fn compare(shared: &Shared, feeds: [FeedId; 3], read: Vec<u64>) -> io::Result<()> {
    let managed = shared.managed.clone();
    let compare = move || {
        let registers = managed.registers()?.into_iter().zip(feeds);
        let mut registers = registers.zip(read);
        registers.try_for_each(|((register, feed), place)| register.compare(&feed, place))
    };
    blocking(compare).await
}

/// Waits until there is no more to be told on a connection, and says why.
async fn end(nodes: &Nodes, [users, bans, rules]: [&Register; 3], feeds: [FeedId; 3]) -> io::Error {
    let reason = tokio::select! {
        () = nodes.until_parted() => "this node has left the cluster",
        () = users.until_anew(feeds[0]) => "users need a full resynchronization",
        () = bans.until_anew(feeds[1]) => "bans need a full resynchronization",
        () = rules.until_anew(feeds[2]) => "rules need a full resynchronization",
    };
    io::Error::other(reason)
}

fn disorder() -> io::Error {
    io::Error::other("the other node sent a message out of order")
}

/// A connection on which nodes tell each other words.
struct Talk {
    socket: TcpStream,
    stream: NodeStream,
    /// What has come of the next words.
    heard: Vec<u8>,
}

impl Talk {
    fn new(shaken: Shaken) -> Self {
        let (socket, stream) = shaken.into_parts();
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
