//! Suspending the subscriptions that the ACL denies, and continuing those that it allows again.
//!
//! A denied subscription stays in its session and in the store. A member of a shared subscription counts as offline, the
//! reader of a stream or queue stops at its position, and any other message is dropped and counted as a loss.

use shard_session::Delivery;
use shard_topics::SubscriptionId;
use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::access::AclRequest;
use crate::clients::DeniedSubscriptions;
use crate::engine::Engine;
use crate::interface::{Cause, DeniedAction, Outputs};
use crate::key::SessionKey;
use crate::metrics::Discard;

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
        self.stop_reader(key, id);
        self.set_member_presence(key, id, false, out);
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
            self.set_member_presence(key, id, true, out);
        }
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
            for (id, delivery) in self.purge_handler().withdraw_unauthorized(key) {
                self.return_to_group(key, delivery, Some(id));
            }
            self.purge_queue(key);
        }
    }

    /// Removes the queued messages of subscriptions that have ended, and returns those of denied members to their groups.
    pub(crate) fn purge_queue(&mut self, key: SessionKey) {
        for delivery in self.purge_handler().purge(key) {
            self.return_to_group(key, delivery, None);
        }
    }

    fn return_to_group(&mut self, key: SessionKey, delivery: Delivery, id: Option<PacketId>) {
        if let Some(item) = self.redispatch_delivery(key, delivery, id) {
            // A denied member keeps its group alive, so only a group that all have left has none.
            self.internal
                .set_discard_reason(item, Discard::NotSubscribed);
        }
    }
}
