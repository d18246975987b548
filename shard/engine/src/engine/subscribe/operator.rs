//! Subscriptions that an operator makes, removes or copies from another broker.
//!
//! For an offline session, the reply waits as a SUBACK would.

use shard_topics::Subscription;
use store_model::ClientSession;
use wire_message::{FilterTarget, Instant};
use wire_mqtt::{ReasonCode, UserProperties};

use crate::clients::{Clients, Identity};
use crate::engine::Engine;
use crate::interface::{AdminReply, AdminSubscription, ControlRequestId, CopyOutcome, Outputs};
use crate::key::{SessionKey, SubscribeKey};
use crate::settings::RewriteAction;
use crate::subscribing::{Barriers, Item, Reply, Requested, SubscribeRequest};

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
        let item = self
            .clients
            .with_identity(key, request.record.clone(), |clients| {
                clients.check_subscription(key, requested, Ok(()), None)
            });
        if let Some(connection) = self.clients.sessions.connection_of(key) {
            let (text, mut code) = (item.text().to_owned(), item.code());
            self.start_subscribing(
                (connection, key),
                (Reply::None, false),
                vec![item],
                now,
                out,
            );
            // An exclusive claim may still be pending on another shard.
            if let Ok(target @ (FilterTarget::Plain(_) | FilterTarget::Shared(..))) =
                FilterTarget::parse(&text)
                && !code.is_error()
                && !self.subscription_handler().has(key, target)
            {
                code = ReasonCode::QuotaExceeded;
            }
            return Some(AdminReply::Subscribed(Some(code)));
        }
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
        let named = self.clients.with_identity(key, record, |clients| {
            clients.name(key, filter, RewriteAction::Subscribe)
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
        let check = self.clients.filter_check(key);
        let items = filters
            .iter()
            .map(|(text, it)| check.copied_item(text, *it, qos_max))
            .collect();
        self.subscribe_offline(key, Reply::Copy(id, outcome), items, out)
    }

    /// Registers all filters of an offline session.
    fn subscribe_offline(
        &mut self,
        session: SessionKey,
        reply: Reply,
        items: Vec<Item>,
        out: &mut Outputs,
    ) -> SubscribeKey {
        self.broadcast_handler().catch_up(session, out);
        let is_stored = self.clients.sessions.stored(session).is_some();
        let barriers = Barriers {
            replicated: is_stored && self.cluster.is_replicated(),
            routing: !is_stored,
        };
        let request = SubscribeRequest {
            connection: None,
            session,
            reply,
            items,
        };
        let key = self.subscribing.begin(request, barriers);
        self.start_items(key, out);
        key
    }
}

impl Clients {
    /// Replies to the control plane once the subscriptions are durable.
    pub(super) fn answer_operator(
        &mut self,
        id: ControlRequestId,
        request: &SubscribeRequest,
        out: &mut Outputs,
    ) {
        let reply = if let Reply::Copy(_, outcome) = request.reply {
            let refused = request.items.iter().filter(|it| it.code().is_error());
            AdminReply::SessionCopied(outcome, refused.map(|it| it.text().into()).collect())
        } else {
            AdminReply::Subscribed(request.items.first().map(Item::code))
        };
        self.reply_when_durable(id, reply, self.store.waits_written(), out);
    }

    /// Runs `read` while an offline session has the user name and mount point of its record.
    fn with_identity<T>(
        &mut self,
        key: SessionKey,
        record: Option<Box<ClientSession>>,
        read: impl FnOnce(&Self) -> T,
    ) -> T {
        let session = self.sessions.get_mut(key);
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
        if let Some(session) = self.sessions.get_mut(key) {
            session.set_identity(Identity::default());
        }
        result
    }
}
