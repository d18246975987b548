//! Closing connections and ending sessions.

use shard_rules::Signal;
use shard_topics::SubscriptionId;
use wire_message::Instant;
use wire_mqtt::{Disconnect, DisconnectProperties, ReasonCode};

use crate::clients::{Authorization, Identity, limit};
use crate::engine::Engine;
use crate::engine::cluster::{SessionEvent, TransportEvent};
use crate::engine::publish::Shedding;
use crate::engine::receive::Step;
use crate::interface::{Cause, Output, Outputs, Violation};
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::Discard;

/// The disconnect reason in events for a session takeover.
pub(crate) const TAKEN_OVER: &str = "takenover";

/// How a session loses its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detach {
    /// The client is offline.
    Lost,
    /// A new connection takes the session over.
    TakenOver,
}

impl Engine {
    /// Handles DISCONNECT from a client.
    ///
    /// # Specification
    ///
    /// \[v5 3.14.4-3\], \[v311 3.14.4-3\]: a normal disconnect discards the will. \[v5 3.14.2-2\]:
    /// a session expiry of zero cannot be raised.
    pub(crate) fn handle_disconnect(
        &mut self,
        key: ConnectionKey,
        disconnect: &Disconnect<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.packets_disconnect_received += 1;
        let cap_s = self.clients.mqtt_at(key).connect.session_expiry_max_s;
        let Some((session_key, session)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        let requested_s = disconnect.properties.session_expiry_interval_s;
        if session.expiry.disconnect(requested_s, cap_s).is_err() {
            self.disconnect_violator(key, Violation::RaisedExpiry, now, out);
            return Step::Last;
        }
        if disconnect.reason == ReasonCode::Success {
            self.session_event(session_key, SessionEvent::WillWithdrawn(key));
            self.clients.discard_will(session_key);
        } else {
            self.clients.set_emqx_reason_code(key, disconnect.reason);
        }
        out.actions.push(Output::Close {
            connection: key,
            got_disconnect: true,
        });
        let why = ("normal", Some(&disconnect.properties));
        self.end_connection(key, Detach::Lost, why, now, out);
        Step::Last
    }

    /// Sends DISCONNECT and closes the connection.
    pub(crate) fn disconnect(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        if let Some(limit) = limit::of_reason_code(reason) {
            self.clients.set_limit(key, limit);
        }
        self.disconnect_because(key, reason, None, now, out)
    }

    /// Like [`Self::disconnect`], recording `limit` for `skein why`.
    pub(crate) fn disconnect_over_limit(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        limit: &'static str,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.set_limit(key, limit);
        self.disconnect_because(key, reason, None, now, out)
    }

    /// Disconnects a client that has broken a rule of MQTT, and names the mistake to it and in `skein why`.
    pub(crate) fn disconnect_violator(
        &mut self,
        key: ConnectionKey,
        violation: Violation,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().violation = Some(violation);
        }
        let (reason, why) = (violation.reason_code(), violation.mistake());
        self.disconnect_because(key, reason, Some(&why), now, out)
    }

    /// Names the transport's limit for which the driver is about to close a connection.
    pub fn transport_over_limit(&mut self, key: ConnectionKey, limit: &'static str) {
        self.clients.set_limit(key, limit);
    }

    /// Sends DISCONNECT with an optional Reason String and closes the connection.
    pub(crate) fn disconnect_because(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        why: Option<&str>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.send_disconnect(key, reason, why, out);
        self.clients.set_emqx_reason_code(key, reason);
        out.close(key);
        // A bug has the same reason code, but always comes with a Reason String.
        let event = if reason == Authorization::UNAVAILABLE && why.is_none() {
            Cause::AclUnavailable.name()
        } else {
            event_reason(reason)
        };
        self.forget_connection(key, Detach::Lost, event, now, out);
        Step::Gone
    }

    /// Handles a broken per-client invariant. Debug builds panic; release builds disconnect only
    /// that client.
    pub(crate) fn bug(&mut self, key: ConnectionKey, what: &str, now: Instant, out: &mut Outputs) {
        debug_assert!(false, "{key:?}: {what}");
        self.clients.counters.bugs += 1;
        let reason = ReasonCode::ImplementationSpecificError;
        self.disconnect_because(key, reason, Some(what), now, out);
    }

    /// Closes the connection without sending DISCONNECT.
    pub(crate) fn close(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) -> Step {
        out.close(key);
        self.forget_connection(key, Detach::Lost, "protocol_error", now, out);
        Step::Gone
    }

