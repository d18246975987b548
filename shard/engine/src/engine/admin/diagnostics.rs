//! Reporting denials and finding slow subscribers.

use core::net::SocketAddr;

use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::admission::Refused;
use crate::clients::{topic_of, waited};
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::settings::ListenerId;

impl Engine {
    /// Notes how long a client took for the message that it is about to acknowledge, if it is slow and that is wanted.
    #[inline]
    pub(crate) fn note_taking(&mut self, key: ConnectionKey, id: PacketId) {
        if self.clients.slow.is_some() {
            self.look_at_taking(key, id);
        }
    }

    #[inline(never)]
    fn look_at_taking(&mut self, key: ConnectionKey, id: PacketId) -> Option<()> {
        let now = self.clients.now;
        let slow = self.clients.slow.as_mut()?;
        let connection = self.clients.connections.get(key)?;
        let session = self.clients.sessions.get(connection.session?)?;
        let (message, sent) = session.outbound.untaken_under(id, now)?;
        let took = slow
            .settings
            .kind
            .measure(waited(message, connection, now), sent);
        if slow.wants(took, now) {
            let topic = topic_of(&self.routes, message);
            slow.note(&session.client, topic, took, now);
        }
        Some(())
    }

    /// Tells operators of a connection that [`Self::accepted`] has refused, for a driver that has closed it. Of very many only the
    /// number is told, and each costs next to nothing.
    pub fn tell_refused(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        refused: Refused,
        now: Instant,
        out: &mut Outputs,
    ) {
        let reason = match refused {
            Refused::Connections => ReasonCode::QuotaExceeded,
            Refused::Rate => ReasonCode::ConnectionRateExceeded,
            // Nobody may come any more, and the log says so.
            Refused::Stopping => return,
        };
        self.clients.tell_closed(listener, peer, reason, now, out);
    }

    /// Counts a connection that the driver has closed because of the client's address, and tells operators of it.
    pub fn deny_address(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.count_denied();
        let reason = ReasonCode::NotAuthorized;
        self.clients.tell_closed(listener, peer, reason, now, out);
    }
}
