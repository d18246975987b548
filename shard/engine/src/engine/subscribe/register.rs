//! Telling the owners of new subscriptions, and sending the reply once they confirm.

use core::time::Duration;

use shard_topics::{SessionIndex, SubscriptionId};
use wire_message::{FilterTarget, Instant, Qos};
use wire_mqtt::{Packet, PacketId, ReasonCode, ReasonCodes, ReasonProperties, Suback};

use crate::access::AclRequest;
use crate::admission::TenantTotal;
use crate::clients::{Clients, TimerId, Wait, limit};
use crate::engine::Engine;
use crate::interface::{
    ControlOutput, DeniedAction, DenyReason, MemoryPressure, Outputs, RingMessage,
};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::routing::Request;
use crate::subscribing::{Barriers, Confirmed, Item, Registration, Reply, SubscribeRequest};

impl Engine {
    /// Registers the next filters of a SUBSCRIBE; the rest follows in later turns.
    pub(crate) fn subscribe_slice(&mut self, key: SubscribeKey, now: Instant, out: &mut Outputs) {
        if self.start_items(key, out) {
            let next = now + Duration::from_nanos(1);
            self.clients.timers.schedule(next, TimerId::Subscribe(key));
        } else {
            self.handle_subscribe_reply(key, now, out);
        }
    }

    /// Registers a slice of filters, or claims their topics first. Returns whether more follow.
    pub(super) fn start_items(&mut self, key: SubscribeKey, out: &mut Outputs) -> bool {
        let slice = self.subscribing.next_slice(key, &self.clients.connections);
        let (positions, has_more) = slice.unwrap_or_default();
        for position in positions {
            let Some((session, filter)) = self.subscribing.claim_of(key, position) else {
                self.register_subscription(key, position, out);
                continue;
            };
            let owner = self.interest_handler().exclusive_owner(&filter);
            let index = SessionIndex(session.index());
            if owner == self.info.shard {
                let is_claimed = self.interest_handler().claim(&filter, owner, index);
                self.handle_claim_reply(key, position, is_claimed, out);
            } else {
                self.subscribing.expect(key, 1);
                let id = self.rings.register(Request::Claim(key, position));
                let request = RingMessage::ExclusiveClaim(id, Box::new(filter), index);
                self.rings.push(owner, request, out);
            }
        }
        has_more
    }

    /// Handles the result of an exclusive claim.
    pub(crate) fn handle_claim_reply(
        &mut self,
        key: SubscribeKey,
        position: usize,
        is_claimed: bool,
        out: &mut Outputs,
    ) {
        if is_claimed {
            self.register_subscription(key, position, out);
        } else {
            self.subscribing.refuse_claim(key, position);
        }
    }

    /// Adds a subscription to the local index and announces it. Delivery starts at once; SUBACK
    /// waits until no message can be missed.
    fn register_subscription(
        &mut self,
        key: SubscribeKey,
        position: usize,
        out: &mut Outputs,
    ) -> Option<()> {
        let pressure = self.clients.memory.pressure();
        let (session, registration, claim) = self
            .subscription_handler()
            .register(key, position, pressure)?;
        if let Registration::Refused(text, qos, limit) = &registration {
            self.clients.report_full(session, (text, *qos), *limit, out);
        }
        if let Some(filter) = claim {
            let index = SessionIndex(session.index());
            self.interest_handler()
                .release_exclusive(filter, index, out);
        }
        let id = match registration {
            Registration::Ended | Registration::Refused(..) => return None,
            Registration::Replaced(id) => id,
            Registration::Added(id, interested) => {
                self.clients.counters.client_subscribe += 1;
                if let Some(catch_up) = self.clients.cluster.catch_up_mut() {
                    catch_up.handle_subscription(SessionIndex(session.index()), id);
                }
                if let Some(interested) = interested {
                    let awaited =
                        self.interest_handler()
                            .announce(&interested, Request::Interest(key), out);
                    self.subscribing.expect(key, awaited);
                    self.join_group(id, out);
                }
                id
            }
        };
        // A granted subscription is no longer denied.
        if let Some(denied) = self.clients.filtered.denied_mut(session) {
            denied.track(id, self.router.index().target(id).filter());
            self.allow_subscription(session, id, out);
        }
        id.group()?;
        self.subscription_handler().rewrite_position(session, id);
        // SUBACK waits until the position in a stream is known.
        if self.with_streams(out, |it| it.start_reader(session, id, Some(key))) {
            self.subscribing.expect(key, 1);
        }
        Some(())
    }

    /// Gets a new member of a shared subscription what waits for absent ones.
    fn join_group(&mut self, id: SubscriptionId, out: &mut Outputs) {
        let Some(group) = id.group() else { return };
        self.backlog_handler().pull(group);
        let index = self.router.index();
        if let FilterTarget::Shared(name, filter) = index.target(id)
            && self.clients.gaps.note_group(
                index.group(group).hash(),
                name.as_str(),
                filter.as_str(),
            )
        {
            out.control(ControlOutput::GroupSeen);
        }
    }

