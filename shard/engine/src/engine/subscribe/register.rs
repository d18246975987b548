//! Registering validated subscriptions, and sending SUBACK once their owners confirm.

use shard_topics::{Mark, RetainHandling, SessionIndex, Subscription, SubscriptionId};
use store_model::StreamPosition;
use wire_message::{FilterTarget, Instant, Qos, TopicFilter};
use wire_mqtt::{Packet, ReasonCode, ReasonCodes, ReasonProperties, Suback};

use super::{Item, Progress, Reply, counts_as_wildcard, target};
use crate::access::AclRequest;
use crate::admission::{TenantPermit, TenantTotal};
use crate::clients::{Clients, Wait, is_session_state, limit};
use crate::engine::Engine;
use crate::interface::{
    ControlOutput, DeniedAction, DenyReason, Interested, MemoryPressure, Outputs,
};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::routing::Request;
use crate::routing::{is_system, text_as_indexed};

impl Engine {
    /// Handles the result of an exclusive claim.
    pub(crate) fn handle_claim_reply(
        &mut self,
        key: SubscribeKey,
        position: usize,
        claimed: bool,
        out: &mut Outputs,
    ) {
        if claimed {
            self.register_subscription(key, position, out);
        } else if let Some(progress) = self.subscribing.get_mut(key) {
            progress.items[position].code = ReasonCode::QuotaExceeded;
        }
    }

    /// Reports a subscription refused by a limit or by memory pressure.
    fn report_full(&mut self, session: SessionKey, text: &str, qos: Qos, out: &mut Outputs) {
        let clients = &mut self.clients;
        let own = clients.reached_subscription_limit(session, target(text));
        let limit = if clients.lacks_memory(MemoryPressure::High) {
            limit::MEMORY
        } else {
            own.unwrap_or(limit::SUBSCRIPTIONS_TOTAL)
        };
        clients.note_limit(session, limit, Some(text));
        clients.count_refusal(session, TenantTotal::SubscriptionsRefused);
        let filter = clients.acl_topic(session, text).into();
        let act = DeniedAction::Request(AclRequest::Subscribe { filter, qos });
        let why = (DenyReason::Limit, ReasonCode::QuotaExceeded);
        clients.report_denial(|clients| clients.principal(session), act, why, out);
    }

    /// Adds a subscription to the local index and announces it. Delivery starts at once; SUBACK
    /// waits until no message can be missed.
    pub(super) fn register_subscription(
        &mut self,
        key: SubscribeKey,
        position: usize,
        out: &mut Outputs,
    ) {
        let Some(progress) = self.subscribing.get(key) else {
            return;
        };
        let (session_key, item) = (progress.session, &progress.items[position]);
        let (text, mut subscription) = (item.text.clone(), item.subscription);
        subscription.persistent = self.clients.sessions.stored(session_key).is_some();
        let target = target(&text);
        let index = SessionIndex(session_key.index());
        let limit = self.clients.reached_subscription_limit(session_key, target);
        let Some(session) = self.clients.sessions.get_mut(session_key) else {
            // The session ended while its claim was pending.
            if subscription.exclusive {
                self.interest_handler()
                    .release_exclusive(target.filter().to_owned(), index, out);
            }
            return;
        };
        let known = self.router.index().find(target);
        let known = known.is_some_and(|id| self.router.index().subscription(id, index).is_some());
        let has_room = known
            || self.clients.memory.pressure() == MemoryPressure::Normal
                && limit.is_none()
                && session.permit().is_none_or(TenantPermit::add_subscription);
        if !has_room {
            self.report_full(session_key, &text, subscription.qos, out);
            self.set_code(key, position, ReasonCode::QuotaExceeded);
            if subscription.exclusive {
                self.interest_handler()
                    .release_exclusive(target.filter().to_owned(), index, out);
            }
            return;
        }
        let (mark, online) = (session.mark, session.connection.is_some());
        let wants_retained = wants_retained(target, subscription.retain_handling, known)
            && !matches!(progress.reply, Reply::Copy(..));
        self.clients.store.journal_mut().begin();
        let owes = wants_retained && is_session_state(&subscription);
        self.clients.sessions.write_subscription(
            &mut self.clients.store,
            session_key,
            &text,
            &subscription,
            owes,
        );
        let Some(session) = self.clients.sessions.get_mut(session_key) else {
            return;
        };
        let filters = self.router.index_mut();
        let subscribed = filters.subscribe(target, index, subscription);
        session.add_subscription(subscribed.id, counts_as_wildcard(target));
        if let Some(replays) = session.replays_mut() {
            replays.replace(subscribed.id);
        }
        if let Some(former) = subscribed.replaced {
            self.change_kind(session_key, target, (&former, &subscription), out);
        } else {
            if let Some(group) = subscribed.id.group().filter(|_| !online) {
                filters.group_mut(group).set_online(index, false);
            }
            let interested = Interested::new(
                target,
                mark,
                super::presence(online),
                self.clients.sessions.stored(session_key),
            );
            self.announce_item((key, position), subscribed.id, &interested, out);
            self.count_subscription(target, subscribed.id, out);
        }
        self.start_delivering(key, session_key, subscribed.id, out);
        if wants_retained && let Some(progress) = self.subscribing.get_mut(key) {
            progress.items[position].replay = Some(subscribed.id);
        }
    }

