//! One shard's socket and endpoint of a QUIC listener.

use core::ops::{Index, IndexMut};
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use cluster_link::NodeId;
use cluster_link::membership::Keyring;
use shard_engine::ListenerId;
use shard_quic::{Endpoint, Output, QuicPeer, RelayNodes};
use shard_tls::TlsAcceptor;
use shard_uring::{DatagramKey, Datagrams, Driver};
use tracing::warn;
use wire_message::Instant;

use super::{GroupRef, QuicListenerSettings};
use crate::transport::{SharedTls, TransportSettings};

/// Set in the first byte of handshake packets (RFC 8999 section 5.1).
const LONG_HEADER: u8 = 0x80;

/// A shard's QUIC listeners, indexed by group number. A closed listener remains until it is drained.
#[derive(Debug, Default)]
pub(crate) struct QuicListeners {
    listeners: Vec<Option<Box<QuicListener>>>,
    relay_nodes: Arc<RelayNodes>,
}

/// A QUIC listener on one shard.
pub(crate) struct QuicListener {
    pub(crate) id: ListenerId,
    pub(crate) number: usize,
    pub(crate) endpoint: Endpoint,
    pub(crate) transport: Arc<TransportSettings>,
    /// The TLS configuration most recently passed to `endpoint`.
    tls: Arc<TlsAcceptor>,
    pub(crate) group_ref: GroupRef,
    accepts: bool,
    /// The socket, until the listener first accepts.
    unattached: Option<OwnedFd>,
    /// The socket, once it is attached to the driver.
    pub(crate) socket: Option<DatagramKey>,
}

impl QuicListeners {
    /// One more than the highest number.
    pub(crate) const fn len(&self) -> usize {
        self.listeners.len()
    }

    /// Whether the shard has never had a listener.
    pub(crate) const fn is_empty(&self) -> bool {
        self.listeners.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &QuicListener> {
        self.listeners.iter().flatten().map(|listener| &**listener)
    }

    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut QuicListener> {
        self.listeners
            .iter_mut()
            .flatten()
            .map(|listener| &mut **listener)
    }

    pub(crate) fn get_mut(&mut self, number: usize) -> Option<&mut QuicListener> {
        self.listeners.get_mut(number)?.as_deref_mut()
    }

    /// Replaces the nodes with which present and future listeners relay datagrams.
    pub(crate) fn set_relay_nodes(&mut self, addresses: &[(NodeId, IpAddr)], keys: &Keyring) {
        let addresses = addresses.iter().map(|(node, address)| (node.0, *address));
        let keys = core::iter::once(&keys.sending).chain(&keys.accepted);
        let keys = keys.map(|key| key.derive(b"skein quic relay"));
        let nodes = Arc::new(RelayNodes::new(addresses, keys));
        for listener in self.iter_mut() {
            listener.endpoint.set_relay_nodes(&nodes);
        }
        self.relay_nodes = nodes;
    }

    pub(crate) fn insert(&mut self, mut listener: Box<QuicListener>) {
        listener.endpoint.set_relay_nodes(&self.relay_nodes);
        let number = listener.number;
        if self.listeners.len() <= number {
            self.listeners.resize_with(number + 1, || None);
        }
        self.listeners[number] = Some(listener);
    }

    pub(crate) fn remove(&mut self, number: usize) -> Option<Box<QuicListener>> {
        self.listeners.get_mut(number)?.take()
    }
}

/// For callers that hold a client of the listener, which guarantees that it exists.
impl Index<usize> for QuicListeners {
    type Output = QuicListener;

