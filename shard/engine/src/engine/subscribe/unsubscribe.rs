//! UNSUBSCRIBE, and the end of all subscriptions with their session.

use shard_rules::Signal;
use shard_topics::{Mark, SessionIndex, SubscriptionId};
use wire_message::{FilterTarget, Instant};
use wire_mqtt::{
    Packet, ReasonCode, ReasonCodes, ReasonProperties, Unsuback, Unsubscribe, UserProperties,
};

use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{Interested, Outputs, Violation};
use crate::key::{ConnectionKey, SessionKey};
use crate::settings::RewriteAction;

impl Engine {
    pub(crate) fn handle_unsubscribe(
        &mut self,
        key: ConnectionKey,
        unsubscribe: &Unsubscribe<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some((session, _)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        self.broadcast_handler().catch_up(session, out);
        // [v311 4.7.3-1], [v311 4.8.0-1]; 5.0 has a reason code for it.
        if unsubscribe.filters.iter().any(str::is_empty) && !self.is_v5(key) {
            return self.disconnect_violator(key, Violation::EmptyFilter, now, out);
        }
        self.clients.counters.packets_unsubscribe_received += 1;
        if self.clients.rules.hooks.signals {
            let filters: Vec<_> = unsubscribe.filters.iter().collect();
            self.clients.signal(session, Signal::Unsubscribe(&filters));
        }
        let mut codes = Vec::new();
        for text in unsubscribe.filters {
            let named = self.clients.name(session, text, RewriteAction::Subscribe);
            let mut code = match FilterTarget::parse(&named) {
                Err(_) => ReasonCode::TopicFilterInvalid,
                Ok(target) => self.unsubscribe(session, target, unsubscribe.user_properties, out),
            };
            if code == ReasonCode::NoSubscriptionExisted {
                for named in self.with_streams(out, |it| it.orphaned_readers(session, text)) {
                    let target = FilterTarget::parse(&named).expect("an indexed filter is valid");
                    code = self.unsubscribe(session, target, unsubscribe.user_properties, out);
                }
            }
            codes.push(code);
        }
        let ended = codes.iter().filter(|code| **code == ReasonCode::Success);
        self.clients.counters.client_unsubscribe += ended.count() as u64;
        if codes.iter().any(|code| code.is_error()) {
            self.clients.counters.packets_unsubscribe_error += 1;
        }
        // [v5 3.10.4-4], [v5 3.10.4-5], [v5 3.11.3-1], [v311 3.10.4-4], [v311 3.10.4-5].
        let properties = ReasonProperties::default();
        let (packet_id, codes) = (unsubscribe.packet_id, ReasonCodes::new(&codes));
        self.clients.counters.packets_unsuback_sent += 1;
        let unsuback = Unsuback {
            packet_id,
            properties,
            codes,
        };
        self.clients
            .send_when_durable(key, &Packet::Unsuback(unsuback), out);
        Step::Done
    }

    /// Ends one subscription of a session.
    pub(crate) fn unsubscribe(
        &mut self,
        key: SessionKey,
        target: FilterTarget<'_>,
        properties: UserProperties<'_>,
        out: &mut Outputs,
    ) -> ReasonCode {
        let none = ReasonCode::NoSubscriptionExisted;
        let Some(id) = self.router.index().find(target) else {
            return none;
        };
        let Some(session) = self.clients.sessions.get(key) else {
            return none;
        };
        if !session.subscriptions.contains(id.to_bits()) {
            return none;
        }
        let (mark, is_denied) = (session.mark, self.clients.filtered.is_denied(key, id));
        self.event_handler()
            .notify_unsubscribed(key, id, (target, properties));
        self.subscription_handler().delete_record(key, id);
        if let Some(group) = id.group() {
            let hash = self.subscription_handler().leave_group(key, group);
            self.backlog_handler().check_now(hash);
        }
        self.end_subscription(key, id, mark, out);
        self.subscription_handler().forget(key, id);
        if is_denied {
            self.purge_queue(key);
        }
        ReasonCode::Success
    }

    /// Removes a subscription from the index and withdraws it from its owners.
    pub(crate) fn end_subscription(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        mark: Mark,
        out: &mut Outputs,
    ) {
        if let Some(interested) = self.take_subscription(key, id, mark, out)
            && let Some(interested) = self
                .cluster
                .defer_withdrawal(self.clients.sessions.stored(key), interested)
        {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    /// Removes a subscription from the index. Returns the interest that the caller must withdraw.
    pub(crate) fn take_subscription(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        mark: Mark,
        out: &mut Outputs,
    ) -> Option<Interested> {
        let is_denied = self.clients.filtered.is_denied(key, id);
        if let Some(denied) = self.clients.filtered.denied_mut(key) {
            denied.untrack(id, self.router.index().target(id).filter());
            self.clients.stop_denying(key, id);
        }
        let (interested, was_exclusive) = self.subscription_handler().remove(key, id, mark)?;
        if was_exclusive {
            let (filter, index) = (interested.filter.clone(), SessionIndex(key.index()));
            self.interest_handler()
                .release_exclusive(filter, index, out);
        }
        // Neither a reader nor a denied member has announced interest.
        let is_unannounced = id.group().is_some()
            && (self.with_streams(out, |it| it.remove_reader(key, id)) || is_denied);
        (!is_unannounced).then_some(interested)
    }

    /// Marks a session as online or offline in its shared subscriptions. A denied member stays offline.
    pub(crate) fn set_group_presence(&mut self, key: SessionKey, online: bool, out: &mut Outputs) {
        for id in self.clients.sessions.groups_of(key) {
            let is_allowed = !self.clients.filtered.is_denied(key, id);
            self.set_member_presence(key, id, online && is_allowed, out);
        }
    }

    /// The same for one subscription, if it is shared.
    pub(crate) fn set_member_presence(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        online: bool,
        out: &mut Outputs,
    ) {
        let Some(group) = id.group().filter(|_| self.clients.sessions.contains(key)) else {
            return;
        };
        let change = self.subscription_handler().set_online(key, group, online);
        if self.streams.is_reader(key, id) {
            self.with_streams(out, |it| it.start_reader(key, id, None));
            return;
        }
        if let Some(interested) = change {
            self.interest_handler().send_presence(&interested, out);
        }
        if online {
            self.backlog_handler().pull(group);
        }
    }
}