    /// Announces a new subscription to the owners of its filter, unless it reads a stream.
    fn announce_item(
        &mut self,
        (key, position): (SubscribeKey, usize),
        id: SubscriptionId,
        interested: &Interested,
        out: &mut Outputs,
    ) -> Option<()> {
        let progress = self.subscribing.get(key)?;
        let (session, start) = (progress.session, progress.items[position].start);
        if !self.streams.add_reader(
            (session, id),
            StreamPosition { id: 0, start },
            &self.clients.catalog,
            &mut self.router,
        ) {
            let awaited = self
                .interest_handler()
                .announce(interested, Request::Interest(key), out);
            self.subscribing.get_mut(key)?.awaited += awaited;
        }
        Some(())
    }

    /// Lifts an earlier denial of a granted subscription. If it reads a stream, SUBACK waits until its position is known.
    fn start_delivering(
        &mut self,
        key: SubscribeKey,
        session: SessionKey,
        id: SubscriptionId,
        out: &mut Outputs,
    ) {
        if let Some(denied) = self.clients.filtered.denied_mut(session) {
            denied.track(id, self.router.index().target(id).filter());
            self.allow_subscription(session, id, out);
        }
        if id.group().is_none() {
            return;
        }
        self.record_handler().rewrite_position(session, id);
        if self.with_streams(out, |it| it.start_reader(session, id, Some(key))) {
            self.expect_reply(key);
        }
    }

    /// Handles a change between plain and exclusive: removes the old record, which has a different
    /// key, and releases any claim.
    fn change_kind(
        &mut self,
        key: SessionKey,
        target: FilterTarget<'_>,
        (former, new): (&Subscription, &Subscription),
        out: &mut Outputs,
    ) {
        if former.exclusive == new.exclusive {
            return;
        }
        let filter = target.filter();
        let text = text_as_indexed(FilterTarget::Plain(filter), former);
        self.clients
            .sessions
            .write_unsubscription(&mut self.clients.store, key, text.into());
        if former.exclusive {
            self.interest_handler().release_exclusive(
                filter.to_owned(),
                SessionIndex(key.index()),
                out,
            );
        }
    }

    /// Counts a new subscription. A new member of a group also gets what waits for absent ones.
    fn count_subscription(
        &mut self,
        target: FilterTarget<'_>,
        id: SubscriptionId,
        out: &mut Outputs,
    ) {
        if let (Some(group), FilterTarget::Shared(name, filter)) = (id.group(), target)
            && self.clients.catalog.source(target).is_none()
        {
            self.backlog_handler().pull(group);
            let hash = self.router.index().group(group).hash();
            if self
                .clients
                .gaps
                .note_group(hash, name.as_str(), filter.as_str())
            {
                out.control(ControlOutput::GroupSeen);
            }
        }
        self.clients.counters.client_subscribe += 1;
        self.count_in_gauges(target);
    }

