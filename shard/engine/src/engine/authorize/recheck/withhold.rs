//! Suspending the subscriptions that the ACL denies, and continuing those that it allows again.
//!
//! A denied subscription stays in its session and in the store. A member of a shared subscription leaves the group's routes, the
//! reader of a stream or queue stops at its position, and any other message is dropped and counted as a loss.

use shard_session::Delivery;
use shard_topics::{Presence, SubscriptionId};
use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::access::AclRequest;
use crate::clients::DeniedSubscriptions;
use crate::engine::Engine;
use crate::interface::{Cause, DeniedAction, Interested, Outputs};
use crate::key::SessionKey;
use crate::metrics::Discard;
use crate::routing::Request;

impl Engine {
    /// Suspends a connected client's subscription. Returns false if it is suspended already, or has ended.
    pub(super) fn deny_subscription(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        out: &mut Outputs,
    ) -> bool {
        let subscription = self.recheck_handler().filter_and_qos(key, id);
        let Some((text, qos)) = subscription.filter(|_| !self.clients.filtered.is_denied(key, id))
        else {
            return false;
        };
        self.broadcast_handler().catch_up(key, out);
        let index = self.router.index();
        self.clients.start_denying(key, id, |session| {
            let mut all = DeniedSubscriptions::default();
            for bits in session.subscriptions.as_slice() {
                let id = SubscriptionId::from_bits(*bits);
                all.track(id, index.target(id).filter());
            }
            all
        });
        self.with_streams(out, |it| it.stop_reader(key, id));
        self.set_member_presence(key, id, false, out);
        if let Some(interested) = self.member_interest(key, id) {
            self.interest_handler().withdraw(&interested, out);
        }
        let filter = self.clients.acl_topic(key, &text).into();
        let denied = DeniedAction::Keep(AclRequest::Subscribe { filter, qos });
        self.clients
            .deny(key, denied, ReasonCode::NotAuthorized, out);
        self.clients.counters.client_revoked += 1;
        self.clients
            .note(key, Cause::SubscriptionRevoked, Some(&text));
        true
    }

    /// Continues a connected client's subscription, if it was denied.
    pub(crate) fn allow_subscription(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        out: &mut Outputs,
    ) {
        if self.clients.filtered.is_denied(key, id) {
            self.broadcast_handler().catch_up(key, out);
            self.clients.stop_denying(key, id);
            self.rejoin_group(key, id, out);
            self.set_member_presence(key, id, true, out);
        }
    }

    /// Makes a disconnecting client's denied members ordinary offline ones. Its next connection is authorized anew.
    pub(crate) fn rejoin_groups(&mut self, key: SessionKey, out: &mut Outputs) {
        for id in self.clients.sessions.groups_of(key) {
            if self.clients.filtered.is_denied(key, id) {
                self.rejoin_group(key, id, out);
            }
        }
    }

    fn rejoin_group(&mut self, key: SessionKey, id: SubscriptionId, out: &mut Outputs) {
        if let Some(interested) = self.member_interest(key, id) {
            self.interest_handler()
                .announce(&interested, Request::Ignored, out);
        }
    }

    /// The interest of an offline member of a shared subscription. The reader of a stream or queue has none.
    fn member_interest(&self, key: SessionKey, id: SubscriptionId) -> Option<Interested> {
        let is_member = id.group().is_some() && !self.streams.is_reader(key, id);
        let session = self.clients.sessions.get(key).filter(|_| is_member)?;
        let (target, stored) = (
            self.router.index().target(id),
            self.clients.sessions.stored(key),
        );
        Some(Interested::new(
            target,
            session.mark,
            Presence::Offline,
            stored,
        ))
    }

    /// Suspends a resumed session's denied subscriptions, and withdraws the pending messages that its client may not receive.
    pub(crate) fn withhold_on_resume(
        &mut self,
        key: SessionKey,
        denied: &[SubscriptionId],
        now: Instant,
        out: &mut Outputs,
    ) {
        for id in denied {
            self.deny_subscription(key, *id, out);
        }
        if !denied.is_empty() {
            let since = self.clients.authorizer.policy().acl_version();
            self.recheck_handler().retry_later(key, since, now);
        }
        if self.clients.has_topic_restrictions(key) {
            for (id, delivery) in self.clients.withdraw_unauthorized(key, &mut self.router) {
                self.return_to_group(key, delivery, Some(id));
            }
            self.purge_queue(key);
        }
    }

    /// Removes the queued messages of subscriptions that have ended, and returns those of denied members to their groups.
    pub(crate) fn purge_queue(&mut self, key: SessionKey) {
        for delivery in self.clients.purge(key, &mut self.router) {
            self.return_to_group(key, delivery, None);
        }
    }

    fn return_to_group(&mut self, key: SessionKey, delivery: Delivery, id: Option<PacketId>) {
        let reason = if self
            .clients
            .filtered
            .is_denied_member(key, delivery.group())
        {
            Discard::Revoked
        } else {
            Discard::NotSubscribed
        };
        if let Some(taken) = self.backlog_handler().take(key, delivery, id) {
            let item = self.redispatch(taken);
            self.internal.set_discard_reason(item, reason);
        }
    }
}
