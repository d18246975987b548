//! Committing a turn's writes, and handling durability reports of the store and other shards.

use std::sync::Arc;

use store_model::{DiskPressure, Event, SharedAppend, StoreState};
use wire_message::{Instant, ShardId};
use wire_mqtt::{PacketId, ReasonCode};

use super::qos2_internal::StoredPublisher;
use crate::clients::{Connection, Wait};
use crate::engine::Engine;
use crate::engine::cluster::ShardEvent;
use crate::engine::receive::Step;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::metrics::RefusalCause;
use crate::persistence::{DurableWaiter, QueuedPacket, Watermarks};

impl Engine {
    /// Submits the turn's writes to the store and reports durability to the other shards. Call it
    /// after all other inputs of the turn.
    pub fn end_turn(&mut self, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        if self.cluster.is_replicated() {
            self.shard_event(ShardEvent::TurnEnds, now, out);
        } else {
            self.commit_turn(out);
        }
    }

    /// Whether writes wait for the shard to become idle. If so, the driver calls [`Self::handle_idle`] instead of sleeping.
    #[must_use]
    pub fn waits_for_idle(&self) -> bool {
        self.clients.store.journal().waits_for_idle()
    }

    /// No input is waiting, so the next [`Self::end_turn`] submits the writes that were kept for a larger commit. Replicated
    /// ones first wait for the commit that is under way.
    pub fn handle_idle(&mut self) {
        if !self.waits_for_idle() {
            return;
        }
        let journal = self.clients.store.journal_mut();
        if self.cluster.is_replicated() {
            journal.close_after_commit(self.clients.now);
        } else {
            journal.close_batch();
        }
    }

    /// Whether [`Self::next_offer`] may have an entry.
    pub fn has_offers(&mut self) -> bool {
        !self.clients.store.offers_mut().is_empty()
    }

    /// Takes the oldest new entry of an action buffer, for the driver to pass to its action. One that stays here reaches
    /// the action through the store.
    pub fn next_offer(&mut self) -> Option<Arc<SharedAppend>> {
        self.clients.store.offers_mut().pop()
    }

    /// Actions have confirmed entries that this shard [awaits](SharedAppend::await_confirmation).
    pub fn handle_confirmations(&mut self, now: Instant) {
        self.clients.store.journal_mut().note_confirmations(now);
    }

    pub(crate) fn commit_turn(&mut self, out: &mut Outputs) {
        self.shard_event(ShardEvent::Committing, self.clients.now, out);
        if let Some(is_behind) = self.clients.store.poll_behind() {
            let place = (self.info.shard, self.info.shards);
            self.rings.notify_behind(place, is_behind, out);
        }
        if !self.clients.store.journal().is_submitted() {
            self.submit_batches(out);
        }
        if self.clients.has_reads() {
            self.clients.issue_reads(out);
        }
        self.clients.store.report_durable(out);
    }

    fn submit_batches(&mut self, out: &mut Outputs) {
        let (now, clients) = (self.clients.now, &mut self.clients);
        // A read sees only submitted writes.
        if clients.has_reads() || self.stopping.has_begun() {
            clients.store.journal_mut().flush();
        }
        let submitted = clients.store.journal_mut().end_turn(now, out);
        clients.counters.store_batches += submitted.batches;
        clients.counters.store_operations += submitted.operations;
        clients.counters.store_skipped += submitted.skipped;
        if let Some(through) = submitted.durable {
            self.handle_journal_event(Event::Durable { through }, now, out);
            self.settle(now, out);
        }
    }

    /// Whether [`Self::end_turn`] has writes or reads to submit.
    pub(crate) fn has_turn_to_end(&self) -> bool {
        let journal = self.clients.store.journal();
        journal.has_work()
            || (journal.is_submitted() || journal.next_timeout().is_some())
                && self.clients.has_reads()
    }

    /// Handles an event from the store.
    pub(crate) fn handle_store(&mut self, event: Event, now: Instant, out: &mut Outputs) {
        if let Event::Space(space) = event {
            let quota = self.clients.store.quota_mut();
            quota.set_budget(space.budget_bytes);
        }
        self.clients.exchange_quota();
        if self.cluster.is_replicated() {
            self.shard_event(ShardEvent::Store(event), now, out);
        } else if let Event::Durable { through } = event {
            let through = self
                .clients
                .store
                .journal_mut()
                .store_reported(through, now);
            self.handle_journal_event(Event::Durable { through }, now, out);
        } else {
            self.handle_journal_event(event, now, out);
        }
    }

