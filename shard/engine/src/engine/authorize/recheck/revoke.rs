//! Applying the results of rechecks: suspending subscriptions, revoking wills, and disconnecting banned clients.

use std::sync::Arc;

use wire_message::{ClientId, Instant};
use wire_mqtt::ReasonCode;

use super::{Entitlement, RecheckAction, RecheckVerdict};
use crate::access::{Access, NEVER_AUTHORIZED, Permission};
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::{ControlOutput, DeniedAction, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::RECHECKS_PER_TURN_MAX;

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
        self.clients.timers.schedule(now, TimerId::Recheck);
    }

    /// Rechecks the sessions of these client IDs at once, in all tenants: ahead of the pass, or for a new policy that
    /// affects no others.
    pub(crate) fn recheck_clients(
        &mut self,
        ids: &[ClientId],
        access: Option<Arc<dyn Access>>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let former = access.map(|it| self.recheck_handler().replace_for_clients(it, now, out));
        let Some(since) = self.recheck.round.map(|it| it.since).or(former) else {
            return;
        };
        for id in ids {
            let clients = &self.clients;
            let in_tenants = clients.find_in_tenants(id.as_str()).map(|it| &it.client);
            let keys = in_tenants.chain([id]).map(|it| clients.find(it.as_str()));
            for key in keys.flatten().collect::<Vec<_>>() {
                self.recheck_session(key, since, now, out);
            }
        }
        // A pass reports this when it ends.
        let applied = self.clients.authorizer.rules_version();
        if self.recheck.round.is_none() && applied > 0 {
            out.control(ControlOutput::RulesApplied(applied));
        }
    }

    /// Rechecks a connected client, ignoring earlier decisions, as when its identity has changed.
    pub(crate) fn force_recheck(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        self.recheck.external.invalidate_request(key);
        self.recheck_session(key, NEVER_AUTHORIZED, now, out);
    }

    fn recheck_session(&mut self, key: SessionKey, since: u64, now: Instant, out: &mut Outputs) {
        let Some((verdict, action)) = self.recheck_handler().check_session(key, since, now, out)
        else {
            return;
        };
        self.apply_verdict(key, &verdict, out);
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
            self.apply_verdict(result.session, &result.verdict, out);
            if let Some(since) = result.retry_since {
                self.recheck_handler()
                    .retry_later(result.session, since, now);
            }
        }
        self.recheck_handler().send_next_recheck(now, out);
    }

    /// Suspends and continues subscriptions, and revokes a denied will. The client stays connected: they were allowed when
    /// it made them, and a disconnect would repeat after every reconnect.
    fn apply_verdict(&mut self, key: SessionKey, verdict: &RecheckVerdict, out: &mut Outputs) {
        let mut has_denied = false;
        for (entitlement, request) in &verdict.denied {
            match entitlement {
                Entitlement::Subscription(id) => {
                    has_denied |= self.deny_subscription(key, *id, out);
                }
                Entitlement::Will => {
                    let reason = ReasonCode::NotAuthorized;
                    self.clients
                        .deny(key, DeniedAction::Keep(request.clone()), reason, out);
                    self.clients.discard_will(key);
                }
            }
        }
        for id in &verdict.allowed {
            self.allow_subscription(key, *id, out);
        }
        if has_denied {
            self.purge_queue(key);
        }
    }
}
