//! Subscriptions that an operator makes, removes or copies from another broker.
//!
//! For an offline session, the reply waits as a SUBACK would.

use shard_topics::Subscription;
use store_model::{ClientSession, StreamStart};
use wire_message::{FilterTarget, Instant};
use wire_mqtt::{ReasonCode, UserProperties};

use super::{Item, Progress, Reply, Requested};
use crate::clients::Identity;
use crate::engine::Engine;
use crate::interface::{AdminReply, AdminSubscription, ControlRequestId, CopyOutcome, Outputs};
use crate::key::{SessionKey, SubscribeKey};
use crate::settings::RewriteAction;

impl Engine {
    /// Subscribes a client. Returns `None` if the reply follows later.
    pub(crate) fn subscribe_client(
        &mut self,
        id: ControlRequestId,
        request: &AdminSubscription,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let Some(key) = self.clients.find(&request.client) else {
            return Some(AdminReply::Subscribed(None));
        };
        let requested = &Requested {
            text: &request.filter,
            subscription: request.subscription,
        };
        if let Some(connection) = self.clients.sessions.connection_of(key) {
            let code = self.subscribe_for_operator(connection, key, requested, now, out);
            return Some(AdminReply::Subscribed(Some(code)));
        }
        let item = self.with_identity(key, request.record.clone(), |engine| {
            engine.check_subscription(key, requested, Ok(()), None)
        });
        let held = self.subscribe_offline(key, Reply::Operator(id), vec![item], out);
        self.handle_subscribe_reply(held, now, out);
        None
    }

    /// Unsubscribes a client. Returns `None` if the reply follows later.
    pub(crate) fn unsubscribe_client(
        &mut self,
        id: ControlRequestId,
        client: &str,
        filter: &str,
        record: Option<Box<ClientSession>>,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let Some(key) = self.clients.find(client) else {
            return Some(AdminReply::Subscribed(None));
        };
        self.broadcast_handler().catch_up(key, out);
        let before = self.clients.store.journal().operations();
        let named = self.with_identity(key, record, |engine| {
            engine.clients.name(key, filter, RewriteAction::Subscribe)
        });
        let reply = AdminReply::Subscribed(Some(match FilterTarget::parse(&named) {
            Err(_) => ReasonCode::TopicFilterInvalid,
            Ok(target) => self.unsubscribe(key, target, UserProperties::default(), out),
        }));
        if self.clients.sessions.connection_of(key).is_some() {
            return Some(reply);
        }
        self.clients
            .reply_when_durable(id, reply, self.clients.store.waits_since(before), out);
        None
    }

    /// Adds the effective filters of a copied session, without events or retained messages.
    ///
    /// The reply with `outcome` also waits for one call of [`Self::handle_subscribe_reply`].
    pub(crate) fn subscribe_copy(
        &mut self,
        id: ControlRequestId,
        key: SessionKey,
        filters: &[(Box<str>, Subscription)],
        outcome: CopyOutcome,
        out: &mut Outputs,
    ) -> SubscribeKey {
        let qos_max = self.clients.mqtt_of(key).connect.qos_max;
        let items = filters.iter().map(|(text, subscription)| {
            let checked = self.check_target(key, text);
            Item {
                text: text.clone(),
                subscription: Subscription {
                    qos: subscription.qos.min(qos_max),
                    exclusive: matches!(checked, Ok(FilterTarget::Exclusive(_))),
                    ..*subscription
                },
                code: checked.err().unwrap_or(ReasonCode::Success),
                replay: None,
                start: StreamStart::default(),
            }
        });
        let items = items.collect();
        self.subscribe_offline(key, Reply::Copy(id, outcome), items, out)
    }

    /// Replies to the control plane once the subscriptions are durable.
    #[cold]
    pub(super) fn answer_operator(
        &mut self,
        id: ControlRequestId,
        progress: &Progress,
        out: &mut Outputs,
    ) {
        let reply = if let Reply::Copy(_, outcome) = progress.reply {
            let refused = progress.items.iter().filter(|it| it.code.is_error());
            AdminReply::SessionCopied(outcome, refused.map(|it| it.text.clone()).collect())
        } else {
            AdminReply::Subscribed(progress.items.first().map(|it| it.code))
        };
        self.clients
            .reply_when_durable(id, reply, self.clients.store.waits_written(), out);
    }

    /// Registers all filters in this turn, so that no client resumes the session with a part of them, or without their ACL check.
    fn subscribe_offline(
        &mut self,
        session: SessionKey,
        reply: Reply,
        items: Vec<Item>,
        out: &mut Outputs,
    ) -> SubscribeKey {
        self.broadcast_handler().catch_up(session, out);
        let (started, is_stored) = (items.len(), self.clients.sessions.stored(session).is_some());
        let key = self.subscribing.insert(Progress {
            connection: None,
            session,
            reply,
            items,
            started,
            awaited: 1,
            skips_barrier: is_stored,
            needs_stored_barrier: is_stored && self.cluster.is_replicated(),
        });
        for position in 0..started {
            self.start_item(key, position, out);
        }
        key
    }

    /// Runs `read` while an offline session has the user name and mount point of its record.
    fn with_identity<T>(
        &mut self,
        key: SessionKey,
        record: Option<Box<ClientSession>>,
        read: impl FnOnce(&Self) -> T,
    ) -> T {
        let session = self.clients.sessions.get_mut(key);
        let Some((session, record)) = session.filter(|it| it.connection.is_none()).zip(record)
        else {
            return read(self);
        };
        session.set_identity(Identity {
            username: record.username,
            mount: record.mount,
            ..Identity::default()
        });
        let result = read(self);
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.set_identity(Identity::default());
        }
        result
    }
}
