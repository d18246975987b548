//! Handling timers. What is due is decided when a timer fires, not when it is armed.

use core::time::Duration;

use shard_session::{Inbound, Resend};
use shard_topics::SubscriptionId;
use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, Version};

use super::Engine;
use super::cluster::{ShardEvent, TransportEvent};
use super::connect::Detach;
use crate::clients::{Clients, Connection, TimerId, UNARMED, Wait, expiry_reason, limit};
use crate::interface::{DeniedAction, DenyReason, LinkProgress, MemoryPressure, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{CONNACK_HOLD_MAX, PAUSE_GRACE_MAX, TIMERS_PER_TURN_MAX};
use crate::metrics::RefusalCause;
use crate::streams::StreamHandler;

/// Asks the driver about a connection's link; `None` if it cannot tell.
type Links<'a> = &'a mut dyn FnMut(ConnectionKey) -> Option<LinkProgress>;

impl Engine {
    /// Does what is due at `now`. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        self.handle_timeout_with(&mut |_| None, now, out);
    }

    /// The same for a driver that knows its `links`. It is asked only before a send timeout, and before a window grows in silence.
    pub fn handle_timeout_with(&mut self, links: Links<'_>, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        self.budget.begin_turn();
        self.continue_entries(now, out);
        if self.has_long_work {
            self.continue_long_work(now, out);
        }
        self.shard_event(ShardEvent::TimersDue, now, out);
        let mut budget = TIMERS_PER_TURN_MAX;
        while let Some(timer) = self.clients.timers.poll(now, &mut budget) {
            match timer {
                TimerId::Cluster => self.shard_event(ShardEvent::Tick, now, out),
                TimerId::Connection(key) => self.connection_timer(key, links, now, out),
                TimerId::Denials => self.clients.report_suppressed(out),
                TimerId::Delayed => self.publish_delayed(now),
                TimerId::Eviction => self.clients.eviction_timer(),
                TimerId::ListenerDrain => self.continue_listener_drain(now, out),
                TimerId::GroupBacklog => self.group_backlog_timer(now, out),
                TimerId::Internal(key) => self.stored_publisher().read_dedup_records(key),
                TimerId::InternalRetry(key) => self.internal.make_ready(key),
                TimerId::Memory => self.shed_large_sessions(now, out),
                TimerId::Retained => self.sweep_retained(now),
                TimerId::Recheck => self.continue_recheck(now, out),
                TimerId::Recount => self.clients.store.recount_mut().retry(),
                TimerId::Session(key) => self.session_timer(key, links, now, out),
                TimerId::Stop => self.advance_stop(now, out),
                TimerId::Streams => self.with_streams(out, |it: &mut StreamHandler<'_>| it.tick()),
                TimerId::Subscribe(key) => self.subscribe_slice(key, now, out),
                TimerId::ExternalRecheck => self.recheck_handler().external_timer(now, out),
            }
        }
        self.settle(now, out);
    }

    fn continue_long_work(&mut self, now: Instant, out: &mut Outputs) {
        self.has_long_work = self.broadcast_handler().advance(out);
        self.shard_event(ShardEvent::LongWork, now, out);
        if self.stopping.take_turn() {
            self.advance_stop(now, out);
        }
    }

    /// When to call [`Self::handle_timeout`]; ask again after every other call.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        let has_changes = self.clients.backpressure.changes() + self.budget.deferred_entries() > 0;
        if self.ready_internal() > 0 || has_changes || self.has_long_work || self.has_turn_to_end()
        {
            return Some(Instant::ZERO);
        }
        let wheel = self.clients.timers.next_due();
        let commit = self.clients.store.journal().next_timeout();
        wheel
            .into_iter()
            .chain(self.cluster_due())
            .chain(commit)
            .min()
    }

    /// The driver did not run for `length`, until `now`. No client was read meanwhile, so no
    /// connection times out for as long again, at most [`PAUSE_GRACE_MAX`].
    pub fn paused(&mut self, length: Duration, now: Instant) {
        self.grace_until = self.grace_until.max(now + length.min(PAUSE_GRACE_MAX));
        self.cluster_paused(length, now);
    }

    /// A transport received bytes that it cannot pass on yet, such as part of a TLS record. They
    /// count as activity for keep-alive.
    pub fn bytes_arrived(&mut self, key: ConnectionKey, now: Instant) {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.keep_alive.bytes_received(now);
            if connection.session.is_none() {
                self.forward_event(key, TransportEvent::Activity);
            }
        }
    }

    fn end_expired_grant(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        self.clients.counters.client_grant_expired += 1;
        let session = self.clients.session_of(key).map(|(session, _)| session);
        let principal = |clients: &Clients| clients.principal(session?);
        let why = (DenyReason::Expiry, ReasonCode::MaximumConnectTime);
        self.clients
            .report_denial(principal, DeniedAction::Stay, why, out);
        self.disconnect(key, ReasonCode::MaximumConnectTime, now, out);
    }

    fn connection_timer(
        &mut self,
        key: ConnectionKey,
        links: Links<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        if now < connection.armed {
            // Stale timer entry.
            return;
        }
        connection.armed = UNARMED;
        let in_grace = now < self.grace_until;
        let is_refused = !in_grace && connection.check_store_wait(now);
        let is_rate_limited = connection.is_delivery_limited();
        let throttled = connection.session.filter(|_| is_rate_limited);
        let waiting = connection.waiting();
        if let Some(
            wait @ (Wait::Rate(until)
            | Wait::Recovery(until)
            | Wait::Takeover(until)
            | Wait::Will(until)),
        ) = waiting
            && until <= now
        {
            self.clients.resume(key, wait, out);
        }
        if is_refused {
            self.clients.resume(key, Wait::Store, out);
        }
        if let Some(session) = throttled {
            self.pump(session, now, out);
        }
        match self.connection_due(key, now) {
            Some((due, _)) if due > now => self.clients.arm_connection(key, due),
            Some((_, overdue)) if in_grace && overdue != Overdue::Grant => {
                let again = self.grace_until.min(now + GRACE_CHECK);
                self.clients.arm_connection(key, again);
            }
            Some((_, Overdue::Packet)) => {
                self.clients.counters.client_keep_alive_timeout += 1;
                let reason = ReasonCode::KeepAliveTimeout;
                self.disconnect_over_limit(key, reason, limit::PACKET_STALL, now, out);
            }
            Some((_, Overdue::Connect)) => {
                self.clients.counters.client_connect_timeout += 1;
                self.fail_connect(key, RefusalCause::Timeout, "", out);
            }
            Some((_, Overdue::Load)) => self.refuse_unloaded(key, now, out),
            Some((_, Overdue::Proxy)) => {
                self.disconnect_proxied(key, ReasonCode::ServerBusy, now, out);
            }
            Some((_, Overdue::KeepAlive)) => {
                self.clients.counters.client_keep_alive_timeout += 1;
                self.disconnect(key, ReasonCode::KeepAliveTimeout, now, out);
            }
            Some((_, Overdue::Grant)) => self.end_expired_grant(key, now, out),
            Some((_, Overdue::Rate)) => self.clients.arm_connection(key, now),
            Some((_, Overdue::Subscriptions)) => {
                self.release_connack(key, now, out);
                self.clients.arm_connection(key, now);
            }
            // The messages may still be delivered, so no PUBACK may say that they were refused.
            Some((_, Overdue::Disk)) => {
                self.clients.counters.store_refused += 1;
                self.disconnect(key, ReasonCode::QuotaExceeded, now, out);
            }
            Some((_, Overdue::Send)) => self.send_overdue(key, links(key), now, out),
            None => {}
        }
    }

    /// Closes a connection whose socket has taken nothing for the send timeout, unless its link has made progress meanwhile.
    fn send_overdue(
        &mut self,
        key: ConnectionKey,
        link: Option<LinkProgress>,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(link) = link
            && let Some(connection) = self.clients.connections.get_mut(key)
            && let Some(stalled) = connection.pacing.stalled_since(now)
        {
            connection
                .pacing
                .note_progress(stalled + now.since(stalled).saturating_sub(link.idle));
        }
        match self.connection_due(key, now) {
            Some((due, Overdue::Send)) if due <= now => {
                self.clients.counters.client_send_timeout += 1;
                out.close(key);
                self.forget_connection(key, Detach::Lost, "send_timeout", now, out);
            }
            Some((due, _)) => self.clients.arm_connection(key, due),
            None => {}
        }
    }

    /// When an incomplete packet ends its connection, or must be checked again because memory may have become short.
    fn packet_due(&self, connection: &Connection, now: Instant) -> Option<(Instant, Overdue)> {
        let settings = self.clients.generations.of(connection.generation);
        let mqtt = settings.zone(connection.zone);
        let is_memory_short = self.clients.memory.pressure() > MemoryPressure::Normal;
        let timeout = match mqtt.packet_timeout {
            Some(timeout) => timeout,
            None if is_memory_short => mqtt.connect_timeout,
            None => connection.stall_timeout(),
        };
        let due = connection.keep_alive.stalled_at(timeout, now)?;
        Some((due.min(now + mqtt.connect_timeout), Overdue::Packet))
    }

    /// What is due next for a connection, and when.
    fn connection_due(&self, key: ConnectionKey, now: Instant) -> Option<(Instant, Overdue)> {
        let connection = self.clients.connections.get(key)?;
        let settings = self.clients.generations.of(connection.generation);
        if connection.session.is_none() {
            if let Some(until) = self.load_deadline(connection, now) {
                return Some((until, Overdue::Load));
            }
            let due = connection.accepted_at + settings.zone(connection.zone).connect_timeout;
            if let Some(proxied) = self.cluster.proxied_state(key) {
                return Some((due + proxied.answer_grace?, Overdue::Proxy));
            }
            // The connect timeout does not apply while CONNECT is parked.
            return Some(if connection.is_waiting() {
                (due.max(now + PARKED_CHECK_INTERVAL), Overdue::Rate)
            } else {
                (due, Overdue::Connect)
            });
        }
        // Keep-alive is suspended while the connection is parked.
        let keep_alive = connection.keep_alive.due(now);
        let keep_alive = keep_alive.filter(|_| !connection.is_waiting());
        let waiting = connection.keep_alive.due(now);
        let waiting = waiting.filter(|_| connection.is_waiting());
        let packet = self.packet_due(connection, now);
        let packet = packet.filter(|_| !connection.is_waiting());
        let again = waiting.map(|due| due.max(now + PARKED_CHECK_INTERVAL));
        let rate = match connection.waiting() {
            Some(Wait::Rate(until) | Wait::Recovery(until) | Wait::Will(until)) => Some(until),
            _ => None,
        };
        let store_wait = match connection.pending.as_deref() {
            Some(pending) if pending.waiting == Some(Wait::Store) => pending.until,
            Some(_) | None => None,
        };
        let throttled = connection.throttled_until(now);
        let acks = connection.acks.as_ref();
        let acks = acks.map(|acks| {
            if acks.is_held() {
                (acks.since() + CONNACK_HOLD_MAX, Overdue::Subscriptions)
            } else {
                (acks.since() + settings.store_wait_max, Overdue::Disk)
            }
        });
        let session = connection
            .session
            .and_then(|key| self.clients.sessions.get(key));
        let granted = session.and_then(|session| session.grant()?.expires_at);
        let granted = granted.map(|at| self.info.clock.instant(at));
        let timeout = self.clients.listeners.of(connection.listener).send_timeout;
        let timeout = timeout.unwrap_or_else(|| connection.stall_timeout());
        let send = connection.pacing.stalled_since(now).map(|it| it + timeout);
        [
            keep_alive.map(|due| (due, Overdue::KeepAlive)),
            packet,
            again.map(|due| (due, Overdue::Rate)),
            rate.map(|due| (due, Overdue::Rate)),
            store_wait.map(|due| (due, Overdue::Rate)),
            throttled.map(|due| (due, Overdue::Rate)),
            acks,
            send.map(|due| (due, Overdue::Send)),
            granted.map(|due| (due, Overdue::Grant)),
        ]
        .into_iter()
        .flatten()
        .min_by_key(|(due, _)| *due)
    }

    fn session_timer(
        &mut self,
        key: SessionKey,
        links: Links<'_>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        if now < session.armed {
            return;
        }
        session.armed = UNARMED;
        self.clients.backpressure.recheck(key);
        if session.connection.is_none() {
            self.offline_timer(key, now, out);
        } else {
            // While nothing waits for a member of a group, the others are doing its work.
            let mut ids = session.subscriptions.as_slice().iter();
            if session.is_drained()
                && !(session.has_replays() || session.outbound.has_resends())
                && ids.any(|it| SubscriptionId::from_bits(*it).group().is_some())
            {
                session.outbound.postpone_growth(now);
            }
            // A client cannot acknowledge what has not reached it.
            let is_down = |it: LinkProgress| it.has_unacknowledged && it.idle >= LINK_DOWN_AFTER;
            if session.outbound.is_growth_due(now)
                && let Some(connection) = session.connection
                && (self
                    .clients
                    .connections
                    .get(connection)
                    .is_some_and(|it| it.congested)
                    || links(connection).is_some_and(is_down))
            {
                session.outbound.postpone_growth(now);
            }
            session.outbound.handle_timeout(now);
            self.expire_awaited_pubrels(key, now);
            self.retry(key, now, out);
            self.pump(key, now, out);
        }
        if let Some(due) = self.session_due(key, now) {
            self.clients.arm_session(key, due);
        }
    }

    /// Ends an offline session or publishes its will, if that is due.
    fn offline_timer(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let (session_end, will_due) = self.clients.deadlines_of(session);
        if session_end.is_some_and(|end| end <= now) {
            self.end_session_for(key, expiry_reason(session.expiry_source), now, out);
        } else if will_due.is_some_and(|due| due <= now) {
            self.publish_will(key, now);
        }
    }

    /// Forgets messages of a connected client whose PUBREL has not come in time.
    fn expire_awaited_pubrels(&mut self, key: SessionKey, now: Instant) {
        let limits = self.clients.inbound_limits(key);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let expired = session.inbound.expire(&limits, now) as u64;
        self.clients.counters.messages_dropped_await_pubrel_timeout += expired;
        if expired > 0 {
            self.clients.close_expired_exchanges(key);
        }
    }

    /// When something is due next for a session.
    pub(super) fn session_due(&self, key: SessionKey, now: Instant) -> Option<Instant> {
        let session = self.clients.sessions.get(key)?;
        if session.connection.is_some() {
            let released = self.clients.next_release_timeout(key, now);
            let retry = self.retry_interval(key);
            // Armed even with nothing in flight, so that deliveries need not arm a timer.
            let retry = retry.map(|interval| {
                let next = session.outbound.next_retry(interval, now);
                next.filter(|due| *due > now).unwrap_or(now + interval)
            });
            return released.into_iter().chain(retry).min();
        }
        let (session_end, will_due) = self.clients.deadlines_of(session);
        session_end.into_iter().chain(will_due).min()
    }

    /// The interval at which a 3.x client gets unacknowledged packets again; a 5.0 client never
    /// does on one connection, \[v5 4.4.0-1\].
    pub(super) fn retry_interval(&self, key: SessionKey) -> Option<Duration> {
        let interval = self.clients.settings.mqtt.retry_interval?;
        let connection = self.clients.sessions.get(key)?.connection?;
        let version = self.clients.connections.get(connection)?.version;
        (version != Version::V5).then_some(interval)
    }

    fn retry(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let Some(interval) = self.retry_interval(key) else {
            return;
        };
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = session.connection else {
            return;
        };
        // Do not retry packets that are still buffered or waiting for the store.
        let is_behind = |connection: &Connection| {
            connection.congested
                || connection
                    .acks
                    .as_ref()
                    .is_some_and(|acks| acks.has_delivery())
        };
        let state = self.clients.connections.get(connection);
        if state.is_none_or(is_behind) {
            return;
        }
        let mut again: Vec<(PacketId, Option<shard_session::Delivery>)> = Vec::new();
        session
            .outbound
            .retry(interval, now, |resend| match resend {
                Resend::Publish(id, delivery) => again.push((id, Some(delivery.clone()))),
                Resend::Pubrel(id) => again.push((id, None)),
            });
        for (id, delivery) in again {
            if let Some(delivery) = delivery {
                self.clients.send_again(connection, id, &delivery, now, out);
                continue;
            }
            let success = ReasonCode::Success;
            self.clients
                .send_ack(connection, AckKind::Pubrel, id, success, out);
        }
    }
}

