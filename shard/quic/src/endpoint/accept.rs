//! New clients.

use std::sync::Arc;

use quinn_proto::{Connection as QuicConnection, ConnectionHandle, Incoming, ServerConfig, VarInt};
use wire_message::Instant;

use super::home::Home;
use super::{Endpoint, HANDSHAKE_TIMER};
use crate::connection::{Connection, Origin, Phase, QuicKey};
use crate::{LossReason, Output};

/// Settings for first packets, twice.
///
/// A crowd asks again and again. To derive the keys of each such packet, only to ignore it, would take the time that those
/// need whose handshakes are under way.
pub(super) struct Door {
    open: Arc<ServerConfig>,
    /// With these the router drops the first packet of a new client when it has read the header.
    closed: Arc<ServerConfig>,
}

impl Door {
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
    /// Prepares the router for what may be a client's first packet; whether it will ignore a new client, because too many
    /// handshakes are under way. Those who would be refused are told so all the same.
    pub(super) fn mind_door(&mut self) -> bool {
        let Some(door) = &self.door else {
            return false;
        };
        let is_closed =
            self.handshakes + self.hellos.len() >= self.settings.handshakes_max && !self.refuses();
        let config = if is_closed { &door.closed } else { &door.open };
        self.router.set_server_config(Some(Arc::clone(config)));
        is_closed
    }

    fn refuses(&self) -> bool {
        let connections = self.router.open_connections() + self.hellos.len();
        connections >= self.settings.connections_max || !self.takes_clients
    }

    /// Takes in a client's first packet: it waits for [`Self::answer_hello`], unless the answer is a short one.
    pub(super) fn greet(&mut self, incoming: Incoming) {
        let mut reply = Vec::new();
        if self.refuses() {
            self.counts.refused += 1;
            let transmit = self.router.refuse(incoming, &mut reply);
            return self.reply(&transmit, reply);
        }
        let handshakes = self.handshakes + self.hellos.len();
        let proved = incoming.remote_address_validated();
        if proved || handshakes < self.settings.retry_from {
            return self.hellos.push_back(incoming);
        }
        self.counts.retried += 1;
        match self.router.retry(incoming, &mut reply) {
            Ok(transmit) => self.reply(&transmit, reply),
            Err(error) => self.router.ignore(error.into_incoming()),
        }
    }

    /// Whether a client waits for [`Self::answer_hello`].
    #[must_use]
    pub fn has_hellos(&self) -> bool {
        !self.hellos.is_empty()
    }

    /// Begins the handshake of the client that has waited longest, which takes up to a millisecond. Until then nothing is
    /// signed and nothing sent. Without such a client it does nothing.
    pub fn answer_hello(&mut self, now: Instant, out: &mut Vec<Output>) {
        let Some(incoming) = self.hellos.pop_front() else {
            return;
        };
        self.counts.accepted += 1;
        let (system_now, mut reply) = (self.clock.system(now), Vec::new());
        match self.router.accept(incoming, system_now, &mut reply, None) {
            Ok((handle, quic)) => {
                let key = self.house(handle, quic, now);
                self.settle(key, out);
            }
            Err(error) => {
                self.counts.handshake_failures += 1;
                if let Some(transmit) = error.response {
                    self.reply(&transmit, reply);
                }
            }
        }
    }

    /// Takes in a connection of the router whose handshake has begun.
    pub(super) fn house(
        &mut self,
        handle: ConnectionHandle,
        quic: QuicConnection,
        now: Instant,
    ) -> QuicKey {
        let origin = Origin::new(self.shard, handle);
        let key = self.connections.insert(Connection::new(quic, origin));
        if self.homes.len() <= handle.0 {
            self.homes.resize(handle.0 + 1, Home::Nowhere);
        }
        self.homes[handle.0] = Home::Here(key);
        self.handshakes += 1;
        self.limit_handshake(key, now);
        key
    }

    /// Has a handshake end in time that is under way.
    pub(super) fn limit_handshake(&mut self, key: QuicKey, now: Instant) {
        let end = now + self.settings.handshake_timeout;
        self.timers.schedule(end, key.to_bits() | HANDSHAKE_TIMER);
    }

    /// Ends a handshake that took too long.
    pub(super) fn handshake_timeout(&mut self, key: QuicKey, now: Instant, out: &mut Vec<Output>) {
        let slow = self.connections.get(key);
        // An early one may be a recording that somebody plays, and then it never gets further.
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
        }
        self.counts.handshake_failures += 1;
        self.close(key, 0, &[], now);
    }

    /// Closes the connection; the other side is told `code` and `reason`. Its key is void, and no output
    /// follows. What has been written and not sent is dropped.
    pub fn close(&mut self, connection: QuicKey, code: u32, reason: &[u8], now: Instant) {
        let code = VarInt::from_u32(code);
        let Some(closed) = self.connections.get_mut(connection) else {
            return;
        };
        if closed.phase == Phase::Handshaking {
            self.handshakes -= 1;
        }
        closed.phase = Phase::Over;
        closed
            .quic
            .close(self.clock.system(now), code, reason.to_vec().into());
        self.queue(connection);
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        // `quinn-proto` wants to be told what becomes of each.
        for incoming in self.hellos.drain(..) {
            self.router.ignore(incoming);
        }
    }
}
