//! Sends a PUBLISH that has passed all checks on its way: delayed, retained, to the outbox, or to its subscribers.

use wire_message::{Instant, MessageRef, Qos};
use wire_mqtt::{Publish, ReasonCode};

use super::route::{Routed, Scope};
use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{Outputs, Retaining};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;
use crate::routing::{Envelope, PinnedRoute, RouteWaiter};

impl Engine {
    /// Delays an authorized PUBLISH, or retains and routes it.
    pub(super) fn dispatch_publish(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        message: MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let is_kept = publish.retain || self.is_delayed_topic(message.topic);
        if let Some(step) = self.hold_back_publish((key, session), publish, &message, now, out) {
            return step;
        }
        if is_kept && self.clients.store.journal().holds_publishers() {
            if !publish.payload.is_empty() || self.is_delayed_topic(message.topic) {
                return self.clients.park_for_budget(key, now);
            }
            // Deleting a retained message frees space.
            if self.clients.store.journal().is_congested() {
                return self.clients.park_for_store(key, now);
            }
        }
        if self.waits_for_outbox(session, &message) {
            return self.clients.park_for_budget(key, now);
        }
        if let Some(step) = self.delay_publish(key, session, publish, &message, now, out) {
            return step;
        }
        let mut envelope = Envelope::borrowed(message, now);
        let mut retained = Watermarks::NONE;
        if publish.retain {
            match self.retain(key, (publish, Retaining::Client), &mut envelope, now, out) {
                Err(step) => return step,
                Ok(waits) => retained = waits,
            }
        }
        if publish.retain && self.awaits_retained_copy((key, session), publish.qos, &retained) {
            return self.clients.park_for_store(key, now);
        }
        let silent = self.clients.settings.retained.clear_is_silent;
        if publish.retain && publish.payload.is_empty() && silent {
            let outcome = (ReasonCode::Success, retained);
            return self.finish_publish((key, session), publish, &message, outcome, now, out);
        }
        if let Some(waits) = self.commit_to_outbox(session, publish, &mut envelope) {
            retained.join(&waits);
            let outcome = (ReasonCode::Success, retained);
            return self.finish_publish((key, session), publish, &message, outcome, now, out);
        }
        self.route_publish(
            (key, session),
            publish,
            (&mut envelope, &retained),
            now,
            out,
        )
    }

    /// Completes a QoS 2 PUBLISH that its subscribers got before a crash.
    pub(super) fn finish_repeated(
        &mut self,
        ids @ (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let mut waits = Watermarks::NONE;
        if let Some(received_at) = self.clients.unretained_since(session, publish)
            && let Some(id) = publish.packet_id
            && !self.is_delayed_topic(message.topic)
        {
            let mut envelope = Envelope::borrowed(
                MessageRef {
                    received_at,
                    ..*message
                },
                now,
            );
            self.clients.store.journal_mut().begin();
            waits = match self.retain(key, (publish, Retaining::Repeated), &mut envelope, now, out)
            {
                Ok(waits) => waits,
                Err(step) => return step,
            };
            self.clients.note_retained_again(session, id, &waits);
        }
        self.finish_publish(
            ids,
            publish,
            message,
            (ReasonCode::Success, waits),
            now,
            out,
        )
    }

    /// Routes a PUBLISH, whose acknowledgement also waits for `retained`.
    fn route_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        (envelope, retained): (&mut Envelope<'_>, &Watermarks),
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let message = *envelope.message();
        if publish.qos == Qos::ExactlyOnce {
            envelope.dedup = self.clients.dedup_tag_for(session, publish, now);
        }
        envelope.is_urgent = self.clients.is_strict(key);
        envelope.waiting_publisher = envelope.is_urgent.then_some(key);
        envelope.is_new = true;
        let pinned = self.take_pinned_route(key);
        match self.route(envelope, pinned.as_deref(), Scope::All, now, out) {
            Routed::Sent(any, mut waits) => {
                self.clients.count_published(&message, any);
                if !any && !self.clients.rules.is_active() {
                    self.clients.note_unmatched(&message, false);
                }
                waits.join(retained);
                if let Some(dedup_tag) = &envelope.dedup {
                    self.clients.note_exchange(session, dedup_tag, &waits);
                }
                // [v5 3.4.2.1]: tell an MQTT 5 publisher if there are no subscribers.
                let none = ReasonCode::NoMatchingSubscribers;
                let reason = if any { ReasonCode::Success } else { none };
                self.finish_publish((key, session), publish, &message, (reason, waits), now, out)
            }
            Routed::Behind => {
                if let Some(connection) = self.clients.connections.get_mut(key) {
                    connection.pending_mut().route = pinned;
                }
                self.clients.park_for_budget(key, now)
            }
            Routed::NoRoom(shard) => {
                if let Some(connection) = self.clients.connections.get_mut(key) {
                    connection.pending_mut().route = pinned;
                }
                self.rings.wait(shard, key);
                self.clients.park(key, Wait::Room);
                Step::Parked
            }
            Routed::Unknown => {
                self.clients.park(key, Wait::Route);
                let topic = envelope.message().topic.to_owned();
                self.query_route(&topic, RouteWaiter::Connection(key), false, out);
                Step::Parked
            }
        }
    }

    /// Takes the route that the packet has waited for, and passes those for the next packets to the cache.
    fn take_pinned_route(&mut self, key: ConnectionKey) -> Option<Box<PinnedRoute>> {
        let pending = self.clients.connections.get_mut(key)?.pending.as_mut()?;
        if let Some(prefetch) = pending.prefetch.take() {
            let (routes, index) = self.router.routes_mut();
            routes.set_prefetch(prefetch.routes, index);
        }
        pending.route.take()
    }
}
