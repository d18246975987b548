//! One address of a datagram listener.
//!
//! The kernel gives all datagrams of an address to one shard, its *origin*. The peer lives on the home
//! shard of its client ID, to which the origin forwards them. Answers leave by the home shard's socket.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ConnectionKey, Handover, ListenerId, TransportInfo};
use shard_table::Key;
use shard_tls::DtlsSession;
use wire_message::{Instant, ShardId};

use super::{Candidate, Device, GatewayTransport};
use crate::limits::AMPLIFICATION_MAX;
use crate::transport::TransportSettings;

/// How often OpenSSL is asked whether a handshake flight must be sent again.
const HANDSHAKE_POLL: Duration = Duration::from_millis(250);

/// Names a peer on one shard.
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
    /// Those of the listener when the peer came.
    pub(crate) settings: Arc<TransportSettings>,
    /// On a DTLS listener, the session unless it is closed.
    pub(crate) dtls: Option<Box<DtlsSession>>,
    /// Who DTLS has proved the client to be.
    pub(crate) identity: Option<Box<TransportInfo>>,
    /// Bytes that may be sent; `usize::MAX` once the address is proven.
    pub(crate) credit: usize,
}

/// An address with its translator and MQTT connection, as far as it has them.
pub(crate) struct Peer {
    pub(crate) remote: Remote,
    pub(crate) device: Option<Device>,
    pub(crate) connection: Option<ConnectionKey>,
    pub(crate) candidate: Option<Box<Candidate>>,
    pub(crate) handshake: Option<Box<Handshake>>,
    /// The engine has accepted the latest CONNECT.
    pub(crate) is_connected: bool,
    /// The engine has closed or refused the connection, and the translator has not been told.
    pub(crate) is_closed: bool,
    /// From when on it is idle while it is not connected.
    pub(crate) heard: Instant,
    pub(crate) armed: Option<Instant>,
}

/// A DTLS handshake from the address of a connected client. It replaces the session when it is complete.
pub(crate) struct Handshake {
    pub(crate) session: DtlsSession,
    pub(crate) ends_at: Instant,
}

/// What shards tell each other about peers.
pub(crate) enum PeerMessage {
    /// A connection on its way to its home shard, with unconsumed MQTT. It has no peer if the
    /// translator has ended it already.
    Adopt(Handover, Option<Box<Peer>>, Vec<u8>),
    /// A datagram from the origin.
    Datagram(Sender, Vec<u8>),
    /// To the origin: the peer has left the sending shard.
    Forget(Sender),
    /// To the origin: the peer is on the sending shard.
    Route(Sender),
    /// A datagram from a new address for the client with this ID.
    Visit(Remote, String, Vec<u8>),
}

impl PeerMessage {
    pub(crate) const fn may_be_dropped(&self) -> bool {
        match self {
            Self::Datagram(..) => true,
            Self::Visit(remote, ..) => remote.dtls.is_none(),
            Self::Adopt(..) | Self::Forget(_) | Self::Route(_) => false,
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
        gateway.expect("only listeners of gateways have peers")
    }

    /// Credits the address with a datagram from it.
    pub(crate) const fn earn(&mut self, bytes: usize) {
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
            heard: now,
            armed: None,
        })
    }

    /// When it is dropped unless something happens.
    pub(crate) fn expiry(&self) -> Option<Instant> {
        (!self.is_connected).then(|| self.heard + self.remote.gateway().idle_timeout)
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
        let dues = [
            is_closed.then_some(now),
            self.expiry(),
            self.is_handshaking().then(|| now + HANDSHAKE_POLL),
            device.and_then(|device| device.translator.next_timeout()),
        ];
        dues.into_iter().flatten().min()
    }
}