    /// Counts one confirmation. The last one begins the next barrier, or triggers the reply and the retained replay.
    ///
    /// After a barrier, the messages that were retained earlier on other nodes have arrived too.
    pub(crate) fn handle_subscribe_reply(
        &mut self,
        key: SubscribeKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        match self.subscribing.confirm(key, self.cluster.is_joined()) {
            None => {}
            Some(Confirmed::Barrier {
                filters,
                is_replicated,
            }) => {
                for owner in self.interest_handler().owners_of_all(&filters) {
                    self.subscribing.expect(key, 1);
                    let id = self.rings.register(Request::Interest(key));
                    self.await_all_nodes((owner, id), is_replicated, out);
                }
                self.handle_subscribe_reply(key, now, out);
            }
            Some(Confirmed::Complete(request)) => self.finish_subscribing(&request, now, out),
        }
    }

    fn finish_subscribing(&mut self, request: &SubscribeRequest, now: Instant, out: &mut Outputs) {
        let session = request.session;
        match request.reply {
            Reply::Copy(id, _) => return self.clients.answer_operator(id, request, out),
            Reply::Operator(id) => self.clients.answer_operator(id, request, out),
            Reply::Suback(id) => self.clients.send_suback(id, request, out),
            Reply::Connack | Reply::None => {}
        }
        let properties = self.clients.rules.take_subscribe_properties(session);
        let properties: Vec<_> = properties
            .iter()
            .map(|(name, text)| (&**name, &**text))
            .collect();
        for item in request.items.iter().filter(|it| !it.code().is_error()) {
            self.event_handler().notify_subscribed(
                session,
                item.text(),
                item.subscription(),
                &properties,
            );
            if let Some((id, filter, current)) =
                self.subscription_handler().replay_of(session, item)
            {
                self.replay_handler().start(session, id, filter, current);
            }
        }
        match request.connection.map(|it| (it, request.reply)) {
            Some((key, Reply::Suback(_))) => {
                self.clients.resume_consumed(key, Wait::Subscribed, out);
            }
            Some((key, Reply::Connack)) => self.release_connack(key, now, out),
            Some((key, _)) => self.clients.resume(key, Wait::Subscribed, out),
            None => {}
        }
        // A replay must not overtake the broadcasts that have begun since the SUBSCRIBE.
        self.broadcast_handler().catch_up(session, out);
        self.pump(session, now, out);
    }

    /// Stores a session's subscriptions and marks them as persistent at their owners. Returns true
    /// if the connection is parked until all owners confirm.
    pub(crate) fn store_subscriptions(
        &mut self,
        connection: ConnectionKey,
        session: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let Some(number) = self.clients.sessions.stored(session) else {
            return false;
        };
        let request = SubscribeRequest {
            connection: Some(connection),
            session,
            reply: Reply::None,
            items: Vec::new(),
        };
        let key = self.subscribing.begin(request, Barriers::default());
        for (old, new) in self.subscription_handler().store_all(session, number) {
            let awaited = self
                .interest_handler()
                .announce(&new, Request::Interest(key), out);
            self.interest_handler().withdraw(&old, out);
            self.subscribing.expect(key, awaited);
        }
        self.handle_subscribe_reply(key, now, out);
        let waits = self.subscribing.is_pending(key);
        if waits {
            self.clients.park(connection, Wait::Subscribed);
        }
        waits
    }
}

impl Clients {
    /// Reports a subscription that memory pressure, the session's `own` limit or its tenant's has refused.
    fn report_full(
        &mut self,
        session: SessionKey,
        (text, qos): (&str, Qos),
        own: Option<&'static str>,
        out: &mut Outputs,
    ) {
        let limit = if self.lacks_memory(MemoryPressure::High) {
            limit::MEMORY
        } else {
            own.unwrap_or(limit::SUBSCRIPTIONS_TOTAL)
        };
        self.note_limit(session, limit, Some(text));
        self.count_refusal(session, TenantTotal::SubscriptionsRefused);
        let filter = self.acl_topic(session, text).into();
        let act = DeniedAction::Request(AclRequest::Subscribe { filter, qos });
        let why = (DenyReason::Limit, ReasonCode::QuotaExceeded);
        self.report_denial(|clients| clients.principal(session), act, why, out);
    }

    /// Sends SUBACK, \[v5 3.8.4-1\], \[v5 3.8.4-2\], \[v5 3.8.4-5\], \[v5 3.8.4-6\].
    fn send_suback(&mut self, packet_id: PacketId, request: &SubscribeRequest, out: &mut Outputs) {
        let is_own = |key: &_| {
            self.connections
                .get(*key)
                .is_some_and(|it| it.session == Some(request.session))
        };
        let Some(key) = request.connection.filter(is_own) else {
            return;
        };
        let codes: Vec<_> = request.items.iter().map(Item::code).collect();
        let suback = Suback {
            packet_id,
            properties: ReasonProperties::default(),
            codes: ReasonCodes::new(&codes),
        };
        self.counters.packets_suback_sent += 1;
        self.send_when_durable(key, &Packet::Suback(suback), out);
    }
}