/// What a connection's timer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Overdue {
    /// No CONNECT.
    Connect,
    /// The ack queue has waited too long for durability.
    Disk,
    /// CONNACK has waited too long for the automatic subscriptions.
    Subscriptions,
    /// The credentials have expired.
    Grant,
    /// The keep-alive interval has passed.
    KeepAlive,
    /// Its session can't be read, because the store is full or behind.
    Load,
    /// An incomplete packet makes no progress.
    Packet,
    /// The leader has not answered a proxied CONNECT.
    Proxy,
    /// A rate limit may have refilled, or a parked connection needs checking.
    Rate,
    /// The client is not reading.
    Send,
}

/// Check interval for an overdue connection after a pause of the process.
const GRACE_CHECK: Duration = Duration::from_millis(250);

/// How long a link with unacknowledged bytes must be idle to explain its client's silence.
const LINK_DOWN_AFTER: Duration = Duration::from_millis(500);

/// Check interval for a parked connection.
const PARKED_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Clients {
    /// The limits for what the session's client sends.
    pub(super) fn inbound_limits(&self, key: SessionKey) -> shard_session::InboundLimits {
        let limits = self.mqtt_of(key).inbound;
        let connection = self.sessions.connection_of(key);
        let connection = connection.and_then(|connection| self.connections.get(connection));
        let v5 = connection.is_some_and(|connection| connection.version == Version::V5);
        if v5 {
            return limits;
        }
        // 3.x has no Receive Maximum, and not reading the client would block its PUBRELs too. The
        // 65,535 packet ids are the bound.
        shard_session::InboundLimits {
            receive_max: u16::MAX,
            awaited_max: u32::MAX,
            ..limits
        }
    }

    /// Arms the session's timer for a newly awaited PUBREL.
    pub(super) fn arm_release(&mut self, key: SessionKey) {
        let latest = Inbound::latest_expiry(&self.mqtt_of(key).inbound, self.now);
        let armed = self.sessions.get(key).map(|session| session.armed);
        // An earlier timer covers this one too, which avoids a linear search for the first expiry.
        if armed.is_some_and(|armed| armed > latest)
            && let Some(at) = self.next_release_timeout(key, self.now)
        {
            self.arm_session(key, at);
        }
    }

    /// The next PUBREL timeout. There is none while the client is offline.
    fn next_release_timeout(&self, key: SessionKey, now: Instant) -> Option<Instant> {
        let limits = self.inbound_limits(key);
        let session = self.sessions.get(key)?;
        session.connection?;
        session.inbound.next_expiry(&limits, now)
    }
}
