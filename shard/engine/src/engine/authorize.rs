//! Authorization of publishes, subscriptions and wills: by the shard's policy, or else by the control plane.
//!
//! The ACL sees the effective topic, so that no prefix and no topic rewrite can bypass a rule.

mod purge;
mod recheck;

use std::borrow::Cow;

use wire_message::{ClientId, FilterTarget, Qos, TopicRef};
use wire_mqtt::{Connect, Publish, ReasonCode, Subscribe};

use super::admin::Tracer;
use crate::access::{AclAction, AclRequest, DecisionCounts, Granted, Permission, Principal};
use crate::clients::{Authorization, Clients, Wait, rewrite_and_mount, split_prefix};
use crate::interface::{
    AclTrigger, ControlOutput, DeniedAction, DenyReason, Outputs, OwnedPrincipal,
};
use crate::key::{ConnectionKey, SessionKey};
use crate::settings::RewriteAction;

pub(crate) use self::recheck::{Recheck, RecheckHandler};

impl Clients {
    /// Evaluates the policy for a connected client. Also returns whether a rule matched.
    fn evaluate(&self, key: SessionKey, action: &AclAction<'_>) -> (Permission, bool) {
        let session = self.sessions.get(key);
        let connection = session.and_then(|session| self.connections.get(session.connection?));
        let Some((session, connection)) = session.zip(connection) else {
            return (Permission::Deny, true);
        };
        let principal = session.who(connection, &self.listeners);
        self.authorizer.policy().evaluate(&principal, action)
    }

    /// Evaluates the policy for a connected client.
    fn permission(&self, key: SessionKey, action: &AclAction<'_>) -> Permission {
        self.evaluate(key, action).0
    }

    /// The denial, if a subscription reads a stream or queue that a rule denies by name.
    pub(super) fn denied_source(
        &self,
        principal: &Principal<'_>,
        target: FilterTarget<'_>,
        qos: Qos,
    ) -> Option<(AclRequest, Permission)> {
        let filter = self.catalog.acl_name(target)?.into();
        let request = AclRequest::Subscribe { filter, qos };
        let permission = self
            .authorizer
            .policy()
            .permit_source(principal, &request.intent());
        matches!(permission, Permission::Deny | Permission::Disconnect)
            .then_some((request, permission))
    }

    /// The same for a connected client.
    pub(super) fn denied_source_of(
        &self,
        key: SessionKey,
        target: FilterTarget<'_>,
        qos: Qos,
    ) -> Option<(AclRequest, Permission)> {
        let session = self.sessions.get(key)?;
        let principal = session.who(self.connections.get(session.connection?)?, &self.listeners);
        self.denied_source(&principal, target, qos)
    }

    /// Converts `named`, a rewritten and mounted topic or filter, to the form that ACL rules match against.
    pub(super) fn acl_topic<'t>(&self, key: SessionKey, named: &'t str) -> &'t str {
        let (_, topic) = split_prefix(named);
        let session = self.sessions.get(key);
        let mount = session.map_or("", |session| session.mount());
        self.settings.acl_topic(topic, mount).unwrap_or(topic)
    }
}

/// Authorizes the actions of one packet.
pub(crate) struct AclHandler<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) tracer: &'a mut Option<Box<Tracer>>,
}