    pub(crate) fn handle_journal_event(&mut self, event: Event, now: Instant, out: &mut Outputs) {
        match event {
            Event::Answer(id, answer) => self.handle_read(id, answer, now, out),
            Event::Durable { through } => {
                let was_congested = self.clients.store.journal().holds(false);
                let reached = self.clients.store.durable(through);
                self.has_long_work |= !self.broadcasts.is_empty();
                self.handle_durable(self.info.shard, reached.0, now, out);
                if was_congested {
                    self.resume_store_waiters(out);
                }
            }
            Event::Space(space) => self.set_disk_pressure(space.pressure, out),
            Event::State(state) => {
                self.clients.store.journal_mut().set_state(state);
                self.has_long_work |= !self.broadcasts.is_empty();
                match state {
                    StoreState::Failed => self.stored_publisher().release_after_store_failure(),
                    StoreState::Full => {}
                    StoreState::Healthy => self.resume_store_waiters(out),
                }
            }
        }
    }

    /// Applies the disk pressure of this node or, in a cluster, of all nodes.
    pub(crate) fn set_disk_pressure(&mut self, pressure: DiskPressure, out: &mut Outputs) {
        let journal = self.clients.store.journal_mut();
        if journal.pressure() != pressure {
            journal.set_pressure(pressure, self.clients.now);
            self.resume_store_waiters(out);
        }
    }

    /// Resumes the waiters for the writes of `shard` up to `through`, which are durable.
    pub(crate) fn handle_durable(
        &mut self,
        shard: ShardId,
        through: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.store.waiters_mut().reach(shard, through);
        while let Some(waiter) = self.clients.store.waiters_mut().next_ready(shard) {
            match waiter {
                DurableWaiter::Connection(key) => {
                    self.advance_ack_queue(key, now, out);
                    self.resume_after_acks(key, out);
                }
                DurableWaiter::Deferred(key) => self.clients.write_deferred(key, out),
                DurableWaiter::InboundLink(key) => {
                    self.shard_event(ShardEvent::LinkDurable(key), now, out);
                }
                DurableWaiter::Internal(key) => self.internal.make_ready(key),
                DurableWaiter::Stream(index) => self.with_streams(out, |it| it.wake_leader(index)),
                DurableWaiter::Parked => self.resume_store_waiters(out),
            }
        }
    }

    /// Handles a change in another shard's store congestion.
    pub(crate) fn handle_store_lag(&mut self, from: ShardId, is_behind: bool, out: &mut Outputs) {
        self.rings.set_behind(from, is_behind);
        if !is_behind {
            self.resume_store_waiters(out);
        }
    }

    /// Resumes the publishes parked for the store, unless it is still congested.
    pub(crate) fn resume_store_waiters(&mut self, out: &mut Outputs) {
        if self.clients.store.journal().is_congested() {
            return;
        }
        for key in self.clients.store.take_parked() {
            self.clients.resume(key, Wait::Store, out);
        }
        self.unblock_internal();
    }

    /// What the PUBREC of a repeated message waits for.
    pub(crate) fn duplicate_watermarks(&self, key: SessionKey, id: PacketId) -> Watermarks {
        let mut waits = self.clients.exchange_watermarks(key, id);
        if self.cluster.is_replicated() {
            let is_in_outbox =
                self.clients.sessions.stored(key).is_some() && !self.clients.rules.is_active();
            waits.join(&self.cluster.unconfirmed(is_in_outbox));
        }
        waits
    }

    /// Sends the CONNACK that has waited for the automatic subscriptions, once they are durable.
    pub(crate) fn release_connack(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let session = self.clients.session_of(key).map(|(session, _)| session);
        let is_stored = session.is_some_and(|it| self.clients.sessions.stored(it).is_some());
        let written = if is_stored {
            self.clients.store.waits_written()
        } else {
            Watermarks::NONE
        };
        let waits = self.clients.if_strict(key, written);
        if let Some(acks) = self
            .clients
            .connections
            .get_mut(key)
            .and_then(|it| it.acks.as_mut())
        {
            acks.release(&waits);
            self.advance_ack_queue(key, now, out);
        }
    }

