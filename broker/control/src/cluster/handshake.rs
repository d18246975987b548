//! How the two ends of a connection find out that both are nodes of the cluster, and which.
//!
//! ```text
//! who connects                          who accepts
//!   magic 8 | public key 32          ->
//!                                    <- magic 8 | public key 32
//!   sealed: Greeting                 ->
//!                                    <- sealed: Greeting
//! ```
//!
//! Where nodes have certificates all of this is inside of TLS, and what only the two ends of that connection know goes into the
//! seal of the greetings. So they prove that both have the cluster's key to whoever showed the certificate. Behind the greetings a
//! connection is sealed once: by TLS, or with the key.

use core::time::Duration;
use std::io;
use std::os::fd::OwnedFd;

use cluster_link::link::{End, Exchange, Greeting, Introduction, SealedStream};
use cluster_link::membership::ClusterKey;
use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::rand::SystemRandom;
use shard_engine::PeerIncarnation;
use shard_runtime::{NodeConnection, NodeStream};
use shard_tls::Side;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use wire_message::ShardId;

use super::local_node::LocalNode;
use super::stream::PeerStream;
use super::tls::TlsFailure;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To find out who is there. Names of clusters are told, and need not be the same.
    Introduction,
    /// Messages from a shard to a node.
    Link,
    /// To read what the other node knows of clients.
    Replication,
    /// HTTP requests to the other node.
    Requests,
}

impl Purpose {
    /// What such a connection begins with: the last byte is the version of what follows.
    const fn magic(self) -> [u8; 8] {
        match self {
            Self::Link => *b"skein \x00\x01",
            Self::Replication => *b"skein \x01\x01",
            Self::Introduction => *b"skein \x02\x01",
            Self::Requests => *b"skein \x03\x01",
        }
    }

    /// The name that the connection is sealed with.
    const fn cluster(self, own: &LocalNode) -> &str {
        match self {
            Self::Introduction => "",
            Self::Link | Self::Replication | Self::Requests => &own.cluster,
        }
    }
}

/// What a node without TLS is told where nothing else is spoken.
const TLS_ONLY: [u8; 8] = *b"skein \xff\x01";

/// How long what was sent may stay without an answer from the other machine. A connection of which one direction is cut
/// would otherwise hold publishers back for a quarter of an hour, while other nodes say that the node is up. With the time
/// that a node may be without a connection it is shorter than publishers wait before they are refused.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// After how much silence the other machine is asked whether it still has the connection. One end may have given it up
/// without the other one hearing of it, which would wait for ever for word of what it has sent.
const SILENCE_USUAL: Duration = Duration::from_secs(1);

/// Bytes of a sealed greeting. Full: whoever sends more is no node.
const GREETING_BYTES_MAX: usize = 1024;

/// A connection whose ends know each other.
#[derive(Debug)]
pub(super) struct PeerConnection {
    pub(super) greeting: Greeting,
    pub(super) purpose: Purpose,
    socket: TcpStream,
    stream: NodeStream,
}

/// What an end offers and has been offered.
struct Offers {
    purpose: Purpose,
    own: [u8; 32],
    other: [u8; 32],
    secret: Vec<u8>,
}

impl PeerConnection {
    /// The connection for this side.
    pub(super) fn into_parts(self) -> (TcpStream, NodeStream) {
        (self.socket, self.stream)
    }

    /// Whether both nodes have shown certificates.
    pub(super) const fn is_tls(&self) -> bool {
        self.stream.is_tls()
    }

    fn new(greeting: Greeting, purpose: Purpose, line: PeerStream, stream: SealedStream) -> Self {
        let (socket, stream) = line.into_parts(NodeStream::Key(Box::new(stream)));
        Self {
            greeting,
            purpose,
            socket,
            stream,
        }
    }

    /// The connection for a shard. The other end is `partner`.
    pub(super) fn into_connection(self, partner: PeerIncarnation) -> io::Result<NodeConnection> {
        let socket = self.socket.into_std()?;
        socket.set_nonblocking(false)?;
        Ok(NodeConnection {
            partner,
            shard: ShardId(self.greeting.shard),
            socket: OwnedFd::from(socket),
            stream: self.stream,
        })
    }
}

