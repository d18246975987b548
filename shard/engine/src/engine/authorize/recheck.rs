//! Rechecking sessions after a policy change: banned clients are disconnected, denied subscriptions suspended and wills removed.
//!
//! New packets are checked against the new policy at once. Sessions are rechecked a few per turn, unless the change names
//! all the clients that it affects.

mod external;
mod revoke;
mod withhold;

use core::iter;
use std::sync::Arc;

use shard_topics::SubscriptionId;
use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use self::external::ExternalRecheck;
use crate::access::{Access, AclRequest, Permission, Principal};
use crate::clients::{Clients, Connection, Placeholders, TimerId};
use crate::interface::{ControlOutput, DeniedAction, DenyReason, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::routing::{Router, text_as_indexed};
use crate::settings::ShardInfo;

/// The re-authorization of sessions after the access policy has changed.
#[derive(Debug, Default)]
pub(crate) struct Recheck {
    /// `None`: the policy has been applied to all sessions.
    round: Option<Round>,
    external: ExternalRecheck,
}

/// One pass over all sessions.
#[derive(Clone, Copy, Debug)]
struct Round {
    /// Index of the next session to check.
    next: u32,
    /// Index at which the pass began, and at which it ends after wrapping around.
    start: u32,
    has_wrapped: bool,
    /// Lower bound on the policy version that the sessions from `next` on were last checked
    /// against.
    since: u64,
    /// The policy version when the scan was last at index 0.
    version_at_start: u64,
    /// The version of the stored rules at that time.
    rules_at_start: u32,
}

/// A subscription or will that needs authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entitlement {
    Subscription(SubscriptionId),
    Will,
}

/// What a recheck has denied or allows again, and what it defers to the control plane.
#[derive(Debug, Default)]
struct RecheckVerdict {
    denied: Vec<(Entitlement, AclRequest)>,
    /// Subscriptions that were denied so far.
    allowed: Vec<SubscriptionId>,
    undecided: Vec<(Entitlement, AclRequest)>,
}

/// What the engine must do with a session after applying its verdict.
#[derive(Clone, Copy, Debug)]
enum RecheckAction {
    Keep,
    Disconnect(ConnectionKey, ReasonCode),
    /// Queue it for the external authorizer.
    Defer,
}

/// Checks sessions against the current policy, and returns what must change.
pub(crate) struct RecheckHandler<'a> {
    pub(crate) recheck: &'a mut Recheck,
    pub(crate) clients: &'a mut Clients,
    pub(crate) router: &'a Router,
    pub(crate) info: &'a ShardInfo,
}