    fn index(&self, number: usize) -> &QuicListener {
        let listener = self.listeners[number].as_deref();
        listener.expect("a listener outlives its clients")
    }
}

impl IndexMut<usize> for QuicListeners {
    fn index_mut(&mut self, number: usize) -> &mut QuicListener {
        let listener = self.listeners[number].as_deref_mut();
        listener.expect("a listener outlives its clients")
    }
}

impl QuicListener {
    pub(crate) fn new(
        (id, number, socket): (ListenerId, usize, OwnedFd),
        endpoint: Endpoint,
        transport: Arc<TransportSettings>,
        tls: Arc<TlsAcceptor>,
        group_ref: GroupRef,
    ) -> Self {
        Self {
            id,
            number,
            endpoint,
            transport,
            tls,
            group_ref,
            accepts: false,
            unattached: Some(socket),
            socket: None,
        }
    }

    /// Starts or stops accepting new clients.
    ///
    /// # Errors
    ///
    /// Fails if the kernel provides no buffer ring. The listener then has no socket on this shard.
    pub(crate) fn accept(&mut self, enabled: bool, driver: &mut Driver) -> io::Result<()> {
        self.accepts = enabled;
        if enabled && let Some(socket) = self.unattached.take() {
            self.socket = Some(driver.attach_datagrams(socket)?);
        }
        Ok(())
    }

    pub(crate) const fn accepts(&self) -> bool {
        self.accepts
    }

    /// Applies new settings to future connections.
    pub(crate) fn reconfigure(
        &mut self,
        settings: &QuicListenerSettings,
        transport: &Arc<TransportSettings>,
    ) {
        let Some(tls) = transport.tls.as_ref().map(SharedTls::current) else {
            return;
        };
        if let Some(config) = tls.config() {
            let endpoint = settings.endpoint.clone();
            let result = self.endpoint.reconfigure(endpoint, config);
            self.warn(result.is_err());
        }
        self.transport = Arc::clone(transport);
        self.tls = tls;
    }

    /// Verifies the certificate chain of a resumed session again, because TLS last did so when it issued the ticket.
    /// Other clients always pass.
    pub(crate) fn trusts(&self, peer: &QuicPeer) -> bool {
        let (Some(leaf), true) = (&peer.certificate, peer.is_chain_resumed) else {
            return true;
        };
        let others = peer.issuers.iter().map(|other| &**other);
        self.tls.verify_resumed(leaf, others).is_ok()
    }

    /// Picks up reloaded certificates for future connections.
    pub(crate) fn renew_tls(&mut self) {
        let shared = self.transport.tls.as_ref();
        let Some(tls) = shared.and_then(|shared| shared.newer_than(&self.tls)) else {
            return;
        };
        let config = tls.config();
        let renewed = config.is_some_and(|config| self.endpoint.replace_tls(config).is_ok());
        self.warn(!renewed);
        self.tls = tls;
    }

    fn warn(&self, is_unsuitable: bool) {
        if is_unsuitable {
            warn!(
                code = "quic_certificates_refused",
                listener = self.id.0,
                "New certificates can't be used for QUIC"
            );
        }
    }

    /// Passes datagrams to the endpoint. New clients are refused before the handshake unless the listener `has_room`
    /// and their address is allowed. Returns whether a client was refused because of its address.
    pub(crate) fn receive(
        &mut self,
        datagrams: &Datagrams<'_>,
        has_room: bool,
        now: Instant,
        outputs: &mut Vec<Output>,
    ) -> bool {
        // Any datagram of the batch may be an Initial packet.
        let is_long = |datagram: &[u8]| {
            datagram
                .first()
                .is_some_and(|first| first & LONG_HEADER != 0)
        };
        let is_denied = datagrams.iter().any(is_long) && {
            let is_denied = self.transport.denies(datagrams.header.peer.ip());
            let is_allowed = self.accepts && has_room && !is_denied;
            self.endpoint.set_accepting(is_allowed);
            is_denied
        };
        let before = self.endpoint.counts().refused;
        self.endpoint.handle_datagrams(datagrams, now, outputs);
        is_denied && self.endpoint.counts().refused > before
    }
}

/// Omits key material.
impl fmt::Debug for QuicListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuicListener")
            .field("id", &self.id)
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}
