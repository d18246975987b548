//! Reporting denials and finding slow subscribers.

use core::net::SocketAddr;

use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::admission::Refused;

use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::settings::ListenerId;

impl Engine {
    /// Notes how long a client took for the message that it is about to acknowledge, if it is slow and that is wanted.
    #[inline]
    pub(crate) fn note_ack_latency(&mut self, key: ConnectionKey, id: PacketId) {
        if self.clients.diagnostics.slow().is_some() {
            self.clients.measure_ack(key, id, self.router.routes());
        }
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
        self.clients.report_closed(listener, peer, reason, now, out);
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
        self.clients.report_closed(listener, peer, reason, now, out);
    }
}