    /// Handles the loss of the transport.
    pub(crate) fn connection_lost(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        self.forget_connection(key, Detach::Lost, "tcp_closed", now, out);
        if let Some(tracer) = &mut self.tracer {
            tracer.forget(key);
        }
    }

    /// Removes a connection and detaches its session.
    pub(crate) fn forget_connection(
        &mut self,
        key: ConnectionKey,
        how: Detach,
        reason: &'static str,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.end_connection(key, how, (reason, None), now, out);
    }

    /// The same with the properties of the client's DISCONNECT.
    fn end_connection(
        &mut self,
        key: ConnectionKey,
        how: Detach,
        (reason, properties): (&'static str, Option<&DisconnectProperties<'_>>),
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.remove_connection(key) else {
            return;
        };
        let local = if self.cluster.is_tunneled(key) {
            self.clients.cluster.take_proxy_address(key)
        } else {
            let listener = self.clients.listeners.of(connection.listener);
            listener.limiter.leave();
            None
        };
        self.clients.diagnostics.congestion_mut().end(key);
        let Some(session_key) = connection.session else {
            self.forward_event(key, TransportEvent::Closed);
            if let Some(session) = connection.pending.and_then(|it| it.resumed_session) {
                self.abort_resume(session, out);
            }
            return;
        };
        self.clients.count_disconnected(session_key, &connection);
        if self.streams.is_in_use() {
            self.with_streams(out, |it| it.stop_readers(session_key));
        }
        let mut events = self.event_handler();
        events.notify_disconnected(session_key, &connection, local, reason, properties);
        self.clients
            .note_disconnect(session_key, &connection, reason);
        self.clients.note_end(session_key, &connection, reason);
        self.session_event(session_key, SessionEvent::Disconnected(key, reason));
        // The connection is removed, so these go to the session's queue.
        self.broadcast_handler().catch_up(session_key, out);
        if reason != TAKEN_OVER {
            self.clients.record_disconnect(session_key, now);
        }
        let Some(session) = self.clients.sessions.get_mut(session_key) else {
            return;
        };
        session.connection = None;
        self.clients.backpressure.recheck(session_key);
        session.detached_at = now;
        if !session.expiry.outlives_connection() {
            self.end_session_for(session_key, discard_reason(reason), now, out);
            return;
        }
        let session_end = session.expiry.ends_at(now);
        let will_due = session.will().map(|will| will.due(now, session_end));
        if will_due.is_some_and(|due| due <= now) {
            self.publish_will(session_key, now);
        }
        if how == Detach::Lost {
            self.set_group_presence(session_key, false, out);
        }
        self.offer_pending(session_key);
        if !self.stopping.disconnects() || reason != event_reason(ReasonCode::ServerShuttingDown) {
            // Not stored during shutdown, so that the expiry interval runs from the next start.
            self.clients.write_session(session_key);
        }
        self.recheck_handler()
            .save_will_principal(session_key, &connection, now);
        if self.clients.filtered.has_denied(session_key) {
            self.rejoin_groups(session_key, out);
        }
        self.clients
            .keep_filtering_offline(session_key, &connection);
        if let Some(session) = self.clients.sessions.get_mut(session_key) {
            session.set_identity(Identity::default());
            let addresses = self.clients.diagnostics.last_addresses_mut();
            addresses.insert(session_key, connection.peer.ip());
        }
        self.clients.evict_queue(session_key);
        if let Some(due) = self.session_due(session_key, now) {
            self.clients.arm_session(session_key, due);
        }
    }

    /// Ends a session at the request of its client or an operator.
    pub(crate) fn end_session(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        self.end_session_for(key, Discard::SessionEnded, now, out);
    }

    /// Ends a session: publishes its will, removes its subscriptions and drops its pending
    /// messages.
    pub(crate) fn end_session_for(
        &mut self,
        key: SessionKey,
        reason: Discard,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.broadcast_handler().catch_up(key, out);
        self.clients.signal(key, Signal::Terminated);
        self.publish_will(key, now);
        self.set_group_presence(key, false, out);
        let is_kept = self.leave_to_groups(key, reason, out);
        let session = self.clients.sessions.get(key);
        if session.is_some_and(|session| !session.is_drained() || !session.outbound.is_empty()) {
            self.clients.note(key, Cause::SessionEnded, None);
        }
        if is_kept {
            self.remove_session(key, out);
        } else {
            self.clients.discard_backlog(key, reason);
            let lost = self.remove_session(key, out);
            self.clients.counters.delivery_dropped += lost;
            self.clients.counters.delivery_dropped_session_ended += lost;
        }
        self.clients.counters.session_terminated += 1;
    }