    /// Sends the packets at the front of the ack queue whose watermarks are durable.
    pub(super) fn advance_ack_queue(
        &mut self,
        key: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        let clients = &mut self.clients;
        loop {
            let Some(connection) = clients.connections.get_mut(key) else {
                return;
            };
            let Some(acks) = connection.acks.as_mut().filter(|it| !it.is_held()) else {
                return;
            };
            let Some(waits) = acks.front() else {
                connection.acks = None;
                return;
            };
            if let Some(unmet) = clients.store.unmet(waits) {
                acks.restart(now);
                let waiter = DurableWaiter::Connection(key);
                clients.store.register(unmet, waiter);
                clients.arm_connection(key, now + clients.settings.store_wait_max);
                return;
            }
            let start = out.bytes.len();
            let Some(packet) = acks.pop(&mut out.bytes) else {
                return;
            };
            // Other packets were counted as sent when they were queued.
            let received_at = match packet {
                QueuedPacket::Publish(id) => clients.received_at(key, id),
                QueuedPacket::Bytes(_)
                | QueuedPacket::Connack(_)
                | QueuedPacket::Qos0(_)
                | QueuedPacket::SubscriptionAck(_)
                | QueuedPacket::Puback(..)
                | QueuedPacket::Pubacks(_) => None,
            };
            let received_at = received_at.unwrap_or(now);
            clients.send_timed(key, received_at, now, |clients| {
                clients.send_queued(key, packet, start, out);
            });
            match packet {
                QueuedPacket::Connack(_) => {
                    self.start_deliveries(key, now, out);
                    return self.advance_ack_queue(key, now, out);
                }
                QueuedPacket::SubscriptionAck(_) => {
                    if let Some(session) = self.clients.connections.get(key).and_then(|c| c.session)
                    {
                        self.pump(session, now, out);
                    }
                    return self.advance_ack_queue(key, now, out);
                }
                QueuedPacket::Puback(..) => clients.count_acknowledged(key, 1),
                QueuedPacket::Pubacks(count) => clients.count_acknowledged(key, count),
                QueuedPacket::Bytes(_) | QueuedPacket::Qos0(_) | QueuedPacket::Publish(_) => {}
            }
        }
    }

    /// Resumes reading a connection once its ack queue has room.
    pub(crate) fn resume_after_acks(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let connection = self.clients.connections.get(key);
        let acks = connection.and_then(|connection| connection.acks.as_ref());
        if !acks.is_some_and(|acks| acks.is_full()) {
            self.clients.resume(key, Wait::Sent, out);
        }
    }

    /// Starts deliveries after CONNACK has been sent.
    fn start_deliveries(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        connection.connack_queued = false;
        connection.congested = connection.unsent > connection.unsent_max;
        if let Some(session) = connection.session {
            self.pump(session, now, out);
        }
    }

    /// Parks any packet of a stored session while the journal is overfull, and disconnects the
    /// client on timeout.
    pub(crate) fn waits_for_store(
        &mut self,
        key: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        if !self.clients.store.journal().is_overfull() {
            return None;
        }
        let (session, _) = self.clients.session_of(key)?;
        self.clients.sessions.stored(session)?;
        if self.clients.is_refused_by_store(key) {
            self.clients.counters.store_refused += 1;
            return Some(self.disconnect(key, ReasonCode::QuotaExceeded, now, out));
        }
        Some(self.clients.park_for_store(key, now))
    }

    /// When a CONNECT that waits for its session is refused. A store that keeps up is waited for longer.
    pub(crate) fn load_deadline(&self, connection: &Connection, now: Instant) -> Option<Instant> {
        let pending = connection.pending.as_deref()?;
        let until = pending
            .until
            .filter(|_| pending.waiting == Some(Wait::Loaded))?;
        (now < until || self.clients.store.journal().is_congested() || self.cluster.is_replicated())
            .then_some(until)
    }

    /// Refuses a CONNECT whose session could not be read in time.
    pub(crate) fn refuse_unloaded(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        self.clients.counters.store_refused += 1;
        let reason = if self.cluster.is_replicated() {
            ReasonCode::ServerUnavailable
        } else {
            ReasonCode::QuotaExceeded
        };
        let (cause, detail) = (
            RefusalCause::Unavailable,
            "its session was not read in time",
        );
        self.clients
            .report_failed(key, (cause, Some(reason)), detail, out);
        self.send_refusal(key, reason, None, now, out);
    }

    pub(crate) const fn stored_publisher(&mut self) -> StoredPublisher<'_> {
        StoredPublisher {
            info: &self.info,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            internal: &mut self.internal,
        }
    }
}
