//! A shard's gateway state: translators on streams, and the peers of datagram listeners.

mod candidate;
mod device;
mod peer;
mod peers;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use shard_gateway::{Counter, Gateway};
use shard_tls::DtlsAcceptor;

pub(crate) use candidate::Candidate;
pub(crate) use device::{Device, Stream, Timer, packets};
pub(crate) use peer::{Handshake, Peer, PeerKey, PeerMessage, Remote, Sender};
pub(crate) use peers::{Gateways, PeerLocation, SendQueue};

use crate::limits::GATEWAYS_MAX;

/// The gateway of a listener.
#[derive(Clone, Debug)]
pub struct GatewayTransport {
    /// The protocol with its settings.
    pub protocol: Arc<dyn Gateway>,
    /// The gateway's index in [`GatewayMetrics`]. Must be less than 8.
    pub number: usize,
    /// Whether the listener's sockets are for UDP.
    pub is_datagram: bool,
    /// The DTLS acceptor, if the listener uses DTLS.
    pub dtls: Option<SharedDtls>,
    /// How long a datagram peer is kept without an accepted MQTT connection.
    pub idle_timeout: Duration,
}

/// A listener's DTLS acceptor, shared by all shards. Replacing it affects only new sessions.
pub type SharedDtls = Arc<ArcSwap<DtlsAcceptor>>;

/// The counters of all gateways on one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayMetrics(pub(crate) [[u64; Counter::ALL.len()]; GATEWAYS_MAX]);

impl GatewayMetrics {
    /// A counter of the gateway with this [`GatewayTransport::number`].
    #[must_use]
    pub const fn of(&self, gateway: usize, counter: Counter) -> u64 {
        self.0[gateway][counter as usize]
    }
}
