//! A remote address of a datagram listener.
//!
//! The kernel delivers all datagrams from an address to one shard, its *origin*. The origin forwards them to the home
//! shard of the client ID, which owns the peer and replies through its own socket.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ConnectionKey, Handover, ListenerId, TransportInfo};
use shard_table::Key;
use shard_tls::{ChainSerials, DtlsSession};
use wire_message::{Instant, ShardId};

use super::{Candidate, Device, GatewayTransport};
use crate::limits::AMPLIFICATION_MAX;
use crate::transport::TransportSettings;

/// How often OpenSSL is polled for handshake retransmissions.
const HANDSHAKE_POLL: Duration = Duration::from_millis(250);

/// Identifies a peer within a shard.
pub(crate) type PeerKey = Key<Peer>;

/// Where a datagram came from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) listener: ListenerId,
    pub(crate) address: SocketAddr,
    /// The local address that it was sent to.
    pub(crate) local: Option<IpAddr>,
    pub(crate) origin: ShardId,
}

/// The network side of a peer.
pub(crate) struct Remote {
    pub(crate) sender: Sender,
    /// The listener's settings when the peer was created.
    pub(crate) settings: Arc<TransportSettings>,
    /// On a DTLS listener, the session unless it is closed.
    pub(crate) dtls: Option<Box<DtlsSession>>,
    /// The client identity that DTLS has authenticated.
    pub(crate) identity: Option<Box<TransportInfo>>,
    /// The client's certificate chain, for later CRLs.
    pub(crate) serials: ChainSerials,
    /// Bytes that the amplification limit still allows; `usize::MAX` once the address is validated.
    pub(crate) credit: usize,
}

/// A remote address with its translator and MQTT connection, both optional.
pub(crate) struct Peer {
    pub(crate) remote: Remote,
    pub(crate) device: Option<Device>,
    pub(crate) connection: Option<ConnectionKey>,
    /// A CONNECT that is being authenticated while `connection` stays in use.
    pub(crate) candidate: Option<Box<Candidate>>,
    pub(crate) handshake: Option<Box<Handshake>>,
    /// The engine has accepted the latest CONNECT.
    pub(crate) is_connected: bool,
    /// The engine has closed or refused the connection, and the translator has not been notified.
    pub(crate) is_closed: bool,
    /// Start of the idle timeout, which applies only while the peer is not connected.
    pub(crate) idle_since: Instant,
    /// The deadline of its timer, if one is set.
    pub(crate) armed: Option<Instant>,
}

/// A DTLS handshake from the address of a connected client. It replaces the session when it is complete.
pub(crate) struct Handshake {
    pub(crate) session: DtlsSession,
    pub(crate) ends_at: Instant,
}

/// An inter-shard message about a peer.
pub(crate) enum PeerMessage {
    /// Hands a connection and its unconsumed MQTT bytes over to the home shard. The peer is `None` if the translator
    /// has already ended the connection.
    Handover(Handover, Option<Box<Peer>>, Vec<u8>),
    /// A datagram from the origin.
    Datagram(Sender, Vec<u8>),
    /// To the origin: stop forwarding, because the peer has left the sending shard.
    Forget(Sender),
    /// To the origin: the peer is on the sending shard.
    Route(Sender),
    /// A datagram from a new address for the client with this ID.
    Rebind(Remote, String, Vec<u8>),
}

impl PeerMessage {
    pub(crate) const fn may_be_dropped(&self) -> bool {
        match self {
            Self::Datagram(..) => true,
            Self::Rebind(remote, ..) => remote.dtls.is_none(),
            Self::Handover(..) | Self::Forget(_) | Self::Route(_) => false,
        }
    }
}

impl Sender {
    pub(crate) const fn key(&self) -> (u16, SocketAddr) {
        (self.listener.0, self.address)
    }
}

impl Remote {
    pub(crate) fn gateway(&self) -> &GatewayTransport {
        let gateway = self.settings.gateway.as_ref();
        gateway.expect("only gateway listeners have peers")
    }

    /// Raises the amplification credit for a received datagram.
    pub(crate) const fn add_credit(&mut self, bytes: usize) {
        self.credit = self.credit.saturating_add(bytes * AMPLIFICATION_MAX);
    }

    /// The name by which DTLS identifies the client; see [`shard_gateway::Context::identity`].
    pub(crate) fn name(&self) -> Option<&str> {
        let identity = self.identity.as_deref()?;
        let common_name = identity.certificate.as_ref().map(|it| &*it.common_name);
        identity.client_id.as_deref().or(common_name)
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.dtls.as_ref().is_some_and(|it| !it.is_established())
    }
}

impl Peer {
    pub(crate) fn new(remote: Remote, now: Instant) -> Box<Self> {
        Box::new(Self {
            remote,
            device: None,
            connection: None,
            candidate: None,
            handshake: None,
            is_connected: false,
            is_closed: false,
            idle_since: now,
            armed: None,
        })
    }

    /// The idle deadline, unless the peer is connected.
    pub(crate) fn expiry(&self) -> Option<Instant> {
        (!self.is_connected).then(|| self.idle_since + self.remote.gateway().idle_timeout)
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.handshake.is_some() || self.remote.is_handshaking()
    }

    /// The candidate, if `connection` is its connection.
    pub(crate) fn candidate_at(&mut self, connection: ConnectionKey) -> Option<&mut Candidate> {
        let candidate = self.candidate.as_deref_mut();
        candidate.filter(|it| it.connection == Some(connection))
    }

    pub(crate) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let (device, candidate) = (self.device.as_ref(), self.candidate.as_ref());
        let is_closed = self.is_closed || candidate.is_some_and(|it| it.connection.is_none());
        let deadlines = [
            is_closed.then_some(now),
            self.expiry(),
            self.is_handshaking().then(|| now + HANDSHAKE_POLL),
            device.and_then(|device| device.translator.next_timeout()),
        ];
        deadlines.into_iter().flatten().min()
    }
}