impl AclHandler<'_> {
    /// Authorizes a PUBLISH. Also returns the decision counts for the metrics.
    pub(super) fn authorize_publish(
        self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        named: TopicRef<'_>,
        out: &mut Outputs,
    ) -> (Authorization, DecisionCounts) {
        if !self.clients.authorizer.is_restricted() {
            return (Authorization::ALL, DecisionCounts::default());
        }
        self.check_publish(key, session, publish, named, out)
    }

    fn check_publish(
        mut self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        named: TopicRef<'_>,
        out: &mut Outputs,
    ) -> (Authorization, DecisionCounts) {
        let action = AclAction::Publish {
            topic: self.clients.acl_topic(session, named.as_str()),
            qos: publish.qos,
            retain: publish.retain,
        };
        let (permission, is_matched) = self.clients.evaluate(session, &action);
        let checked = [(action, permission)];
        if self.tracer.is_some() {
            self.trace_decisions(key, |it| it.principal(session), &checked);
        }
        let authorization = if permission == Permission::Allow {
            Authorization::ALL
        } else {
            self.authorize_actions(key, session, &checked, out)
        };
        let unmatched = u64::from(!is_matched);
        let counts = self.decision_counts(key, session, &checked, &authorization, unmatched);
        (authorization, counts)
    }

    /// Authorizes each filter of a SUBSCRIBE. Also returns the decision counts for the metrics.
    pub(super) fn authorize_subscribe(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        subscribe: &Subscribe<'_>,
        out: &mut Outputs,
    ) -> (Authorization, DecisionCounts) {
        let requests = subscribe.requests.iter();
        // A prefix such as `$share/g/` may come before it.
        if !self.clients.authorizer.is_restricted()
            && !requests.clone().any(|it| it.filter.contains("$SYS"))
        {
            return (Authorization::ALL, DecisionCounts::default());
        }
        let named: Vec<_> = requests
            .map(|request| {
                let action = RewriteAction::Subscribe;
                let named = self.clients.name(session, request.filter, action);
                let shared = named
                    .starts_with('$')
                    .then(|| FilterTarget::parse(&named).ok())
                    .flatten();
                let denial =
                    shared.and_then(|it| self.clients.denied_source_of(session, it, request.qos));
                (named, request.qos, denial)
            })
            .collect();
        let actions = named.iter().map(|(named, qos, _)| AclAction::Subscribe {
            filter: self.clients.acl_topic(session, named),
            qos: *qos,
        });
        let mut unmatched = 0;
        let evaluate = |action| {
            let (permission, is_matched) = self.clients.evaluate(session, &action);
            unmatched += u64::from(!is_matched);
            (action, permission)
        };
        let mut checked: Vec<_> = actions.map(evaluate).collect();
        for ((named, qos, denial), (action, permission)) in named.iter().zip(&mut checked) {
            if let Some((request, denied)) = denial {
                (*action, *permission) = (request.intent(), *denied);
            }
            let is_denied = matches!(permission, Permission::Deny | Permission::Disconnect);
            if is_denied && self.clients.try_filter(session, named, *qos) {
                *permission = Permission::Allow;
            }
        }
        if self.tracer.is_some() {
            self.trace_decisions(key, |it| it.principal(session), &checked);
        }
        let authorization = self.authorize_actions(key, session, &checked, out);
        let counts = self.decision_counts(key, session, &checked, &authorization, unmatched);
        (authorization, counts)
    }

    /// Authorizes the will of a CONNECT.
    pub(super) fn authorize_will(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        granted: &Granted,
        out: &mut Outputs,
    ) -> Authorization {
        let is_restricted = self.clients.authorizer.is_restricted();
        let Some(will) = connect.will.as_ref().filter(|_| is_restricted) else {
            return Authorization::ALL;
        };
        let settings = self.clients.settings_at(key).clone();
        let names = (client.as_str(), connect.username.unwrap_or(""));
        let (text, action) = (will.topic.as_str(), RewriteAction::Publish);
        let rewritten = rewrite_and_mount(&settings.rewrite, "", text, action, names);
        let mut topic = Cow::Borrowed(split_prefix(&rewritten).1);
        if settings.acl_sees_mountpoint {
            let identity = self.clients.identity(key, connect, (client, granted));
            topic.to_mut().insert_str(0, &identity.mount);
        }
        let action = AclAction::Publish {
            topic: &topic,
            qos: will.qos,
            retain: will.retain,
        };
        let Some(who) = self
            .clients
            .connecting_principal(key, connect, client, granted)
        else {
            return Authorization::Disconnect;
        };
        let permission = self.clients.authorizer.policy().permit(&who, &action);
        let principal = |clients: &Clients| clients.new_principal(key, connect, (client, granted));
        if self.tracer.is_some() {
            self.trace_decisions(key, principal, &[(action, permission)]);
        }
        if permission == Permission::Allow {
            return Authorization::ALL;
        }
        self.resolve_authorization(
            key,
            principal,
            &[(action, permission)],
            DeniedAction::Will,
            out,
        )
    }

    fn authorize_actions(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        checked: &[(AclAction<'_>, Permission)],
        out: &mut Outputs,
    ) -> Authorization {
        let principal = |clients: &Clients| clients.principal(session);
        self.resolve_authorization(key, principal, checked, DeniedAction::Request, out)
    }

    /// Combines the policy's decisions with fresh or cached ones from the external authorizer, and
    /// reports denials. Parks the packet if a request is needed.
    fn resolve_authorization(
        &mut self,
        key: ConnectionKey,
        principal: impl Fn(&Clients) -> Option<OwnedPrincipal>,
        checked: &[(AclAction<'_>, Permission)],
        act: fn(AclRequest) -> DeniedAction,
        out: &mut Outputs,
    ) -> Authorization {
        if self.clients.authorizer.cache_mut().has_stale() {
            self.renew_decisions(key, &principal, checked);
        }
        let has_valid_reply = self.has_valid_reply(key, &principal, checked);
        let permissions = match self.permissions(key, checked, has_valid_reply) {
            Some(Ok(permissions)) => permissions,
            Some(Err(requests)) => {
                return self.request_authorization(key, principal, requests, out);
            }
            None => return Authorization::Disconnect,
        };
        let authorization = Authorization::of(&permissions);
        for ((action, _), permission) in checked.iter().zip(&permissions) {
            if *permission != Permission::Allow {
                let act = act(action.to_request());
                let clients = &mut *self.clients;
                let is_undecided = *permission == Permission::Undecided;
                let reason = if is_undecided && authorization.is_unavailable() {
                    Authorization::UNAVAILABLE
                } else {
                    ReasonCode::NotAuthorized
                };
                clients.report_denial(&principal, act, (DenyReason::Access, reason), out);
            }
        }
        authorization
    }

    /// Revalidates cached decisions from an earlier policy version that the changes do not affect.
    fn renew_decisions(
        &mut self,
        key: ConnectionKey,
        principal: &impl Fn(&Clients) -> Option<OwnedPrincipal>,
        checked: &[(AclAction<'_>, Permission)],
    ) {
        let clients = &mut *self.clients;
        let Some(connection) = clients.connections.get(key) else {
            return;
        };
        let cache_key = (key, connection.peer);
        for (action, _) in checked {
            if let Some(version) = clients
                .authorizer
                .cache_mut()
                .stale_version(cache_key, action)
                && let Some(principal) = principal(clients)
                && let who = principal.principal()
                && clients
                    .authorizer
                    .policy()
                    .is_still_valid(version, &who, action)
            {
                clients.authorizer.cache_mut().renew(cache_key, action);
            }
        }
    }

    /// Whether the external authorizer has replied for this packet and the reply is still valid.
    fn has_valid_reply(
        &self,
        key: ConnectionKey,
        principal: &impl Fn(&Clients) -> Option<OwnedPrincipal>,
        checked: &[(AclAction<'_>, Permission)],
    ) -> bool {
        let pending = self.clients.pending(key);
        let Some(pending) = pending.filter(|it| it.authorized.is_some()) else {
            return false;
        };
        principal(&*self.clients).is_some_and(|principal| {
            let actions = checked.iter().map(|(action, _)| *action);
            let authorizer = &self.clients.authorizer;
            authorizer.is_current(pending.deferred_by, &principal.principal(), actions)
        })
    }

    /// Resolves the permission for each action. Returns `Err` with the requests that need the
    /// external authorizer, or `None` if the connection is closed.
    fn permissions(
        &mut self,
        key: ConnectionKey,
        checked: &[(AclAction<'_>, Permission)],
        has_valid_reply: bool,
    ) -> Option<Result<Vec<Permission>, Vec<AclRequest>>> {
        let connection = self.clients.connections.get_mut(key)?;
        let (decisions, now) = (self.clients.authorizer.cache_mut(), self.clients.now);
        let cache_key = (key, connection.peer);
        let mut permissions: Vec<_> = checked.iter().map(|(_, permission)| *permission).collect();
        let mut undecided = Vec::new();
        for ((action, _), permission) in checked.iter().zip(&mut permissions) {
            if *permission == Permission::Undecided {
                match decisions.find(cache_key, action, now) {
                    Some(known) => *permission = known,
                    None => undecided.push((action, permission)),
                }
            }
        }
        let reply = connection.pending.as_mut().filter(|_| has_valid_reply);
        let reply = reply.and_then(|it| it.authorized.take());
        // Discard a reply to a replaced policy, which may have deferred different actions.
        let reply = reply.filter(|reply| reply.verdicts.len() == undecided.len());
        let Some(reply) = reply else {
            let requests: Vec<_> = undecided
                .iter()
                .map(|(action, _)| action.to_request())
                .collect();
            let is_settled = requests.is_empty() || permissions.contains(&Permission::Disconnect);
            return Some(if is_settled {
                Ok(permissions)
            } else {
                Err(requests)
            });
        };
        for ((action, permission), verdict) in undecided.into_iter().zip(&reply.verdicts) {
            *permission = *verdict;
            decisions.note(cache_key, action, *verdict, reply.until, now);
        }
        // Keep the reply: the packet may be parked for another reason and retried.
        connection.pending_mut().authorized = Some(reply);
        Some(Ok(permissions))
    }

    fn request_authorization(
        &mut self,
        key: ConnectionKey,
        principal: impl FnOnce(&Clients) -> Option<OwnedPrincipal>,
        requests: Vec<AclRequest>,
        out: &mut Outputs,
    ) -> Authorization {
        let Some(principal) = principal(&*self.clients) else {
            return Authorization::Disconnect;
        };
        self.clients.park(key, Wait::Authorized);
        let deferred_by = self.clients.authorizer.version();
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending_mut().deferred_by = deferred_by;
        }
        self.clients.counters.client_authorize += 1;
        out.control(ControlOutput::Authorize {
            connection: key,
            principal,
            requests,
            trigger: AclTrigger::Packet,
        });
        Authorization::Deferred
    }

    /// Counts a packet's decisions by outcome and source. All are zero while a request is pending.
    fn decision_counts(
        &self,
        key: ConnectionKey,
        session: SessionKey,
        checked: &[(AclAction<'_>, Permission)],
        authorization: &Authorization,
        unmatched: u64,
    ) -> DecisionCounts {
        let all = checked.len() as u64;
        let (allowed, denied) = match authorization {
            Authorization::Deferred => return DecisionCounts::default(),
            Authorization::Disconnect => (0, 1),
            Authorization::Known(verdicts) => {
                let denied = verdicts.iter().filter(|verdict| verdict.is_err());
                let denied = denied.count() as u64;
                (all - denied, denied)
            }
        };
        let undecided = checked.iter();
        let undecided = undecided.filter(|(_, permission)| *permission == Permission::Undecided);
        let undecided = undecided.count() as u64;
        let pending = self.clients.pending(key);
        let reply = pending.and_then(|it| it.authorized.as_ref());
        let cache_misses = reply.map_or(0, |reply| reply.verdicts.len() as u64);
        let cache_misses = cache_misses.min(undecided);
        let grant = self.clients.sessions.get(session).and_then(|it| it.grant());
        let is_superuser = grant.is_some_and(|grant| grant.superuser);
        DecisionCounts {
            allowed,
            denied,
            cache_misses,
            cache_hits: undecided - cache_misses,
            of_superuser: if is_superuser { allowed } else { 0 },
            unmatched,
        }
    }

    /// Passes a packet's ACL decisions to the tracer, if it traces rules.
    pub(crate) fn trace_decisions(
        &mut self,
        key: ConnectionKey,
        principal: impl FnOnce(&Clients) -> Option<OwnedPrincipal>,
        decisions: &[(AclAction<'_>, Permission)],
    ) {
        if let Some(tracer) = self.tracer.as_mut().filter(|it| it.has_rules())
            && let Some(principal) = principal(&*self.clients)
        {
            tracer.record_decisions(&*self.clients, key, &principal, decisions);
        }
    }
}