impl RecheckHandler<'_> {
    /// Installs a new access policy and starts a recheck.
    pub(crate) fn replace_policy(
        &mut self,
        access: Arc<dyn Access>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let former = self.clients.authorizer.replace(access);
        self.recheck_all(former.acl_version(), now);
        out.control(ControlOutput::Replaced(former));
    }

    /// Installs a policy that differs only for clients whose IDs the caller knows. Returns the former version.
    fn replace_for_clients(
        &mut self,
        access: Arc<dyn Access>,
        now: Instant,
        out: &mut Outputs,
    ) -> u64 {
        let since = self.clients.authorizer.policy().acl_version();
        let is_versioned = since > 0 && access.acl_version() >= since;
        // An offline session of a tenant may have a will, and cannot be found by its client's own ID.
        if is_versioned && self.clients.settings.tenant_attribute.is_none() {
            let former = self.clients.authorizer.replace(access);
            out.control(ControlOutput::Replaced(former));
        } else {
            self.replace_policy(access, now, out);
        }
        since
    }

    /// Schedules a recheck of all sessions, last checked against policy version `since`.
    pub(crate) fn recheck_all(&mut self, since: u64, now: Instant) {
        let Some(round) = &mut self.recheck.round else {
            self.recheck.round = Some(Round {
                next: 0,
                start: 0,
                has_wrapped: false,
                since,
                version_at_start: self.clients.authorizer.policy().acl_version(),
                rules_at_start: self.clients.authorizer.rules_version(),
            });
            self.clients.timers.schedule(now, TimerId::Recheck);
            return;
        };
        // Start the new pass at the current position, so that frequent policy changes do not starve
        // the sessions with high indices.
        *round = Round {
            next: round.next,
            start: round.next,
            has_wrapped: false,
            since: round.since.min(since),
            version_at_start: round.version_at_start.min(since),
            rules_at_start: round.rules_at_start,
        };
    }

    /// Advances the pass. Returns a session, and the policy version that it was last checked against.
    fn next_session(&mut self, out: &mut Outputs) -> Option<(SessionKey, u64)> {
        loop {
            let round = self.recheck.round.as_mut()?;
            let key = self.clients.sessions.key_from(round.next);
            if let Some(key) = key.filter(|key| !round.has_wrapped || key.index() < round.start) {
                round.next = key.index() + 1;
                return Some((key, round.since));
            }
            let wrapped = Round {
                next: 0,
                has_wrapped: true,
                since: round.version_at_start,
                version_at_start: self.clients.authorizer.policy().acl_version(),
                rules_at_start: self.clients.authorizer.rules_version(),
                ..*round
            };
            let continues = !round.has_wrapped && round.start > 0;
            let applied = if continues { *round } else { wrapped }.rules_at_start;
            if applied > 0 {
                out.control(ControlOutput::RulesApplied(applied));
            }
            self.recheck.round = continues.then_some(wrapped);
        }
    }

    /// Checks a session that was last checked against policy version `since`, and returns the verdict.
    /// For an offline session, only the will is checked.
    fn check_session(
        &mut self,
        key: SessionKey,
        since: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<(RecheckVerdict, RecheckAction)> {
        self.clients.update_stored_rules(key);
        let session = self.clients.sessions.get(key)?;
        let Some(connection_key) = session.connection else {
            self.recheck_offline_will(key, out);
            return None;
        };
        let connection = self.clients.connections.get(connection_key)?;
        let principal = session.who(connection, &self.clients.listeners);
        let (authorizer, time) = (&self.clients.authorizer, self.info.clock.at(now));
        let by_session = || authorizer.session_disconnect_reason(&principal, &session.client, time);
        let reason = authorizer.policy().disconnect_reason(&principal, time);
        if let Some(reason) = reason.or_else(by_session) {
            self.clients.deny(key, DeniedAction::Stay, reason, out);
            // A denied will must be revoked, or the disconnect would publish it.
            let mut denied = self.recheck_entitlements(key, since, now).denied;
            denied.retain(|(entitlement, _)| *entitlement == Entitlement::Will);
            // MQTT 5.0 section 3.14.2.1: Banned is not a DISCONNECT reason code.
            let reason = if reason == ReasonCode::Banned {
                ReasonCode::AdministrativeAction
            } else {
                reason
            };
            let verdict = RecheckVerdict {
                denied,
                ..RecheckVerdict::default()
            };
            return Some((verdict, RecheckAction::Disconnect(connection_key, reason)));
        }
        let is_restricted = authorizer.is_restricted() || self.router.counts().system > 0;
        if !is_restricted && !self.clients.filtered.has_denied(key) {
            return None;
        }
        let mut verdict = self.recheck_entitlements(key, since, now);
        verdict
            .denied
            .retain(|(entitlement, _)| match *entitlement {
                Entitlement::Subscription(id) if self.try_filter(key, id) => {
                    verdict.allowed.push(id);
                    false
                }
                Entitlement::Subscription(_) | Entitlement::Will => true,
            });
        let action = if !self.clients.may_keep_filtering(key) {
            // Filtering lasts as long as the connection, and would withhold what only a backend allows.
            RecheckAction::Disconnect(connection_key, ReasonCode::NotAuthorized)
        } else if verdict.undecided.is_empty() {
            RecheckAction::Keep
        } else {
            RecheckAction::Defer
        };
        Some((verdict, action))
    }

    /// Filters a connected client's denied subscription. Returns false if it must be suspended.
    pub(crate) fn try_filter(&mut self, key: SessionKey, id: SubscriptionId) -> bool {
        let subscription = self.filter_and_qos(key, id);
        subscription.is_some_and(|(text, qos)| self.clients.try_filter(key, &text, qos))
    }

    /// Saves a disconnecting client's identity with its delayed will, for later rechecks.
    pub(crate) fn save_will_principal(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        now: Instant,
    ) {
        let Some(request) = self.request_for(key, Entitlement::Will, now) else {
            return;
        };
        if let Some(principal) = self.clients.offline_principal(key, connection)
            && let Some(session) = self.clients.sessions.get_mut(key)
        {
            session.set_will_principal(principal, request);
        }
    }

    /// Discards an offline client's will if the local policy denies it. External decisions stand.
    fn recheck_offline_will(&mut self, key: SessionKey, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        let Some((principal, request)) = session.and_then(|session| session.will_principal())
        else {
            return;
        };
        let policy = self.clients.authorizer.policy();
        match policy.permit(&principal.principal(), &request.intent()) {
            Permission::Allow | Permission::Undecided => return,
            Permission::Deny | Permission::Disconnect => {}
        }
        let (principal, act) = (principal.clone(), DeniedAction::Keep(request.clone()));
        let why = (DenyReason::Access, ReasonCode::NotAuthorized);
        self.clients
            .report_denial(|_| Some(principal), act, why, out);
        self.clients.discard_will(key);
    }

    /// Checks a client's subscriptions and will. External decisions stand unless a rule change
    /// after version `since` affects them.
    fn recheck_entitlements(&self, key: SessionKey, since: u64, now: Instant) -> RecheckVerdict {
        let mut checked = RecheckVerdict::default();
        let clients = &*self.clients;
        let Some(session) = clients.sessions.get(key) else {
            return checked;
        };
        let connection = session.connection;
        let Some(connection) = connection.and_then(|key| clients.connections.get(key)) else {
            return checked;
        };
        let placeholders = Placeholders {
            client: session.own_id(),
            username: session.username().unwrap_or(""),
            peer: connection.peer.into(),
            grant: session.grant(),
        };
        let principal = session.who(connection, &clients.listeners);
        let automatic =
            self.clients
                .auto_subscription_filters(connection, &placeholders, session.mount());
        let is_automatic = |id| {
            let subscription = self.filter_and_qos(key, id);
            subscription.is_some_and(|(text, _)| automatic.contains(&text))
        };
        let ids = session.subscriptions.as_slice().iter();
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        let ids = ids.filter(|id| automatic.is_empty() || !is_automatic(*id));
        for entitlement in iter::once(Entitlement::Will).chain(ids.map(Entitlement::Subscription)) {
            let Some(request) = self.request_for(key, entitlement, now) else {
                continue;
            };
            let mut denied_so_far = None;
            if let Entitlement::Subscription(id) = entitlement {
                denied_so_far = clients.filtered.is_denied(key, id).then_some(id);
                let filter = self.router.index().target(id).filter().as_str();
                let in_mount = clients.settings.acl_topic(filter, session.mount());
                if denied_so_far.is_some() && in_mount.is_none() {
                    // No rule can allow what is outside the client's mount point.
                    continue;
                }
            }
            let since = denied_so_far.is_none().then_some(since);
            match self.decide(&principal, entitlement, &request, since) {
                Permission::Allow => checked.allowed.extend(denied_so_far),
                Permission::Deny | Permission::Disconnect => {
                    checked.denied.push((entitlement, request));
                }
                Permission::Undecided => checked.undecided.push((entitlement, request)),
            }
        }
        checked
    }

    /// Evaluates the policy for an entitlement. If it was in force at policy version `since`, it stays so until a change affects it.
    fn decide(
        &self,
        principal: &Principal<'_>,
        entitlement: Entitlement,
        request: &AclRequest,
        since: Option<u64>,
    ) -> Permission {
        let clients = &*self.clients;
        let policy = clients.authorizer.policy();
        let stands = |request: &AclRequest| {
            since.is_some_and(|it| policy.is_still_valid(it, principal, &request.intent()))
        };
        if let Entitlement::Subscription(id) = entitlement
            && let AclRequest::Subscribe { qos, .. } = *request
            && let Some((named, denial)) =
                clients.denied_source(principal, self.router.index().target(id), qos)
            && !stands(&named)
        {
            return denial;
        }
        let permission = policy.permit(principal, &request.intent());
        let may_stand = match permission {
            Permission::Allow => false,
            // An operator may have made the subscription, bypassing the ACL.
            Permission::Deny | Permission::Disconnect => entitlement != Entitlement::Will,
            Permission::Undecided => true,
        };
        if may_stand && stands(request) {
            Permission::Allow
        } else {
            permission
        }
    }

    /// The ACL request that corresponds to a subscription or will, if that still exists.
    fn request_for(
        &self,
        key: SessionKey,
        entitlement: Entitlement,
        now: Instant,
    ) -> Option<AclRequest> {
        match entitlement {
            Entitlement::Subscription(id) => {
                let (text, qos) = self.filter_and_qos(key, id)?;
                let filter = self.clients.acl_topic(key, &text).into();
                Some(AclRequest::Subscribe { filter, qos })
            }
            Entitlement::Will => {
                let message = self.clients.sessions.get(key)?.will()?.message_at(now);
                Some(AclRequest::Publish {
                    topic: self.clients.acl_topic(key, message.topic.as_str()).into(),
                    qos: message.qos,
                    retain: message.retain,
                })
            }
        }
    }

    /// The effective filter and QoS of a session's subscription, unless that has ended.
    fn filter_and_qos(&self, key: SessionKey, id: SubscriptionId) -> Option<(String, Qos)> {
        self.clients.sessions.get(key)?;
        let subscription = self.router.subscription(id, key)?;
        let text = text_as_indexed(self.router.index().target(id), &subscription);
        Some((text, subscription.qos))
    }
}
