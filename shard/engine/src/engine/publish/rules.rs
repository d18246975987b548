//! Applying what rules produce: the engine's side of the tap.
//!
//! The messages that follow from one publish form a job. They are routed one after the other, at once if possible and
//! otherwise through the internal publishes. While a client's job waits, its connection is not read and its acknowledgement is held
//! back, which keeps the order per publisher and bounds the number of jobs.

use std::sync::Arc;

use shard_rules::{Client, EventKind};
use store_model::Operation;
use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos};
use wire_mqtt::{PacketId, Publish, ReasonCode};

use super::delayed::DelayError;
use super::job::{Job, Requester};
use super::route::{Routed, Scope};
use crate::clients::{API_CLIENT, Clients, EventClient, Wait, describe, limit};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{AdminReply, ControlOutput, ControlRequestId, MemoryPressure, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::PUMP_MESSAGES_MAX;
use crate::metrics::Discard;
use crate::persistence::Watermarks;
use crate::routing::Envelope;
use crate::rules::{
    FROM_MESSAGE_EVENT, Lineage, Origin, PendingAction, Publisher, Republication, RuleEffects,
    RuleReport, RuleSet, sparkplug,
};

/// The acknowledgement of a PUBLISH.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ack {
    pub(super) qos: Qos,
    pub(super) packet_id: Option<PacketId>,
    pub(super) reason: ReasonCode,
}

impl Clients {
    /// Adds the certificate of a Sparkplug birth. Like a client's retained message, it is not kept while memory is short.
    fn add_certificate(&mut self, message: &MessageRef<'_>, effects: &mut RuleEffects) {
        if self.settings.retained.is_sparkplug_aware
            && let Some(certificate) = sparkplug::certificate_of(message)
            && !self.lacks_memory(MemoryPressure::High)
        {
            effects.republications.push_back(certificate);
        }
    }

    /// Handles a republication that is stored for later, or refused.
    fn complete_action(
        &mut self,
        action: Option<Box<PendingAction>>,
        stored: Result<Watermarks, DelayError>,
        job: &mut Job,
    ) {
        let refusal = stored.map(|it| job.waits.join(&it)).err();
        self.counters.messages_dropped += u64::from(refusal.is_some());
        if let Some(action) = action {
            let (refusal, journal) = (refusal.map(DelayError::reason), self.store.journal());
            self.rules
                .complete(&action, refusal, (journal, self.now), &mut job.effects);
        }
    }

    /// Hands buffer entries to the store and their actions, and reports to the control side. Returns what must be durable.
    fn flush(
        &mut self,
        effects: &mut RuleEffects,
        is_replicated: bool,
        out: &mut Outputs,
    ) -> Watermarks {
        let before = self.store.journal().operations();
        for append in effects.appends.drain(..) {
            if self.store.journal().is_on() {
                // The broker's own buffers have no bridge, and a cluster node's bridges read only what is stored.
                let is_offered = !append.action.starts_with('$') && !is_replicated;
                self.store.write_entry(append, is_offered);
            } else {
                effects.reports.push(RuleReport::Append(append));
            }
        }
        for report in effects.reports.drain(..) {
            if let RuleReport::BufferFull(buffer) = &report {
                self.counters.discard(Discard::BufferFull, 1, buffer);
            } else {
                out.control(ControlOutput::Rule(report));
            }
        }
        self.store.waits_since(before)
    }
}

impl Engine {
    /// Installs a new rule set.
    pub(crate) fn change_rules(&mut self, set: Arc<RuleSet>, out: &mut Outputs) {
        let former = RuleReport::Replaced(self.clients.rules.replace(set));
        self.update_tapped_topics();
        self.clients.update_fast_path();
        out.control(ControlOutput::Rule(former));
    }

