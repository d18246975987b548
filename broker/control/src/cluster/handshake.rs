//! The handshake in which two nodes authenticate and identify each other.
//!
//! ```text
//! initiator                             responder
//! magic 8 | public key 32          ->
//!                                  <- magic 8 | public key 32
//! sealed: responder, LinkIdentity  ->
//!                                  <- sealed: LinkIdentity
//! ```
//!
//! If the nodes have certificates, this runs inside TLS, and the channel binding is mixed into the keys that seal the
//! identities. Each side thus proves to the certificate's holder that it has the cluster key. After the identities, traffic is
//! encrypted only once: by TLS, or with the cluster key.

use core::time::Duration;
use std::io;
use std::os::fd::OwnedFd;

use cluster_link::NodeId;
use cluster_link::link::{End, Exchange, Introduction, LinkIdentity, SealedStream};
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
use super::tls::{Tls, TlsFailure};

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A replication channel with this shard of the responder. The number precedes the initiator's sealed identity.
    Channel(ShardId),
    /// Identifying a node. The cluster names are exchanged, and may differ.
    Introduction,
    /// Messages from a shard to a node.
    Link,
    /// Reading the other node's users, bans and rules.
    AccessRecords,
    /// HTTP requests to the other node.
    Requests,
}

impl Purpose {
    /// The first bytes of the connection. The last of them is the protocol version; introductions work across versions.
    const fn magic(self) -> [u8; 8] {
        match self {
            Self::Link => *b"skein \x00\x03",
            Self::AccessRecords => *b"skein \x01\x03",
            Self::Introduction => *b"skein \x02\x01",
            Self::Requests => *b"skein \x03\x03",
            Self::Channel(_) => *b"skein \x04\x03",
        }
    }

    /// The cluster name used in key derivation.
    const fn cluster(self, own: &LocalNode) -> &str {
        match self {
            Self::Introduction => "",
            Self::Channel(_) | Self::Link | Self::AccessRecords | Self::Requests => &own.cluster,
        }
    }
}

/// The reply to a node without TLS when TLS is required.
const TLS_ONLY: [u8; 8] = *b"skein \xff\x01";

/// How long sent data may stay unacknowledged (`TCP_USER_TIMEOUT`).
///
/// Without it, a connection that is cut in one direction would block publishers for 15 minutes while gossip reports the node
/// as up. This plus the time allowed for reconnecting is less than publishers wait before they are refused.
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(3);

/// The idle time before and between TCP keepalive probes. They detect a half-open connection, whose sender would otherwise
/// wait forever for acknowledgements.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum size of a sealed identity. A larger one fails the handshake.
const IDENTITY_BYTES_MAX: usize = 1024;

/// A connection that has completed the handshake.
#[derive(Debug)]
pub(super) struct PeerConnection {
    pub(super) identity: LinkIdentity,
    pub(super) purpose: Purpose,
    socket: TcpStream,
    stream: NodeStream,
}

/// The result of the key exchange: both public keys and the shared secret.
struct KeyAgreement {
    purpose: Purpose,
    own: [u8; 32],
    other: [u8; 32],
    secret: Vec<u8>,
}

impl PeerConnection {
    /// The socket and its encryption state, for use on the control thread.
    pub(super) fn into_parts(self) -> (TcpStream, NodeStream) {
        (self.socket, self.stream)
    }

    /// Whether the connection uses mutual TLS.
    pub(super) const fn is_tls(&self) -> bool {
        self.stream.is_tls()
    }

    fn new(
        identity: LinkIdentity,
        purpose: Purpose,
        transport: PeerStream,
        stream: SealedStream,
    ) -> Self {
        let (socket, stream) = transport.into_parts(NodeStream::Key(Box::new(stream)));
        Self {
            identity,
            purpose,
            socket,
            stream,
        }
    }

    /// Converts the connection for use by a shard. `partner` is the remote node.
    pub(super) fn into_connection(self, partner: PeerIncarnation) -> io::Result<NodeConnection> {
        let socket = self.socket.into_std()?;
        socket.set_nonblocking(false)?;
        Ok(NodeConnection {
            partner,
            shard: ShardId(self.identity.shard),
            socket: OwnedFd::from(socket),
            stream: self.stream,
        })
    }
}