    /// Updates the gauges for a new or restored subscription.
    pub(crate) fn count_in_gauges(&mut self, target: FilterTarget<'_>) {
        let is_shared = matches!(target, FilterTarget::Shared(..));
        let is_system = is_system(target.filter());
        self.router.count_subscribed(is_shared, is_system);
        if is_system {
            self.event_handler().notify_system();
        }
    }

    fn set_code(&mut self, key: SubscribeKey, position: usize, code: ReasonCode) {
        if let Some(progress) = self.subscribing.get_mut(key) {
            progress.items[position].code = code;
        }
    }

    pub(super) fn expect_reply(&mut self, key: SubscribeKey) {
        if let Some(progress) = self.subscribing.get_mut(key) {
            progress.awaited += 1;
        }
    }

    /// Counts one reply. The last one triggers SUBACK and the retained replay.
    pub(crate) fn handle_subscribe_reply(
        &mut self,
        key: SubscribeKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(progress) = self.subscribing.get_mut(key) else {
            return;
        };
        assert!(progress.awaited > 0, "a reply is outstanding");
        progress.awaited -= 1;
        if progress.awaited > 0 || self.await_nodes(key, now, out) {
            return;
        }
        let Some(progress) = self.subscribing.remove(key) else {
            return;
        };
        match progress.reply {
            Reply::Copy(id, _) => return self.answer_operator(id, &progress, out),
            Reply::Operator(id) => self.answer_operator(id, &progress, out),
            Reply::Suback(_) => self.acknowledge_subscribe(&progress, out),
            Reply::Connack | Reply::None => {}
        }
        let rules = &mut self.clients.rules;
        let properties = rules.take_subscribe_properties(progress.session);
        let properties: Vec<_> = properties
            .iter()
            .map(|(name, text)| (&**name, &**text))
            .collect();
        for item in &progress.items {
            self.after_subscribing(progress.session, item, &properties);
        }
        match progress.connection.map(|it| (it, progress.reply)) {
            Some((key, Reply::Suback(_))) => {
                self.clients.resume_consumed(key, Wait::Subscribed, out);
            }
            Some((key, Reply::Connack)) => self.release_connack(key, now, out),
            Some((key, _)) => self.clients.resume(key, Wait::Subscribed, out),
            None => {}
        }
        // A replay must not overtake the broadcasts that have begun since the SUBSCRIBE.
        self.broadcast_handler().catch_up(progress.session, out);
        self.pump(progress.session, now, out);
    }

    /// Sends SUBACK, \[v5 3.8.4-1\], \[v5 3.8.4-2\], \[v5 3.8.4-5\], \[v5 3.8.4-6\].
    fn acknowledge_subscribe(&mut self, progress: &Progress, out: &mut Outputs) {
        let (Reply::Suback(packet_id), Some(key)) = (progress.reply, progress.connection) else {
            return;
        };
        let connection = self.clients.connections.get(key);
        if connection.is_none_or(|connection| connection.session != Some(progress.session)) {
            return;
        }
        let codes: Vec<ReasonCode> = progress.items.iter().map(|item| item.code).collect();
        let codes = ReasonCodes::new(&codes);
        let suback = Suback {
            packet_id,
            properties: ReasonProperties::default(),
            codes,
        };
        self.clients.counters.packets_suback_sent += 1;
        self.clients
            .send_when_durable(key, &Packet::Suback(suback), out);
    }

    fn after_subscribing(&mut self, session: SessionKey, item: &Item, properties: &[(&str, &str)]) {
        if item.code.is_error() {
            return;
        }
        self.event_handler()
            .notify_subscribed(session, &item.text, item.subscription, properties);
        let Some(id) = item.replay else { return };
        let filter = target(&item.text).filter();
        // While the reply waited, the subscription may have been replaced, or have ended and left its ID to another.
        if self.clients.sessions.get(session).is_some()
            && let Some(current) = self.router.subscription(id, session)
            && self.router.index().target(id).filter() == filter
        {
            self.replay_handler()
                .start(session, id, filter.to_owned(), current);
        }
    }