    /// Selects the rules for a client's message before it is routed. Holds or refuses it if their outputs have no room.
    pub(super) fn admit_to_rules(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        let clients = &mut self.clients;
        let (rules, journal) = (&mut clients.rules, clients.store.journal());
        let (session, connection) = (clients.sessions.get(session)?, clients.connections.get(key));
        if let Some(publishers) = &rules.state.set.publishers {
            let view = EventClient::new(session, connection);
            publishers.remember(message.publisher, &view.client());
        }
        if !rules.select(message.topic) {
            return None;
        }
        if !self.internal.has_room() {
            return Some(self.clients.park_for_store(key, now));
        }
        if publish.qos == Qos::AtMostOnce {
            return None;
        }
        let is_congested = journal.holds_publishers() && rules.selects_buffer();
        let is_refused = !is_congested && rules.may_refuse() && {
            let view = EventClient::new(session, connection);
            let input = (&view.client(), message);
            let buffer = rules.refusing_buffer(input, Lineage::root(true), (journal, now));
            buffer.is_some()
        };
        if is_congested || self.waits_for_leaders() {
            return Some(self.clients.park_for_budget(key, now));
        }
        is_refused.then(|| self.refuse_over_limit(key, publish, limit::ACTION_BUFFER, now, out))
    }

    /// A buffer that an API or delayed message would write to, if the limit on unconfirmed messages is reached.
    fn backlogged_buffer(&mut self, message: &MessageRef<'_>) -> Option<Arc<str>> {
        let is_behind =
            !self.cluster.has_room_for_addressed() || self.clients.store.journal().is_exhausted();
        let rules = &mut self.clients.rules;
        if !is_behind || message.qos == Qos::AtMostOnce || !rules.select(message.topic) {
            return None;
        }
        rules
            .selected()
            .find_map(|it| Some(Arc::clone(&it.buffers().next()?.name)))
    }

    /// The full buffer that refuses a message of the API or a delayed one, which has an `origin` if a rule published it.
    pub(crate) fn refusing_buffer(
        &mut self,
        message: &MessageRef<'_>,
        origin: Option<&Origin>,
        now: Instant,
    ) -> Option<Arc<str>> {
        if let Some(buffer) = self.backlogged_buffer(message) {
            return Some(buffer);
        }
        let clients = &mut self.clients;
        let rules = &mut clients.rules;
        if !(rules.is_active() && rules.select(message.topic) && rules.may_refuse()) {
            return None;
        }
        let author = clients.publisher_of(message.publisher);
        let mut client = client_of(message, author.as_deref());
        let mut lineage = Lineage::root(message.qos != Qos::AtMostOnce);
        if let Some(origin) = origin {
            let (rule, inherited) = origin.as_ref()?;
            (client.id, lineage) = (&**rule, *inherited);
        }
        if !lineage.is_acknowledged {
            return None;
        }
        let (rules, journal) = (&mut clients.rules, clients.store.journal());
        rules.refusing_buffer((&client, message), lineage, (journal, now))
    }

    /// Runs the rules that [`Self::admit_to_rules`] selected, and acknowledges when their outputs are durable too.
    pub(super) fn tap_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        (message, dup): (&MessageRef<'_>, bool),
        (ack, waits): (Ack, Watermarks),
        now: Instant,
        out: &mut Outputs,
    ) {
        // Earlier events of the client come first in an action's buffer.
        if self.clients.rules.is_dirty {
            self.flush_events(out);
        }
        let mut job = Job::new(RuleEffects::default(), waits, Requester::Client(key, ack));
        self.clients.add_certificate(message, &mut job.effects);
        let clients = &mut self.clients;
        let (rules, journal) = (&mut clients.rules, clients.store.journal());
        if let Some(session) = clients.sessions.get(session) {
            let view = EventClient::new(session, clients.connections.get(key));
            let described = shard_rules::Message {
                dup,
                ..describe(message, journal.clock(), now)
            };
            let is_dropped = ack.reason == ReasonCode::NoMatchingSubscribers;
            let how = (Lineage::root(ack.qos != Qos::AtMostOnce), is_dropped);
            let effects = &mut job.effects;
            let is_consumed =
                rules.run_selected((&view.client(), &described), how, (journal, now), effects);
            if is_dropped {
                clients.note_unmatched(message, is_consumed);
            }
        }
        if !self.advance_job(job, now, out) {
            self.clients.park(key, Wait::Rules);
        }
    }

