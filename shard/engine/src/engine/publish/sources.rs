//! Starting the broker's own publishes: wills, delayed messages and REST API requests.

use std::sync::Arc;

use shard_session::Will;
use store_model::{Number, StoredDelayed};
use wire_message::{Expiry, Instant, Message, MessageRef, Qos, TopicRef};

use super::delayed::{DELAY_PREFIX, DelayError, DelayedMessage};
use super::internal::read_mark;
use super::job::Job;
use super::route::Scope;
use crate::clients::{API_CLIENT, EventClient};
use crate::engine::Engine;
use crate::engine::cluster::SessionEvent;
use crate::interface::{AdminReply, Block, ControlRequestId, Outputs, PublishRequest, Retaining};
use crate::key::{InternalKey, SessionKey};
use crate::limits::DELAYED_QUEUED_BYTES_MAX;
use crate::persistence::Watermarks;
use crate::rules::{Origin, Publisher};

impl Engine {
    /// Publishes the will of a connection that was open when the process last stopped.
    pub(crate) fn recover_will(&mut self, stored: &StoredDelayed, now: Instant) {
        let recorded = (*stored.message).as_ref();
        // The expiry interval counts from publication, not from CONNECT.
        let end = recorded.expiry.instant();
        let lifetime = end.map(|end| end.since(recorded.received_at));
        let (publisher, retaining) = read_mark(recorded.publisher);
        let message = MessageRef {
            expiry: lifetime.map_or(Expiry::NEVER, |lifetime| Expiry::at(now + lifetime)),
            received_at: now,
            publisher,
            ..recorded
        };
        let item = self.stored_publisher().publish_stored(
            Arc::new(message.to_message()),
            stored.key,
            Scope::All,
        );
        self.internal.mark_will(item, retaining);
    }

    /// Publishes a session's will and forgets it, \[v5 3.1.2-8\], \[v5 3.1.2-10\].
    pub(crate) fn publish_will(&mut self, key: SessionKey, now: Instant) {
        self.session_event(key, SessionEvent::WillDue(now));
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        if let Some(will) = session.take_will() {
            self.clients.cluster.end_will(session, &will);
            let retaining = if session.never_loaded {
                Retaining::RecoveredWill
            } else {
                Retaining::Internal
            };
            let is_tapped = self.clients.rules.is_active();
            let author = is_tapped.then(|| {
                Publisher::new(session.publisher, &EventClient::new(session, None).client())
            });
            let item =
                self.publish_will_of(self.clients.sessions.stored(key), &will, retaining, now);
            if let Some(author) = author {
                self.internal.set_author(item, Arc::new(author));
            }
        }
    }

    /// Publishes the will of a session, which is stored if it has a number.
    ///
    /// A stored session's will becomes a delayed record that is due now: the next connection may
    /// overwrite the session's will record before all subscribers have this one.
    pub(crate) fn publish_will_of(
        &mut self,
        session: Option<Number>,
        will: &Will,
        retaining: Retaining,
        now: Instant,
    ) -> InternalKey {
        // Wills bypass the queue limit: their number is bounded by the sessions.
        let message = Arc::new(will.message_at(now).to_message());
        if let Some(item) = session.and_then(|it| self.outbox_writer().will_to_outbox(it, &message))
        {
            return item;
        }
        let record = self.will_handler().write_due(session, will, &message, now);
        let item = match record {
            Some(record) => self
                .stored_publisher()
                .publish_stored(message, record, Scope::All),
            None => self.internal.push(message, Vec::new()),
        };
        self.internal.mark_will(item, retaining);
        item
    }

    /// Whether delayed publishing is enabled and the topic has its prefix.
    pub(crate) fn is_delayed_topic(&self, topic: TopicRef<'_>) -> bool {
        self.clients.settings.delayed.enabled && topic.as_str().starts_with(DELAY_PREFIX)
    }

    /// Whether a queued publish must still be delayed. One without a serial number can be a nested `$delayed` message of an
    /// earlier release, whose inner topic the ACL has not seen.
    pub(super) fn is_delayed(&self, message: &Message) -> bool {
        message.provenance().serial().is_some() && self.is_delayed_topic(message.topic())
    }

    /// Schedules a message with a `$delayed` topic. Returns what must be durable.
    ///
    /// It has a `session` if a client published it, and an `origin` if a rule did.
    pub(super) fn delay(
        &mut self,
        message: &MessageRef<'_>,
        (session, origin): (Option<SessionKey>, Option<&Origin>),
        now: Instant,
        out: &mut Outputs,
    ) -> Result<Watermarks, DelayError> {
        let (due, message) = self.delayed_handler().parse(message, now)?;
        let (before, tenant) = (self.delayed.last(), self.delayed.tenant(&message).cloned());
        if tenant.as_ref().is_some_and(|it| !it.reserve_delayed()) {
            return Err(DelayError::TenantFull);
        }
        let stored = if self.cluster.is_replicated() {
            self.delay_in_cluster(session, (due, message), now, out)
        } else {
            self.delayed_handler().store(due, message)
        };
        if let (Err(_), Some(tenant)) = (&stored, tenant) {
            tenant.release_delayed();
        }
        let waits = stored?;
        if let Some(origin) = origin {
            self.delayed.set_origin(before, origin);
        }
        self.clients.counters.messages_delayed += 1;
        Ok(waits)
    }