    /// Removes a session and its subscriptions. Returns the number of undelivered messages.
    pub(crate) fn remove_session(&mut self, key: SessionKey, out: &mut Outputs) -> u64 {
        if self
            .clients
            .sessions
            .stored(key)
            .is_some_and(|it| !self.group_backlog.keeps(it))
        {
            self.clients.write_end(key);
        }
        self.group_backlog.forget(key);
        self.stop_loading(key, out);
        let Some(session) = self.clients.sessions.get(key) else {
            return 0;
        };
        let (mark, ids) = (session.mark, session.subscriptions.as_slice().to_vec());
        for id in ids {
            self.end_subscription(key, SubscriptionId::from_bits(id), mark, out);
        }
        let Some(session) = self.clients.remove(key) else {
            return 0;
        };
        self.release_in_cluster(key, &session.client, out);
        let on_disk = session.disk.as_ref().map_or(0, |disk| disk.entries());
        let stored_inflight = session.disk.as_ref().map_or(0, |disk| disk.inflight());
        let waiting = session.disk.as_ref().map_or(0, |disk| disk.waiting_bytes());
        let tenant = self.clients.store.quota().tenant_of(&session.client);
        self.clients.store.account(tenant).change(waiting, 0);
        let queued = session.queue.len() as u64 + on_disk;
        self.clients.queued = self.clients.queued.saturating_sub(queued);
        queued + stored_inflight as u64 + session.outbound.unacked().count() as u64
    }

    /// Advances the scan for sessions that use much memory, and sheds them.
    pub(crate) fn shed_large_sessions(&mut self, now: Instant, out: &mut Outputs) {
        for key in self.clients.sweep_memory(now) {
            self.shed(key, Shedding::Memory, now, out);
        }
    }

    /// Disconnects a client with 0x97. Messages are lost only with the session, so it can detect
    /// the loss.
    pub(crate) fn shed(&mut self, key: SessionKey, why: Shedding, now: Instant, out: &mut Outputs) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let (connection, is_stored) = (session.connection, session.is_stored());
        let counters = &mut self.clients.counters;
        let (cause, counter) = match why {
            Shedding::Memory => (Cause::MemoryLimit, &mut counters.memory_refused),
            Shedding::QueueLimit | Shedding::SlowConsumer => {
                (Cause::SlowConsumer, &mut counters.client_slow_consumer)
            }
        };
        *counter += 1;
        if let Some(connection) = connection {
            let reason = ReasonCode::QuotaExceeded;
            self.clients
                .send_disconnect(connection, reason, Some(cause.about()), out);
            out.close(connection);
            self.forget_connection(connection, Detach::Lost, cause.name(), now, out);
        } else {
            self.clients.note(key, cause, None);
        }
        if why != Shedding::SlowConsumer && !is_stored && self.clients.sessions.contains(key) {
            self.end_session_for(key, discard_reason(cause.name()), now, out);
        }
    }
}

/// Why messages are discarded if a disconnect with this event reason ends their session.
fn discard_reason(event_reason: &str) -> Discard {
    if event_reason == Cause::SlowConsumer.name() {
        Discard::SlowConsumer
    } else if event_reason == Cause::MemoryLimit.name() {
        Discard::MemoryLimit
    } else {
        Discard::SessionEnded
    }
}

/// The name of a disconnect reason in `$SYS` events.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all other reasons are the peer's fault"
)]
const fn event_reason(reason: ReasonCode) -> &'static str {
    match reason {
        ReasonCode::KeepAliveTimeout => "keepalive_timeout",
        ReasonCode::SessionTakenOver => "takenover",
        ReasonCode::AdministrativeAction => "kicked",
        ReasonCode::PacketTooLarge => "frame_too_large",
        ReasonCode::NotAuthorized | ReasonCode::Banned => "not_authorized",
        ReasonCode::MaximumConnectTime => "credentials_expired",
        ReasonCode::ServerShuttingDown => "server_shutting_down",
        ReasonCode::QuotaExceeded => "quota_exceeded",
        ReasonCode::UseAnotherServer | ReasonCode::ServerMoved => "evacuated",
        ReasonCode::ImplementationSpecificError => "internal_error",
        _ => "protocol_error",
    }
}
