//! Applying the results of rechecks: revoking subscriptions and wills, and disconnecting banned clients.

use shard_session::Delivery;
use shard_topics::SubscriptionId;
use wire_message::{ClientId, FilterTarget, Instant};
use wire_mqtt::{PacketId, ReasonCode, UserProperties};

use super::{Entitlement, RecheckAction};
use crate::access::{AclRequest, NEVER_AUTHORIZED, Permission};
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::{Cause, DeniedAction, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::RECHECKS_PER_TURN_MAX;
use crate::metrics::Discard;

impl Engine {
    /// Rechecks the next batch of sessions.
    pub(crate) fn continue_recheck(&mut self, now: Instant, out: &mut Outputs) {
        let mut visited = 0;
        while visited < RECHECKS_PER_TURN_MAX {
            let Some((key, since)) = self.recheck_handler().next_session(out) else {
                return;
            };
            let session = self.clients.sessions.get(key);
            visited += 1 + session.map_or(0, |session| session.subscriptions.as_slice().len());
            self.recheck_session(key, since, now, out);
        }
        self.clients.schedule(now, TimerId::Recheck);
    }

    /// Rechecks the sessions of these client IDs, in all tenants, without waiting for the pass to reach them.
    pub(crate) fn recheck_first(&mut self, ids: &[ClientId], now: Instant, out: &mut Outputs) {
        let Some(round) = self.recheck.round else {
            return;
        };
        for id in ids {
            let clients = &self.clients;
            let in_tenants = clients.find_in_tenants(id.as_str()).map(|it| &it.client);
            let keys = in_tenants.chain([id]).map(|it| clients.find(it.as_str()));
            for key in keys.flatten().collect::<Vec<_>>() {
                self.recheck_session(key, round.since, now, out);
            }
        }
    }

    /// Rechecks a connected client, ignoring earlier decisions, as when its identity has changed.
    pub(crate) fn force_recheck(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        self.recheck.external.invalidate_request(key);
        self.recheck_session(key, NEVER_AUTHORIZED, now, out);
    }

    fn recheck_session(&mut self, key: SessionKey, since: u64, now: Instant, out: &mut Outputs) {
        let Some((denied, action)) = self.recheck_handler().check_session(key, since, now, out)
        else {
            return;
        };
        self.revoke_entitlements(key, &denied, out);
        match action {
            RecheckAction::Keep => {}
            RecheckAction::Disconnect(connection, reason) => {
                self.disconnect(connection, reason, now, out);
            }
            RecheckAction::Defer => {
                self.recheck_handler().defer(key, since, now, out);
            }
        }
    }

    /// Applies the external authorizer's reply to a recheck, and sends the next request.
    pub(crate) fn handle_recheck(
        &mut self,
        connection: ConnectionKey,
        verdicts: &[Permission],
        until: Instant,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(request) = self.recheck.external.take_request(connection) else {
            return;
        };
        if let Some(result) = self
            .recheck_handler()
            .evaluate_reply(request, verdicts, until, now)
        {
            self.revoke_entitlements(result.session, &result.denied, out);
            if let Some(since) = result.retry_since {
                self.recheck_handler()
                    .retry_later(result.session, since, now);
            }
        }
        self.recheck_handler().send_next_recheck(now, out);
    }

    /// Revokes denied subscriptions and wills. The client stays connected: they were allowed when
    /// it made them, and a disconnect would repeat after every reconnect.
    fn revoke_entitlements(
        &mut self,
        key: SessionKey,
        denied: &[(Entitlement, AclRequest)],
        out: &mut Outputs,
    ) {
        let mut ids = Vec::new();
        for (entitlement, request) in denied {
            match entitlement {
                Entitlement::Subscription(id) => ids.push(*id),
                Entitlement::Will => {
                    let reason = ReasonCode::NotAuthorized;
                    self.clients
                        .deny(key, DeniedAction::Keep(request.clone()), reason, out);
                    self.clients.discard_will(key);
                }
            }
        }
        self.revoke(key, &ids, out);
    }

    /// Removes denied subscriptions and purges their messages from the in-memory queue.
    pub(crate) fn revoke(&mut self, key: SessionKey, denied: &[SubscriptionId], out: &mut Outputs) {
        for id in denied {
            self.broadcast_handler().catch_up(key, out);
            let Some((text, qos)) = self.recheck_handler().filter_and_qos(key, *id) else {
                continue;
            };
            let filter = self.clients.acl_topic(key, &text).into();
            let denied = DeniedAction::Keep(AclRequest::Subscribe { filter, qos });
            let reason = ReasonCode::NotAuthorized;
            self.clients.deny(key, denied, reason, out);
            let target = FilterTarget::parse(&text).expect("an indexed filter is valid");
            self.unsubscribe(key, target, UserProperties::default(), out);
            self.clients.counters.client_revoked += 1;
            self.clients
                .note(key, Cause::SubscriptionRevoked, Some(&text));
        }
        if !denied.is_empty() {
            self.purge_queue(key);
        }
    }

    /// Revokes a resumed session's denied subscriptions and drops their pending messages.
    pub(crate) fn revoke_on_resume(
        &mut self,
        key: SessionKey,
        denied: &[SubscriptionId],
        out: &mut Outputs,
    ) {
        self.revoke(key, denied, out);
        if self.clients.has_topic_restrictions(key) {
            for (id, delivery) in self.purge_handler().withdraw_unauthorized(key) {
                self.redispatch_revoked(key, delivery, Some(id));
            }
            self.purge_queue(key);
        }
    }

    /// Removes the queued messages that a client may no longer receive. Those of shared subscriptions go to other members.
    pub(crate) fn purge_queue(&mut self, key: SessionKey) {
        for delivery in self.purge_handler().purge(key) {
            self.redispatch_revoked(key, delivery, None);
        }
    }

    fn redispatch_revoked(&mut self, key: SessionKey, delivery: Delivery, id: Option<PacketId>) {
        if let Some(item) = self.redispatch_delivery(key, delivery, id) {
            self.internal.set_discard_reason(item, Discard::Revoked);
        }
    }
}