/// Runs the initiator's side of the handshake with the node `to`. If TLS fails and is not required, reconnects without it.
pub(super) async fn initiate(
    mut socket: TcpStream,
    own: &LocalNode,
    to: NodeId,
    identity: LinkIdentity,
    purpose: Purpose,
) -> io::Result<PeerConnection> {
    set_socket_options(&socket)?;
    if let Some(tls) = own.tls.current() {
        let address = socket.peer_addr()?;
        let attempt = match PeerStream::secure(socket, &tls, Side::Connected).await {
            Ok(transport) => initiate_on(transport, own, to, identity, purpose).await,
            Err(error) => Err(error),
        };
        if !own.tls.should_fall_back(&tls, address, &attempt) {
            return attempt;
        }
        socket = TcpStream::connect(address).await?;
        set_socket_options(&socket)?;
    }
    initiate_on(PeerStream::plain(socket), own, to, identity, purpose).await
}

async fn initiate_on(
    mut transport: PeerStream,
    own: &LocalNode,
    to: NodeId,
    identity: LinkIdentity,
    purpose: Purpose,
) -> io::Result<PeerConnection> {
    let agreement = exchange_keys(&mut transport, Some(purpose)).await?;
    let exchange = Exchange {
        cluster: &own.cluster,
        offers: [&agreement.own, &agreement.other],
        secret: &agreement.secret,
    };
    let mut stream = SealedStream::new(&own.keys.sending, &exchange, End::Connected);
    let write = |out: &mut Vec<u8>| {
        out.extend_from_slice(&to.0);
        if let Purpose::Channel(shard) = purpose {
            out.push(shard.0);
        }
        identity.write(out);
    };
    send(&mut transport, &mut stream, write).await?;
    let sealed = receive(&mut transport).await?;
    let plain = open(&mut stream, &sealed).ok_or_else(invalid_peer)?;
    let identity = LinkIdentity::read(&plain)
        .filter(|it| it.node == to)
        .ok_or_else(invalid_peer)?;
    own.level.check(&identity)?;
    Ok(PeerConnection::new(identity, purpose, transport, stream))
}

/// Asks the remote node for its identity; `None` if it has a different cluster key.
///
/// # Errors
///
/// Fails if the remote end is not a node.
pub(super) async fn identify(
    mut socket: TcpStream,
    settings: &Tls,
    (own, key): (&Introduction, &ClusterKey),
) -> io::Result<Option<Introduction>> {
    if let Some(tls) = settings.current() {
        let address = socket.peer_addr()?;
        let attempt = match PeerStream::secure(socket, &tls, Side::Connected).await {
            Ok(transport) => identify_on(transport, (own, key)).await,
            Err(error) => Err(error),
        };
        if !settings.should_fall_back(&tls, address, &attempt) {
            return attempt;
        }
        socket = TcpStream::connect(address).await?;
    }
    identify_on(PeerStream::plain(socket), (own, key)).await
}

async fn identify_on(
    mut transport: PeerStream,
    (own, key): (&Introduction, &ClusterKey),
) -> io::Result<Option<Introduction>> {
    let purpose = Purpose::Introduction;
    let agreement = exchange_keys(&mut transport, Some(purpose)).await?;
    let exchange = Exchange {
        cluster: "",
        offers: [&agreement.own, &agreement.other],
        secret: &agreement.secret,
    };
    let mut stream = SealedStream::new(key, &exchange, End::Connected);
    let sent = send(&mut transport, &mut stream, |out| own.write(out)).await;
    // A node that cannot decrypt the request closes the connection.
    let Ok(sealed) = sent.and(receive(&mut transport).await) else {
        return Ok(None);
    };
    let plain = open(&mut stream, &sealed).ok_or_else(invalid_peer)?;
    Introduction::read(&plain)
        .map(Some)
        .ok_or_else(invalid_peer)
}