/// Greets the node at the other end of a connection that was made. Without TLS if need be and nothing forbids it.
pub(super) async fn greet(
    mut socket: TcpStream,
    own: &LocalNode,
    greeting: Greeting,
    purpose: Purpose,
) -> io::Result<PeerConnection> {
    prepare(&socket)?;
    if let Some(tls) = own.tls.current() {
        let address = socket.peer_addr()?;
        let greeted = match PeerStream::secure(socket, &tls, Side::Connected).await {
            Ok(line) => greet_on(line, own, greeting, purpose).await,
            Err(error) => Err(error),
        };
        if !own.tls.is_in_vain(&tls, address, &greeted) {
            return greeted;
        }
        socket = TcpStream::connect(address).await?;
        prepare(&socket)?;
    }
    greet_on(PeerStream::bare(socket), own, greeting, purpose).await
}

async fn greet_on(
    mut line: PeerStream,
    own: &LocalNode,
    greeting: Greeting,
    purpose: Purpose,
) -> io::Result<PeerConnection> {
    let offers = offer(&mut line, Some(purpose)).await?;
    let exchange = Exchange {
        cluster: &own.cluster,
        offers: [&offers.own, &offers.other],
        secret: &offers.secret,
    };
    let mut stream = SealedStream::new(&own.keys.sending, &exchange, End::Connected);
    send(&mut line, &mut stream, |out| greeting.write(out)).await?;
    let sealed = receive(&mut line).await?;
    let plain = open(&mut stream, &sealed).ok_or_else(stranger)?;
    let greeting = Greeting::read(&plain).ok_or_else(stranger)?;
    Ok(PeerConnection::new(greeting, purpose, line, stream))
}

/// Asks the node at the other end of a connection that was made who it is; `None` if it has another key.
///
/// # Errors
///
/// If no node is there.
pub(super) async fn ask(
    mut socket: TcpStream,
    own: &LocalNode,
) -> io::Result<Option<Introduction>> {
    if let Some(tls) = own.tls.current() {
        let address = socket.peer_addr()?;
        let asked = match PeerStream::secure(socket, &tls, Side::Connected).await {
            Ok(line) => ask_on(line, own).await,
            Err(error) => Err(error),
        };
        if !own.tls.is_in_vain(&tls, address, &asked) {
            return asked;
        }
        socket = TcpStream::connect(address).await?;
    }
    ask_on(PeerStream::bare(socket), own).await
}

async fn ask_on(mut line: PeerStream, own: &LocalNode) -> io::Result<Option<Introduction>> {
    let purpose = Purpose::Introduction;
    let offers = offer(&mut line, Some(purpose)).await?;
    let exchange = Exchange {
        cluster: purpose.cluster(own),
        offers: [&offers.own, &offers.other],
        secret: &offers.secret,
    };
    let mut stream = SealedStream::new(&own.keys.sending, &exchange, End::Connected);
    let introduction = own.introduction(false);
    let sent = send(&mut line, &mut stream, |out| introduction.write(out)).await;
    // Whoever can't read that closes the connection.
    let Ok(sealed) = sent.and(receive(&mut line).await) else {
        return Ok(None);
    };
    let plain = open(&mut stream, &sealed).ok_or_else(stranger)?;
    Introduction::read(&plain).map(Some).ok_or_else(stranger)
}