    /// Delays the reply until the local owners have propagated the filters to all nodes, which takes
    /// at most two barriers. Returns false if no wait is needed.
    ///
    /// Messages retained earlier on other nodes have arrived by then too.
    fn await_nodes(&mut self, key: SubscribeKey, now: Instant, out: &mut Outputs) -> bool {
        let is_in_cluster = self.cluster.is_joined();
        let progress = self.subscribing.get_mut(key);
        let Some(progress) = progress.filter(|one| is_in_cluster && one.reply != Reply::None)
        else {
            return false;
        };
        let is_stored = core::mem::take(&mut progress.needs_stored_barrier);
        if !is_stored && core::mem::replace(&mut progress.skips_barrier, true) {
            return false;
        }
        let accepted = progress.items.iter().filter(|item| !item.code.is_error());
        let filters: Vec<TopicFilter> = accepted
            .map(|item| target(&item.text).filter().to_owned())
            .collect();
        let owners = self.interest_handler().owners_of_all(&filters);
        if let Some(progress) = self.subscribing.get_mut(key) {
            progress.awaited = 1 + owners.len();
        }
        for owner in owners {
            let id = self.rings.register(Request::Interest(key));
            self.await_all_nodes((owner, id), is_stored, out);
        }
        // Release the initial count, which prevented completion before all requests were sent.
        self.handle_subscribe_reply(key, now, out);
        true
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
        let (Some(number), Some(state)) = (
            self.clients.sessions.stored(session),
            self.clients.sessions.get_mut(session),
        ) else {
            return false;
        };
        let before = core::mem::replace(&mut state.mark, Mark::Persistent);
        let ids = state.subscriptions.as_slice().to_vec();
        let key = self.subscribing.insert(Progress {
            connection: Some(connection),
            session,
            reply: Reply::None,
            items: Vec::new(),
            started: 0,
            awaited: 1,
            skips_barrier: false,
            needs_stored_barrier: false,
        });
        for id in ids.into_iter().map(SubscriptionId::from_bits) {
            self.record_handler()
                .store_subscription(session, number, id);
            self.record_handler().rewrite_position(session, id);
            let is_announced = before == Mark::Persistent && number.partition().is_none();
            // The reader of a stream or queue has announced no interest.
            if is_announced || self.streams.is_reader(session, id) {
                continue;
            }
            let target = self.router.index().target(id);
            let presence = super::presence(self.router.is_online_member(id, session));
            let old = Interested::new(target, before, presence, None);
            let new = Interested::new(target, Mark::Persistent, presence, Some(number));
            let awaited = self
                .interest_handler()
                .announce(&new, Request::Interest(key), out);
            self.interest_handler().withdraw(&old, out);
            if let Some(progress) = self.subscribing.get_mut(key) {
                progress.awaited += awaited;
            }
        }
        // Release the initial count, which prevented completion before all requests were sent.
        self.handle_subscribe_reply(key, now, out);
        let waits = self.subscribing.contains(key);
        if waits {
            self.clients.park(connection, Wait::Subscribed);
        }
        waits
    }
}

impl Clients {
    /// The per-session limit that prevents another subscription, if any.
    fn reached_subscription_limit(
        &self,
        key: SessionKey,
        target: FilterTarget<'_>,
    ) -> Option<&'static str> {
        let (mqtt, has) = (self.mqtt_of(key), &self.sessions.get(key)?.subscriptions);
        if has.len() >= mqtt.subscriptions_max as usize {
            return Some(limit::SUBSCRIPTIONS);
        }
        if self.streams.readers.is_full(key) && self.streams.catalog.source(target).is_some() {
            return Some("the limit on subscriptions to streams and queues");
        }
        let is_full = has.wildcards() >= mqtt.wildcard_subscriptions_max;
        (is_full && counts_as_wildcard(target)).then_some(limit::SUBSCRIPTIONS_WILDCARD)
    }
}

/// Whether a subscription gets the retained messages. `is_known` if it replaces one.
const fn wants_retained(
    target: FilterTarget<'_>,
    handling: RetainHandling,
    is_known: bool,
) -> bool {
    // [v5 3.3.1-9], [v5 3.3.1-10], [v5 3.3.1-11]; never for shared ones, section 4.8.2.
    !matches!(target, FilterTarget::Shared(..))
        && match handling {
            RetainHandling::Always => true,
            RetainHandling::IfNew => !is_known,
            RetainHandling::Never => false,
        }
}