/// Runs the responder's side of the handshake; `None` if the peer only asked for this node's identity.
///
/// If `identity` returns `None`, the handshake fails and the peer retries later.
pub(super) async fn respond(
    socket: TcpStream,
    own: &LocalNode,
    has_left: bool,
    identity: impl FnOnce(&LinkIdentity, Purpose) -> Option<LinkIdentity>,
) -> io::Result<Option<PeerConnection>> {
    set_socket_options(&socket)?;
    let tls = own.tls.current();
    let mut transport = PeerStream::accept(socket, tls.as_ref()).await?;
    if !transport.is_tls() && tls.is_some_and(|tls| tls.required) {
        transport.refuse(&TLS_ONLY).await;
        return Err(TlsFailure::OtherWithout.into());
    }
    let agreement = exchange_keys(&mut transport, None).await?;
    let exchange = Exchange {
        cluster: agreement.purpose.cluster(own),
        offers: [&agreement.other, &agreement.own],
        secret: &agreement.secret,
    };
    let sealed = receive(&mut transport).await?;
    // During a key rotation, the peer may use either key.
    let keys: [Option<&ClusterKey>; 2] = [Some(&own.keys.sending), own.keys.accepted.as_ref()];
    let opened = keys.into_iter().flatten().find_map(|key| {
        let mut stream = SealedStream::new(key, &exchange, End::Accepted);
        Some((open(&mut stream, &sealed)?, stream))
    });
    let (plain, mut stream) = opened.ok_or_else(invalid_peer)?;
    if agreement.purpose == Purpose::Introduction {
        let introduction = own.introduction(has_left);
        send(&mut transport, &mut stream, |out| introduction.write(out)).await?;
        return Ok(None);
    }
    // A connection to a former node at this address must not replace the peer's connection to this one.
    let plain = plain
        .strip_prefix(own.node.0.as_slice())
        .ok_or_else(|| io::Error::other("the peer expects another node at this address"))?;
    let (purpose, plain) = match (agreement.purpose, plain) {
        (Purpose::Channel(_), [shard, rest @ ..]) => (Purpose::Channel(ShardId(*shard)), rest),
        unchanged => unchanged,
    };
    let other = LinkIdentity::read(plain).ok_or_else(invalid_peer)?;
    // A refused node would take the reply for an admission, unless that shows it that the levels do not match.
    if own.level.levels().check(other.levels).is_ok() {
        own.level.check(&other)?;
    }
    let identity = identity(&other, purpose);
    let identity =
        identity.ok_or_else(|| io::Error::other("the node was forgotten or replaced"))?;
    send(&mut transport, &mut stream, |out| identity.write(out)).await?;
    own.level.check(&other)?;
    Ok(Some(PeerConnection::new(other, purpose, transport, stream)))
}

fn set_socket_options(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    let probes = TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL);
    socket.set_tcp_keepalive(&probes.with_interval(KEEPALIVE_INTERVAL))?;
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))
}

/// Performs an ephemeral X25519 key exchange. The initiator passes the `purpose`, and the responder `None`.
async fn exchange_keys(
    transport: &mut PeerStream,
    purpose: Option<Purpose>,
) -> io::Result<KeyAgreement> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new());
    let private =
        private.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    let public = private.compute_public_key();
    let public = public.map_err(|_| io::Error::other("there is no public key"))?;
    let own: [u8; 32] = public.as_ref().try_into().map_err(|_| invalid_peer())?;
    if let Some(purpose) = purpose {
        transport
            .send(&[&purpose.magic()[..], &own].concat())
            .await?;
    }
    let mut magic = [0; 8];
    transport.receive(&mut magic).await?;
    if purpose.is_some() && magic == TLS_ONLY {
        return Err(TlsFailure::OwnWithout.into());
    }
    let purposes = [
        Purpose::Channel(ShardId(0)),
        Purpose::Introduction,
        Purpose::Link,
        Purpose::AccessRecords,
        Purpose::Requests,
    ];
    let mut announced = purposes.into_iter();
    let announced = announced.find(|purpose| purpose.magic() == magic);
    let announced = announced.filter(|_| purpose.is_none_or(|purpose| purpose.magic() == magic));
    let announced = announced.ok_or_else(invalid_peer)?;
    if purpose.is_none() {
        transport.send(&[&magic[..], &own].concat()).await?;
    }
    let mut other = [0; 32];
    transport.receive(&mut other).await?;
    let theirs = UnparsedPublicKey::new(&X25519, other);
    let secret = agree_ephemeral(private, &theirs, <[u8]>::to_vec);
    let mut secret = secret.map_err(|_| invalid_peer())?;
    secret.extend(transport.binding());
    Ok(KeyAgreement {
        purpose: announced,
        own,
        other,
        secret,
    })
}

async fn send(
    transport: &mut PeerStream,
    stream: &mut SealedStream,
    write: impl FnOnce(&mut Vec<u8>),
) -> io::Result<()> {
    let (mut plain, mut sealed) = (Vec::new(), Vec::new());
    write(&mut plain);
    stream.seal(&plain, &mut sealed);
    transport.send(&sealed).await
}

/// Reads exactly one sealed record, because the following bytes belong to the shard.
async fn receive(transport: &mut PeerStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    transport.receive(&mut head).await?;
    let length = usize::try_from(u32::from_le_bytes(head)).map_err(|_| invalid_peer())?;
    if length > IDENTITY_BYTES_MAX {
        return Err(invalid_peer());
    }
    let mut record = head.to_vec();
    record.resize(head.len() + length, 0);
    transport.receive(&mut record[head.len()..]).await?;
    Ok(record)
}

fn open(stream: &mut SealedStream, sealed: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    stream.open(sealed, &mut plain).ok()?;
    Some(plain)
}

fn invalid_peer() -> io::Error {
    io::Error::other("the peer is not a node of this cluster, or has a different cluster key")
}
