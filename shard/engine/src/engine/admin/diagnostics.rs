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
    /// Measures the latency of an acknowledged delivery, if slow subscriber tracking is enabled.
    #[inline]
    pub(crate) fn note_ack_latency(&mut self, key: ConnectionKey, id: PacketId) {
        if self.clients.diagnostics.slow().is_some() {
            self.clients.measure_ack(key, id, self.router.routes());
        }
    }

    /// Reports a connection that [`Self::accepted`] refused and the driver closed. Reports are rate
    /// limited; the excess is only counted.
    pub fn report_refused(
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
            // The shutdown is logged already.
            Refused::Stopping => return,
        };
        self.clients.report_closed(listener, peer, reason, now, out);
    }

    /// Counts and reports a connection that the driver closed because of the client's address.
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
