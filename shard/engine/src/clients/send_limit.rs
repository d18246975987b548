//! The send limit: how many unsent bytes a connection may have before its messages wait in the session's queue.
//!
//! PINGRESP and SUBACK wait behind those bytes, and each connection has its own copy of them. So the limit starts small, and
//! grows only by what the transport takes.

use core::time::Duration;

use wire_message::Instant;

use super::Clients;
use super::connection::Connection;
use super::pending::Wait;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::limits::{SEND_LIMIT_MIN, STALL_TIMEOUT_MIN};

/// A link that needs this long for half of the limit gets the smallest limit.
const SLOW_MS: u16 = 1_000;

/// The progress of a connection that is above its limit. Eight bytes, because every connection has it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pacing {
    /// The time of the last progress. It wraps after 49 days, which exceeds every timeout.
    progress_ms: u32,
    /// How long the limit had been exceeded at that time.
    exceeded_ms: u16,
    is_exceeded: bool,
    /// Whether the limit stays at the high watermark.
    is_fixed: bool,
}

impl Pacing {
    /// Whether the connection has exceeded its limit, and not yet caught up.
    pub(super) const fn is_exceeded(self) -> bool {
        self.is_exceeded
    }

    /// When the send timeout began, if it runs.
    pub(crate) fn stalled_since(self, now: Instant) -> Option<Instant> {
        let gap_ms = wrapped_ms(now).wrapping_sub(self.progress_ms);
        self.is_exceeded
            .then(|| Instant::from_millis(now.as_millis().saturating_sub(gap_ms.into())))
    }

    /// Restarts the send timeout.
    pub(crate) fn note_progress(&mut self, now: Instant) {
        if self.is_exceeded {
            let gap_ms = u16::try_from(wrapped_ms(now).wrapping_sub(self.progress_ms));
            self.exceeded_ms = self.exceeded_ms.saturating_add(gap_ms.unwrap_or(u16::MAX));
            self.progress_ms = wrapped_ms(now);
        }
    }

    fn begin(&mut self, now: Instant) {
        (self.is_exceeded, self.progress_ms) = (true, wrapped_ms(now));
    }
}

#[expect(clippy::cast_possible_truncation, reason = "only differences are used")]
fn wrapped_ms(now: Instant) -> u32 {
    now.as_millis() as u32
}

impl Connection {
    /// The default for the send timeout, and for a pause within a packet.
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.keep_alive.timeout().max(STALL_TIMEOUT_MIN)
    }
}

impl Clients {
    /// A connection has exceeded its limit.
    pub(super) fn begin_congestion(&mut self, key: ConnectionKey) {
        let Some(connection) = self.connections.get_mut(key) else {
            return;
        };
        connection.congested = true;
        connection.pacing.begin(self.now);
        let timeout = self.listeners.of(connection.listener).send_timeout;
        let due = self.now + timeout.unwrap_or_else(|| connection.stall_timeout());
        self.diagnostics.congestion_mut().begin(key, self.now);
        self.arm_connection(key, due);
    }

    /// The transport has taken `bytes` of a congested connection. Returns whether that ends the congestion.
    pub(crate) fn adapt_send_limit(
        &mut self,
        key: ConnectionKey,
        bytes: u32,
        out: &mut Outputs,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        connection.pacing.note_progress(self.now);
        let wanted = if connection.pacing.is_fixed {
            u32::MAX
        } else if connection.pacing.exceeded_ms >= SLOW_MS {
            SEND_LIMIT_MIN
        } else {
            // Only half, because the first bytes merely fill the kernel's buffer.
            connection.unsent_max.saturating_add(bytes / 2)
        };
        connection.unsent_max = wanted.min(self.listeners.of(connection.listener).unsent_bytes_max);
        connection.unsent <= connection.unsent_max / 2 && self.end_congestion(key, out)
    }

    /// Raises the limit of a congested connection to the high watermark. Returns whether that ends the congestion.
    pub(super) fn raise_send_limit(&mut self, key: ConnectionKey, out: &mut Outputs) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let highest = self.listeners.of(connection.listener).unsent_bytes_max;
        if !connection.pacing.is_exceeded || connection.unsent.max(connection.unsent_max) >= highest
        {
            return false;
        }
        // The next send also continues a replay of retained messages.
        (connection.unsent_max, connection.has_backlog) = (highest, true);
        self.end_congestion(key, out)
    }

    /// Fixes the send limit and the window at their largest. One QUIC stream that is not read would fill small ones, and stop the others.
    pub(crate) fn stop_pacing(&mut self, key: ConnectionKey) {
        if let Some(connection) = self.connections.get_mut(key)
            && let Some(session) = connection.session.and_then(|it| self.sessions.get_mut(it))
        {
            connection.unsent_max = self.listeners.of(connection.listener).unsent_bytes_max;
            connection.pacing.is_fixed = true;
            session.outbound.set_adaptive(false);
        }
    }

    /// Whether more than the high watermark waits for a client, unsent or in its queue.
    pub(crate) fn exceeds_high_watermark(&self, key: ConnectionKey) -> bool {
        self.connections.get(key).is_some_and(|connection| {
            let session = connection.session.and_then(|it| self.sessions.get(it));
            let waiting = u64::from(connection.unsent) + session.map_or(0, |it| it.queued().1);
            waiting
                > self
                    .listeners
                    .of(connection.listener)
                    .unsent_bytes_max
                    .into()
        })
    }

    fn end_congestion(&mut self, key: ConnectionKey, out: &mut Outputs) -> bool {
        let connection = self.connections.get_mut(key);
        let Some(connection) = connection.filter(|it| !it.connack_queued) else {
            return false;
        };
        connection.congested = false;
        (connection.pacing.is_exceeded, connection.pacing.exceeded_ms) = (false, 0);
        self.diagnostics
            .congestion_mut()
            .mark_caught_up(key, self.now);
        self.resume(key, Wait::Sent, out);
        true
    }
}