/// Answers the node at the other end of a connection that was accepted; `None` if it only wanted to know who is there. One that
/// gets no greeting takes that for a failure, and tries again later.
pub(super) async fn answer(
    socket: TcpStream,
    own: &LocalNode,
    has_left: bool,
    greeting: impl FnOnce(&Greeting) -> Option<Greeting>,
) -> io::Result<Option<PeerConnection>> {
    prepare(&socket)?;
    let tls = own.tls.current();
    let mut line = PeerStream::accept(socket, tls.as_ref()).await?;
    if !line.is_tls() && tls.is_some_and(|tls| tls.required) {
        line.refuse(&TLS_ONLY).await;
        return Err(TlsFailure::OtherWithout.into());
    }
    let offers = offer(&mut line, None).await?;
    let exchange = Exchange {
        cluster: offers.purpose.cluster(own),
        offers: [&offers.other, &offers.own],
        secret: &offers.secret,
    };
    let sealed = receive(&mut line).await?;
    // While the cluster's key changes, either may be the other one's.
    let keys: [Option<&ClusterKey>; 2] = [Some(&own.keys.sending), own.keys.accepted.as_ref()];
    let opened = keys.into_iter().flatten().find_map(|key| {
        let mut stream = SealedStream::new(key, &exchange, End::Accepted);
        Some((open(&mut stream, &sealed)?, stream))
    });
    let (plain, mut stream) = opened.ok_or_else(stranger)?;
    if offers.purpose == Purpose::Introduction {
        let introduction = own.introduction(has_left);
        send(&mut line, &mut stream, |out| introduction.write(out)).await?;
        return Ok(None);
    }
    let other = Greeting::read(&plain).ok_or_else(stranger)?;
    let greeting = greeting(&other);
    let greeting =
        greeting.ok_or_else(|| io::Error::other("the node was forgotten or replaced"))?;
    send(&mut line, &mut stream, |out| greeting.write(out)).await?;
    Ok(Some(PeerConnection::new(
        other,
        offers.purpose,
        line,
        stream,
    )))
}

fn prepare(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    let probes = TcpKeepalive::new().with_time(SILENCE_USUAL);
    socket.set_tcp_keepalive(&probes.with_interval(SILENCE_USUAL))?;
    socket.set_tcp_user_timeout(Some(SILENCE_MAX))
}

/// Draws a pair of keys, exchanges the public halves, and finds what follows from both pairs. Who connects says what for.
async fn offer(line: &mut PeerStream, purpose: Option<Purpose>) -> io::Result<Offers> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new());
    let private =
        private.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    let public = private.compute_public_key();
    let public = public.map_err(|_| io::Error::other("there is no public key"))?;
    let own: [u8; 32] = public.as_ref().try_into().map_err(|_| stranger())?;
    if let Some(purpose) = purpose {
        line.send(&[&purpose.magic()[..], &own].concat()).await?;
    }
    let mut magic = [0; 8];
    line.receive(&mut magic).await?;
    if purpose.is_some() && magic == TLS_ONLY {
        return Err(TlsFailure::OwnWithout.into());
    }
    let purposes = [
        Purpose::Introduction,
        Purpose::Link,
        Purpose::Replication,
        Purpose::Requests,
    ];
    let mut said = purposes.into_iter();
    let said = said.find(|purpose| purpose.magic() == magic);
    let said = said.filter(|said| purpose.is_none_or(|purpose| purpose == *said));
    let said = said.ok_or_else(stranger)?;
    if purpose.is_none() {
        line.send(&[&magic[..], &own].concat()).await?;
    }
    let mut other = [0; 32];
    line.receive(&mut other).await?;
    let theirs = UnparsedPublicKey::new(&X25519, other);
    let secret = agree_ephemeral(private, &theirs, <[u8]>::to_vec);
    let mut secret = secret.map_err(|_| stranger())?;
    secret.extend(line.binding());
    Ok(Offers {
        purpose: said,
        own,
        other,
        secret,
    })
}

async fn send(
    line: &mut PeerStream,
    stream: &mut SealedStream,
    write: impl FnOnce(&mut Vec<u8>),
) -> io::Result<()> {
    let (mut plain, mut sealed) = (Vec::new(), Vec::new());
    write(&mut plain);
    stream.seal(&plain, &mut sealed);
    line.send(&sealed).await
}

/// Reads one sealed record, and no byte more: what follows is the shard's.
async fn receive(line: &mut PeerStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    line.receive(&mut head).await?;
    let length = usize::try_from(u32::from_le_bytes(head)).map_err(|_| stranger())?;
    if length > GREETING_BYTES_MAX {
        return Err(stranger());
    }
    let mut record = head.to_vec();
    record.resize(head.len() + length, 0);
    line.receive(&mut record[head.len()..]).await?;
    Ok(record)
}

fn open(stream: &mut SealedStream, sealed: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    stream.open(sealed, &mut plain).ok()?;
    Some(plain)
}

fn stranger() -> io::Error {
    io::Error::other("the peer is not a node of this cluster, or has a different cluster key")
}
