//! Admission of new connections, handshake timeouts and closing.

use std::sync::Arc;

use quinn_proto::{Connection as QuicConnection, ConnectionHandle, Incoming, ServerConfig, VarInt};
use wire_message::Instant;

use super::home::Home;
use super::{Endpoint, HANDSHAKE_TIMER};
use crate::connection::{Connection, Origin, Phase, QuicKey};
use crate::{HandshakeError, LossReason, Output};

/// The server configuration, in a normal and a load-shedding variant.
///
/// During a connection storm, clients keep retransmitting Initial packets. Deriving keys for each,
/// only to ignore it, would starve the handshakes in progress.
pub(super) struct ServerConfigs {
    open: Arc<ServerConfig>,
    /// Makes the router drop a new client's Initial packet right after parsing the header.
    closed: Arc<ServerConfig>,
}

impl ServerConfigs {
    pub(super) fn new(open: ServerConfig) -> Self {
        let mut closed = open.clone();
        closed.max_incoming(0);
        Self {
            open: Arc::new(open),
            closed: Arc::new(closed),
        }
    }
}

impl Endpoint {
    /// Selects the router's configuration for an Initial packet. Returns whether new clients are
    /// ignored because of the handshake limit. Clients that would be refused still get their
    /// refusal.
    pub(super) fn select_server_config(&mut self) -> bool {
        let Some(server_configs) = &self.server_configs else {
            return false;
        };
        let is_closed = self.handshakes + self.accept_queue.len() >= self.settings.handshakes_max
            && !self.refuses();
        let config = if is_closed {
            &server_configs.closed
        } else {
            &server_configs.open
        };
        self.router.set_server_config(Some(Arc::clone(config)));
        is_closed
    }

    fn refuses(&self) -> bool {
        let connections = self.router.open_connections() + self.accept_queue.len();
        connections >= self.settings.connections_max || !self.is_accepting
    }

    /// Refuses a connection attempt, responds with Retry, or queues it for [`Self::accept_next`].
    pub(super) fn handle_incoming(&mut self, incoming: Incoming) {
        let mut reply = Vec::new();
        if self.refuses() {
            self.counts.refused += 1;
            self.failures
                .add(incoming.remote_address(), HandshakeError::Refused);
            let transmit = self.router.refuse(incoming, &mut reply);
            return self.reply(&transmit, reply);
        }
        let handshakes = self.handshakes + self.accept_queue.len();
        let validated = incoming.remote_address_validated();
        if validated || handshakes < self.settings.retry_from {
            return self.accept_queue.push_back(incoming);
        }
        self.counts.retried += 1;
        match self.router.retry(incoming, &mut reply) {
            Ok(transmit) => self.reply(&transmit, reply),
            Err(error) => self.router.ignore(error.into_incoming()),
        }
    }

    /// Whether a connection attempt is waiting for [`Self::accept_next`].
    #[must_use]
    pub fn has_incoming(&self) -> bool {
        !self.accept_queue.is_empty()
    }

    /// Starts the handshake of the oldest waiting client, if any, which takes up to a millisecond.
    /// Nothing is signed or sent for a queued client before this call.
    pub fn accept_next(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Some(incoming) = self.accept_queue.pop_front() else {
            return;
        };
        self.counts.accepted += 1;
        let address = incoming.remote_address();
        let (system_now, mut reply) = (self.clock.system(now), Vec::new());
        match self.router.accept(incoming, system_now, &mut reply, None) {
            Ok((handle, quic)) => {
                let key = self.insert_connection(handle, quic, now);
                self.process_events(key, out);
            }
            Err(error) => {
                self.counts.handshake_failures += 1;
                self.failures.add_error(address, &error.cause);
                if let Some(transmit) = error.response {
                    self.reply(&transmit, reply);
                }
            }
        }
    }

    /// Stores a new connection and starts its handshake timer.
    pub(super) fn insert_connection(
        &mut self,
        handle: ConnectionHandle,
        quic: QuicConnection,
        now: Instant,
    ) -> QuicKey {
        let origin = Origin::new(self.shard, handle);
        let key = self.connections.insert(Connection::new(quic, origin));
        if self.homes.len() <= handle.0 {
            self.homes.resize(handle.0 + 1, Home::Vacant);
        }
        self.homes[handle.0] = Home::Local(key);
        self.handshakes += 1;
        self.start_handshake_timer(key, now);
        key
    }

    /// Starts the handshake timer of a connection.
    pub(super) fn start_handshake_timer(&mut self, key: QuicKey, now: Instant) {
        let end = now + self.settings.handshake_timeout;
        self.timers.schedule(end, key.to_bits() | HANDSHAKE_TIMER);
    }

    /// Ends a handshake that took too long.
    pub(super) fn handshake_timeout(&mut self, key: QuicKey, now: Instant, out: &mut Vec<Output>) {
        let slow = self.connections.get(key);
        // A 0-RTT connection may be a replay, whose handshake never completes.
        let unconfirmed = |phase| matches!(phase, Phase::Handshaking | Phase::Early);
        let Some(slow) = slow.filter(|slow| unconfirmed(slow.phase)) else {
            return;
        };
        if slow.is_known() {
            out.push(Output::Lost {
                connection: key,
                tag: slow.tag,
                reason: LossReason::TimedOut,
            });
        } else {
            self.failures.add(slow.address(), HandshakeError::TimedOut);
        }
        self.counts.handshake_failures += 1;
        self.close(key, 0, &[], now);
    }

    /// Closes the connection, sending `code` and `reason` to the peer. Unsent data is discarded,
    /// the key becomes stale, and no output follows.
    pub fn close(&mut self, connection: QuicKey, code: u32, reason: &[u8], now: Instant) {
        let code = VarInt::from_u32(code);
        let Some(closed) = self.connections.get_mut(connection) else {
            return;
        };
        if closed.phase == Phase::Handshaking {
            self.handshakes -= 1;
        }
        closed.phase = Phase::Closed;
        closed
            .quic
            .close(self.clock.system(now), code, reason.to_vec().into());
        self.queue(connection);
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        // `quinn-proto` requires an explicit decision for every `Incoming`.
        for incoming in self.accept_queue.drain(..) {
            self.router.ignore(incoming);
        }
    }
}