    /// Publishes the due delayed messages. One whose rule outputs need a full buffer is blocked until that has room.
    pub(crate) fn publish_delayed(&mut self, now: Instant) {
        let mut pass = self.delayed.begin_pass(now);
        while self.internal.has_room()
            && let Some((position, entry)) = self.delayed.take_due(&mut pass)
        {
            let queued_bytes = self.internal.len() * entry.message.cost_bytes();
            let message = (*entry.message).as_ref();
            if queued_bytes > DELAYED_QUEUED_BYTES_MAX && self.clients.rules.select(message.topic) {
                self.delayed.put_back(position, entry);
                break;
            }
            let blocked_by = self.refusing_buffer(&message, entry.origin.as_deref(), now);
            if blocked_by.is_some() {
                self.delayed.put_back(position, entry);
            } else {
                self.publish_due(entry);
            }
            self.delayed.advance(&mut pass, position, blocked_by);
        }
        let is_replicated = self.cluster.is_replicated();
        self.delayed_handler().end_pass(pass, is_replicated);
    }

    fn publish_due(&mut self, entry: DelayedMessage) {
        let key = match entry.record {
            Some(record) if record.number.partition().is_some() => self
                .outbox_writer()
                .delayed_to_outbox(record, &entry.message),
            Some(record) => {
                self.stored_publisher()
                    .publish_stored(entry.message, record, Scope::All)
            }
            None => self.internal.push(entry.message, Vec::new()),
        };
        if let Some(origin) = entry.origin {
            self.internal.set_job(key, Job::delayed(*origin));
        }
    }

    /// Queues messages up to the first that is refused. Returns `None` if the reply follows later.
    pub(crate) fn publish_requests(
        &mut self,
        id: ControlRequestId,
        requests: &[PublishRequest],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let lists_unmatched = self.clients.settings.emqx_compatibility;
        let mut reply = if lists_unmatched {
            AdminReply::Unmatched(Vec::new())
        } else {
            AdminReply::Published(requests.len())
        };
        let (mut unrouted, mut waits) = (0, Watermarks::NONE);
        for (taken, request) in requests.iter().enumerate() {
            if !self.internal.has_room() {
                reply = AdminReply::Published(taken);
                break;
            }
            let message = self.clients.message_of(request, now);
            let Ok(changed) = self.clients.admit_message(API_CLIENT, &message) else {
                reply = AdminReply::TopicRefused(taken);
                break;
            };
            let admitted = changed.unwrap_or_else(|| message.to_message().into());
            let message = (*admitted).as_ref();
            if self.is_delayed_topic(message.topic) {
                let has_room = !self.clients.store.journal().holds_publishers();
                reply = match has_room.then(|| self.delay(&message, (None, None), now, out)) {
                    Some(Ok(stored)) => {
                        waits.join(&stored);
                        continue;
                    }
                    Some(Err(DelayError::Topic)) => AdminReply::TopicRefused(taken),
                    Some(Err(_)) | None => AdminReply::DelayRefused(taken),
                };
                break;
            }
            if let Some(buffer) = self.refusing_buffer(&message, None, now) {
                self.clients.counters.messages_dropped += 1;
                reply = AdminReply::BufferFull(taken, (*buffer).into());
                break;
            }
            if message.qos != Qos::AtMostOnce
                && self.clients.backpressure.block_of(message.topic) == Some(Block::FullQueue)
            {
                self.clients.counters.messages_dropped += 1;
                self.clients.counters.messages_refused_queue_full += 1;
                reply = AdminReply::QueueFull(taken);
                break;
            }
            let key = self.internal.push(admitted, Vec::new());
            if request.qos != Qos::AtMostOnce || lists_unmatched {
                self.internal.set_job(key, Job::api(id, taken));
                unrouted += 1;
            }
        }
        if unrouted == 0 {
            if waits == Watermarks::NONE {
                return Some(reply);
            }
            self.clients.reply_when_durable(id, reply, waits, out);
        } else {
            self.internal.api.insert(id, unrouted, waits, reply);
        }
        None
    }

    /// One message of a request has been routed, including its rule outputs.
    pub(super) fn finish_api_message(
        &mut self,
        id: ControlRequestId,
        waits: &Watermarks,
        out: &mut Outputs,
    ) {
        if let Some((reply, waits)) = self.internal.api.routed(id, waits) {
            self.clients.reply_when_durable(id, reply, waits, out);
        }
    }
}