    /// Runs the rules on an internal publish after it has been routed.
    pub(super) fn tap_internal(
        &mut self,
        (message, author): (&MessageRef<'_>, Option<Arc<Publisher>>),
        (any, waits): (bool, Watermarks),
        (mut job, after): (Option<Box<Job>>, Vec<Operation>),
        now: Instant,
        out: &mut Outputs,
    ) {
        let job = if let Some(mut job) = job.take_if(|it| !it.is_at_input) {
            job.waits.join(&waits);
            job.has_matched |= any;
            if let Requester::Internal(operations) = &mut job.requester {
                operations.extend(after);
            }
            let origin = job.current.take();
            self.tap_republished(message, origin, any, &mut job.effects);
            *job
        } else {
            let requester = job.map_or(Requester::Internal(after), |it| it.requester);
            if let Requester::Api(id, index) = requester
                && !any
            {
                self.internal.api.note_unmatched(id, index);
            }
            let mut job = Job::new(RuleEffects::default(), waits, requester);
            self.clients.add_certificate(message, &mut job.effects);
            let is_system = message.topic.as_str().starts_with("$SYS/");
            let author = author.or_else(|| self.clients.publisher_of(message.publisher));
            let client = client_of(message, author.as_deref());
            let lineage = Lineage::root(message.qos != Qos::AtMostOnce);
            let how = (lineage, !any && !is_system);
            self.tap_own((&client, message), how, &mut job.effects);
            job
        };
        self.advance_job(job, now, out);
    }

    /// Runs the rules on a message that a rule published. `any` is whether it had a subscriber.
    fn tap_republished(
        &mut self,
        message: &MessageRef<'_>,
        origin: Origin,
        any: bool,
        effects: &mut RuleEffects,
    ) {
        self.clients.add_certificate(message, effects);
        if let Some((rule, lineage)) = origin {
            let client = Client {
                id: &rule,
                ..Client::default()
            };
            self.tap_own((&client, message), (lineage, !any), effects);
        }
    }

    /// Selects and runs the rules for a message that the broker itself published.
    fn tap_own(
        &mut self,
        (client, message): (&Client<'_>, &MessageRef<'_>),
        (lineage, is_dropped): (Lineage, bool),
        effects: &mut RuleEffects,
    ) {
        let clients = &mut self.clients;
        let (rules, journal, now) = (&mut clients.rules, clients.store.journal(), clients.now);
        let raises_event = is_dropped
            && message.publisher != FROM_MESSAGE_EVENT
            && rules.wants(EventKind::Dropped);
        let is_consumed = (rules.select(message.topic) || raises_event) && {
            let message = describe(message, journal.clock(), now);
            let how = (lineage, raises_event);
            rules.run_selected((client, &message), how, (journal, now), effects)
        };
        if is_dropped {
            clients.note_unmatched(message, is_consumed);
        }
    }

    /// Applies what rules have produced on another thread, and answers `request_id` when that is durable.
    pub(crate) fn apply_effects(
        &mut self,
        request_id: ControlRequestId,
        mut effects: RuleEffects,
        now: Instant,
        out: &mut Outputs,
    ) {
        for Republication { message, .. } in &mut effects.republications {
            // That thread has no clock in common with the shard.
            let made = (**message).as_ref();
            let expiry = Expiry::after(made.expiry.remaining_s(made.received_at), now);
            let stamped = MessageRef {
                expiry,
                received_at: now,
                ..made
            };
            *message = Arc::new(stamped.to_message());
        }
        let waits = if effects.is_node_local {
            self.clients
                .flush(&mut effects, self.cluster.is_replicated(), out)
        } else {
            Watermarks::NONE
        };
        let job = Job::new(effects, waits, Requester::Control(request_id));
        self.advance_job(job, now, out);
    }

    /// Submits the buffer entries and reports that events have produced.
    fn flush_events(&mut self, out: &mut Outputs) {
        if self.cluster.is_replicated() {
            let mut appends = core::mem::take(&mut self.clients.rules.state.pending.appends);
            self.send_rule_outputs(&mut appends, out);
        }
        let mut pending = core::mem::take(&mut self.clients.rules.state.pending);
        self.clients
            .flush(&mut pending, self.cluster.is_replicated(), out);
        self.clients.rules.state.pending = pending;
    }

    /// Applies the effects of the events that this call has raised.
    pub(crate) fn settle_events(&mut self, now: Instant, out: &mut Outputs) {
        while core::mem::take(&mut self.clients.rules.is_dirty) {
            self.flush_events(out);
            let state = &mut self.clients.rules.state;
            if !state.has_event_job && !state.pending.is_empty() {
                state.has_event_job = true;
                let effects = core::mem::take(&mut state.pending);
                let job = Job::new(effects, Watermarks::NONE, Requester::Events);
                self.advance_job(job, now, out);
            }
        }
    }

    /// Routes a job's messages as far as possible; false if the rest waits in the internal publishes.
    fn advance_job(&mut self, mut job: Job, now: Instant, out: &mut Outputs) -> bool {
        for routed in 0.. {
            if !job.effects.appends.is_empty() || !job.effects.reports.is_empty() {
                let sent = self.send_rule_outputs(&mut job.effects.appends, out);
                job.waits.join(&sent);
                let is_replicated = self.cluster.is_replicated();
                job.waits
                    .join(&self.clients.flush(&mut job.effects, is_replicated, out));
            }
            let Some(Republication {
                message,
                origin,
                pending,
            }) = job.effects.republications.pop_front()
            else {
                break;
            };
            let mut envelope = Envelope::shared(&message, now);
            let client = origin.as_ref().map_or("", |(rule, _)| rule);
            let Ok(changed) = self.clients.admit_message(client, envelope.message()) else {
                self.clients
                    .complete_action(pending, Err(DelayError::Topic), &mut job);
                continue;
            };
            if let Some(changed) = &changed {
                envelope = Envelope::shared(changed, now);
            }
            if self.is_delayed_topic(envelope.message().topic) {
                let stored = self.delay(envelope.message(), (None, Some(&origin)), now, out);
                self.clients.complete_action(pending, stored, &mut job);
                continue;
            }
            envelope.is_urgent = job.is_urgent();
            envelope.waiting_publisher = job.repeating_publisher(&self.clients);
            let is_simple =
                !message.retain() && routed < PUMP_MESSAGES_MAX && !self.cluster.is_warming_up(now);
            let routed = is_simple.then(|| self.route(&mut envelope, None, Scope::All, now, out));
            let Some(Routed::Sent(any, waits)) = routed else {
                job.current = origin;
                let message = Arc::clone(changed.as_ref().unwrap_or(&message));
                self.internal.push_job(message, Box::new(job));
                return false;
            };
            self.clients.count_published(envelope.message(), any);
            job.waits.join(&waits);
            job.has_matched |= any;
            self.tap_republished(envelope.message(), origin, any, &mut job.effects);
        }
        self.finish_job(job, out);
        true
    }

    fn finish_job(&mut self, job: Job, out: &mut Outputs) {
        match job.requester {
            Requester::Api(id, _) => self.finish_api_message(id, &job.waits, out),
            Requester::Client(key, ack) => {
                self.send_acknowledgement(key, ack, job.waits, out);
                self.clients.resume_consumed(key, Wait::Rules, out);
            }
            Requester::Control(request_id) => {
                let reply = AdminReply::Done(job.has_matched);
                self.clients
                    .reply_when_durable(request_id, reply, job.waits, out);
            }
            Requester::Events => {
                self.clients.rules.state.has_event_job = false;
                self.clients.rules.is_dirty = true;
            }
            Requester::Internal(after) => self.clients.store.write_after(job.waits, after),
        }
    }
}

/// The client that rules see as the publisher of one of the engine's own messages.
pub(super) fn client_of<'a>(message: &MessageRef<'a>, author: Option<&'a Publisher>) -> Client<'a> {
    let is_api =
        message.publisher == PublisherId::BROKER && !message.topic.as_str().starts_with("$SYS/");
    let unnamed = (if is_api { API_CLIENT } else { "" }, None);
    let (id, username) = message.provenance.names().unwrap_or(unnamed);
    let recorded = Client {
        id,
        username,
        ..Client::default()
    };
    author.map_or(recorded, Publisher::client)
}
