//! Ends the connections of clients whose certificates have been revoked.
//!
//! Passes repeat for as long as a CRL lists any certificate. So they also find a connection that was in its
//! handshake, or between two shards, when the CRL arrived.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ConnectionKey, ListenerId};
use shard_tls::{ChainSerials, TlsAcceptor};
use tracing::info;
use wire_message::Instant;

use super::Shard;
use crate::limits::REVOCATION_CHECKS_PER_STEP_MAX;

/// The pause between two steps of a pass.
const STEP_INTERVAL: Duration = Duration::from_millis(10);

/// One pass over a shard's connections and datagram peers.
pub(super) struct RevocationPass {
    /// The time of the next step.
    pub(super) due: Instant,
    /// The acceptors that have revocations, by listener ID.
    acceptors: Vec<Option<Arc<TlsAcceptor>>>,
    next_connection: u32,
    next_peer: u32,
}

impl RevocationPass {
    fn is_revoked(&self, listener: ListenerId, serials: &ChainSerials) -> bool {
        let acceptor = self.acceptors.get(usize::from(listener.0));
        acceptor
            .and_then(Option::as_ref)
            .is_some_and(|it| serials.is_revoked(it))
    }
}

impl Shard {
    /// Begins a pass, unless one is running or nothing is revoked.
    pub(super) fn begin_revocation_pass(&mut self) {
        let acceptors = self.listening.transports.iter().map(|transport| {
            Some(transport.tls.as_ref()?.current()).filter(|it| it.has_revocations())
        });
        if self.state.revocation.is_none() && acceptors.clone().any(|it| it.is_some()) {
            self.state.revocation = Some(Box::new(RevocationPass {
                due: self.state.now,
                acceptors: acceptors.collect(),
                next_connection: 0,
                next_peer: 0,
            }));
        }
    }

    /// Takes one step, and schedules the next unless the pass is complete.
    pub(super) fn continue_revocation_pass(&mut self, mut pass: Box<RevocationPass>) {
        for _ in 0..REVOCATION_CHECKS_PER_STEP_MAX {
            if self.check_next_connection(&mut pass).is_none()
                && self.check_next_peer(&mut pass).is_none()
            {
                return;
            }
        }
        pass.due = self.state.now + STEP_INTERVAL;
        self.state.revocation = Some(pass);
    }

    /// Checks a TLS or QUIC connection. Returns `None` if none is left.
    fn check_next_connection(&mut self, pass: &mut RevocationPass) -> Option<()> {
        let (connection, listener) = self.engine.connection_from(pass.next_connection)?;
        pass.next_connection = connection.index() + 1;
        let tls = self
            .state
            .transports
            .get_mut(connection)
            .map(|it| &it.serials);
        let quic = self.state.clients.get_mut(connection).map(|it| &it.serials);
        if tls.or(quic).is_some_and(|it| pass.is_revoked(listener, it)) {
            self.disconnect_revoked(connection);
        }
        Some(())
    }

    /// Checks a DTLS peer, whose session may outlast its MQTT connection. Returns `None` if none is left.
    fn check_next_peer(&mut self, pass: &mut RevocationPass) -> Option<()> {
        let key = self.state.gateways.peers.key_from(pass.next_peer)?;
        pass.next_peer = key.index() + 1;
        let peer = self.state.gateways.peers.get(key)?;
        if pass.is_revoked(peer.remote.sender.listener, &peer.remote.serials) {
            if let Some(connection) = peer.connection {
                self.disconnect_revoked(connection);
            }
            self.end_peer(key);
        }
        Some(())
    }

    fn disconnect_revoked(&mut self, connection: ConnectionKey) {
        info!(
            code = "client_certificate_revoked",
            shard = self.id.0,
            "A client is disconnected because its certificate has been revoked"
        );
        self.engine
            .disconnect_revoked(connection, self.state.now, &mut self.state.out);
        self.perform();
    }
}
