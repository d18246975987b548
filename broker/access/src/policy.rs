//! The immutable access policy that each shard holds.

mod admission;
mod changes;
mod diff;
mod filtering;
mod reason;
mod system_topics;
mod transition;
mod version;

use std::sync::Arc;

use shard_engine::limits::DECISIONS_PER_CLIENT_MAX;
use shard_engine::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, CredentialKind, OwnedPrincipal,
    Permission, Principal, RuleChanges,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use crate::acl::{AclRule, Bans, DynamicAcl, DynamicRule, Effect, RuleScope, RuleSet};
use crate::authn::Progress;
use crate::backend::{BackendId, BackendQuery, Request};

pub use self::admission::Anonymous;
pub use self::diff::{Excerpt, PolicyDiff};
pub use self::filtering::Filtering;
pub use self::system_topics::needs_rule;
pub use self::transition::PolicyTransition;

/// Maximum length of the rule change history. Decisions cached under an older version are invalid.
const CHANGES_MAX: usize = 8;

/// An authorization source.
#[derive(Debug)]
pub enum Source {
    /// An external backend. The control plane evaluates it and all later sources.
    Backend(BackendQuery),
    /// The rules that can be edited at run time: see [`Policy::with_dynamic_acl`].
    Dynamic,
    /// A static list of rules.
    Rules(RuleSet),
}

/// The reason for an authorization decision.
#[derive(Clone, Copy, Debug)]
pub enum DecisionReason<'a> {
    /// This backend decided, or a source after it.
    Backend(BackendId),
    /// This rule of the dynamic ACL matched, in this scope.
    Dynamic(RuleScope, &'a DynamicRule),
    /// No rule matched.
    NoMatch,
    /// A rule from the client's token or authentication response matched.
    ClientRule,
    /// This static rule matched.
    Rule(&'a AclRule),
}

/// The next step in authorizing an action.
#[derive(Debug)]
pub enum AuthzStep {
    /// Send this request to the backend, and pass its answer to [`Progress::set_answer`].
    Ask(BackendId, Request),
    /// The final decision, which is undecided if all sources are disabled.
    Done(Permission),
}

/// The settings of a [`Policy`]. The default accepts loopback clients and allows every action.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent configuration flags"
)]
pub struct PolicySettings {
    /// Where clients may connect from without credentials.
    pub anonymous: Anonymous,
    /// Whether an authenticator [`crate::Chain`] is configured.
    pub authenticated: bool,
    /// Whether the chain has client info checks, which can also allow or deny clients without
    /// credentials.
    pub has_client_checks: bool,
    /// Whether a backend of the chain decides about clients without credentials.
    pub asks_without_password: bool,
    /// Whether authentication can return per-client ACL rules.
    pub has_client_rules: bool,
    /// Whether client attributes are configured. The control plane computes them, even for
    /// anonymous clients.
    pub has_attributes: bool,
    /// Listeners with authentication disabled, such as `tcp:default`.
    pub open_listeners: Vec<Box<str>>,
    /// Listeners of gateways that have their own authenticator chain. It handles every client that
    /// the transport has not authenticated, regardless of `anonymous` and `authenticated`.
    pub own_chain_listeners: Vec<Box<str>>,
    /// Banned clients.
    pub bans: Bans,
    /// Authorization sources in order; the first match decides. If empty, every action is allowed.
    pub sources: Vec<Source>,
    /// Whether `sources` is empty because all are disabled. What they would decide then stays undecided.
    pub sources_disabled: bool,
    /// The effect if no source matches.
    pub no_match: Effect,
    /// Whether a denied action disconnects the client.
    pub deny_disconnects: bool,
    /// Which denied subscriptions are granted and filtered at delivery.
    pub filtering: Filtering,
    /// Maximum number of backend decisions cached per client; `None` for the shard's own limit.
    pub cached_decisions_max: Option<u32>,
    /// The ACL cache configuration as text. A change invalidates all cached decisions.
    pub cache_config: Box<str>,
}

/// An immutable snapshot from which a shard makes access decisions without the control plane.
#[derive(Debug, Default)]
pub struct Policy {
    settings: Arc<PolicySettings>,
    dynamic_acl: DynamicAcl,
    /// Whether a connected client may have per-client rules.
    has_client_rules: bool,
    /// Incremented each time the settings are replaced.
    version: u64,
    /// The rules added or removed by each recent version, newest last.
    changes: Vec<Arc<RuleSet>>,
}

impl Policy {
    /// Creates a policy with an empty dynamic ACL.
    #[must_use]
    pub fn new(settings: PolicySettings) -> Self {
        Self {
            has_client_rules: settings.has_client_rules,
            settings: Arc::new(settings),
            dynamic_acl: DynamicAcl::default(),
            version: 1,
            changes: Vec::new(),
        }
    }

    /// Makes this the successor of `previous`. Cached backend decisions stay valid unless a changed
    /// rule matches them.
    #[must_use]
    pub fn after(mut self, previous: &Self) -> Self {
        self.version = previous.version + 1;
        // Connected clients keep their rules even if the new chain cannot return any.
        self.has_client_rules |= previous.has_client_rules;
        if let Some(rules) = changes::between(&previous.settings, &self.settings) {
            self.changes.clone_from(&previous.changes);
            self.changes.push(Arc::new(rules));
            let old = self.changes.len().saturating_sub(CHANGES_MAX);
            self.changes.drain(..old);
        }
        self
    }

    /// Evaluates the sources for an action that a shard left undecided, until one decides or a
    /// backend must be queried.
    pub fn advance(
        &self,
        client: &OwnedPrincipal,
        acl_request: &AclRequest,
        progress: &mut Progress,
    ) -> AuthzStep {
        let (principal, action) = (client.principal(), acl_request.intent());
        while let Some(source) = self.settings.sources.get(progress.position) {
            let effect = match source {
                Source::Dynamic | Source::Rules(_) => {
                    self.evaluate_source(source, &principal, &action)
                }
                Source::Backend(query) => match progress.take_answer() {
                    Some(answer) => query.effect(answer.as_ref(), client, acl_request),
                    None => match query.authorization_request(client, acl_request) {
                        Ok(request) => return AuthzStep::Ask(query.backend, request),
                        Err(effect) => effect,
                    },
                },
            };
            if let Some(effect) = effect {
                return AuthzStep::Done(self.permission(effect));
            }
            progress.move_next(true);
        }
        if self.settings.sources_disabled {
            return AuthzStep::Done(Permission::Undecided);
        }
        AuthzStep::Done(self.permission(self.unmatched_effect(&principal, &action)))
    }

    /// Whether all sources were evaluated without a match.
    #[must_use]
    pub fn is_unmatched(&self, progress: &Progress) -> bool {
        progress.position >= self.settings.sources.len()
    }

    /// Returns the backends that had no match, and the backend that decided, if any.
    #[must_use]
    pub fn queried_backends(&self, progress: &Progress) -> (Vec<BackendId>, Option<BackendId>) {
        let backend = |position: usize| match self.settings.sources.get(position)? {
            Source::Backend(query) => Some(query.backend),
            Source::Dynamic | Source::Rules(_) => None,
        };
        let undecided = progress.undecided.iter();
        let undecided = undecided
            .filter_map(|position| backend(*position))
            .collect();
        (undecided, backend(progress.position))
    }

    /// Explains a decision. For diagnostics only: enforcement does not use it.
    #[must_use]
    pub fn reason<'a>(
        &'a self,
        principal: &Principal<'a>,
        action: &AclAction<'_>,
    ) -> DecisionReason<'a> {
        let client_rules = principal.grant.and_then(|grant| grant.rules.as_ref());
        let permission = client_rules.map(|rules| rules.permit(principal, action));
        if permission.is_some_and(|permission| permission != Permission::Undecided) {
            return DecisionReason::ClientRule;
        }
        for source in &self.settings.sources {
            match source {
                Source::Backend(query) => return DecisionReason::Backend(query.backend),
                Source::Dynamic => {
                    if let Some((scope, rule)) = self.dynamic_acl.decide(principal, action) {
                        return DecisionReason::Dynamic(scope, rule);
                    }
                }
                Source::Rules(rules) => {
                    if let Some((position, _)) = rules.decide(principal, action) {
                        return DecisionReason::Rule(&rules.rules()[position]);
                    }
                }
            }
        }
        DecisionReason::NoMatch
    }

    /// The source text of each static rule.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        let rules = self.rule_lists().flatten();
        let origins = rules.filter_map(|rule| rule.origin.as_ref());
        origins.map(|origin| &*origin.text)
    }

    /// The static rules. Consecutive files are one list.
    pub fn rule_lists(&self) -> impl Iterator<Item = &[AclRule]> {
        let sources = self.settings.sources.iter();
        sources.filter_map(|source| match source {
            Source::Rules(rules) => Some(rules.rules()),
            Source::Backend(_) | Source::Dynamic => None,
        })
    }

    /// The configured bans.
    #[must_use]
    pub fn bans(&self) -> &Bans {
        &self.settings.bans
    }

    /// Returns the effect and whether a rule matched, or `None` if evaluation reaches a backend.
    fn evaluate_locally(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<(Effect, bool)> {
        for source in &self.settings.sources {
            if matches!(source, Source::Backend(_)) {
                return None;
            }
            if let Some(effect) = self.evaluate_source(source, principal, action) {
                return Some((effect, true));
            }
        }
        Some((self.unmatched_effect(principal, action), false))
    }

    /// Evaluates one source. `None` if no rule matches or the source is a backend.
    fn evaluate_source(
        &self,
        source: &Source,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<Effect> {
        match source {
            Source::Backend(_) => None,
            Source::Dynamic => Some(self.dynamic_acl.decide(principal, action)?.1.effect),
            Source::Rules(rules) => Some(rules.decide(principal, action)?.1),
        }
    }

    fn permission(&self, effect: Effect) -> Permission {
        match effect {
            Effect::Allow => Permission::Allow,
            Effect::Deny => self.deny(),
        }
    }

    /// The permission that a denial maps to: deny or disconnect.
    #[must_use]
    pub fn deny(&self) -> Permission {
        if self.settings.deny_disconnects {
            Permission::Disconnect
        } else {
            Permission::Deny
        }
    }
}

impl AclRules for Policy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.evaluate(principal, action).0
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        let client_rules = match principal.grant {
            Some(grant) if grant.superuser => return Permission::Allow,
            grant => grant.and_then(|it| it.rules.as_ref()),
        };
        let own = client_rules.map(|rules| rules.permit_source(principal, action));
        // Backends are not asked: one that knows only topics would deny every name.
        let shared = self
            .settings
            .sources
            .iter()
            .filter_map(|source| match source {
                Source::Backend(_) => None,
                Source::Dynamic => {
                    Some(self.permission(self.dynamic_acl.decide(principal, action)?.1.effect))
                }
                Source::Rules(rules) => Some(rules.permit_source(principal, action)),
            });
        match own
            .into_iter()
            .chain(shared)
            .find(|it| *it != Permission::Undecided)
        {
            Some(Permission::Deny | Permission::Disconnect) => self.deny(),
            Some(Permission::Allow | Permission::Undecided) | None => Permission::Allow,
        }
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        let client_rules = match principal.grant {
            Some(grant) if grant.superuser => return (Permission::Allow, true),
            Some(grant) => grant.rules.as_ref(),
            None => None,
        };
        match client_rules.map(|rules| rules.permit(principal, action)) {
            Some(Permission::Allow) => return (Permission::Allow, true),
            Some(Permission::Deny | Permission::Disconnect) => return (self.deny(), true),
            Some(Permission::Undecided) | None => {}
        }
        // Without sources everything is allowed, but `no_match` still applies to a client with its
        // own rules.
        if self.settings.sources.is_empty() {
            if self.settings.sources_disabled {
                return (Permission::Undecided, true);
            }
            if client_rules.is_none() && !needs_rule(principal, action) {
                return (Permission::Allow, true);
            }
        }
        match self.evaluate_locally(principal, action) {
            Some((effect, is_matched)) => (self.permission(effect), is_matched),
            None => (Permission::Undecided, true),
        }
    }
}

impl Access for Policy {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        match self.admission(principal, credentials, now) {
            AuthDecision::Accept if self.always_needs_control_plane(principal) => {
                AuthDecision::Defer
            }
            decision @ (AuthDecision::Accept | AuthDecision::Defer | AuthDecision::Refuse(_)) => {
                decision
            }
        }
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.settings
            .bans
            .is_banned(principal, now)
            .then_some(ReasonCode::Banned)
    }

    fn may_filter(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.grants_with_filtering(principal, action)
    }

    fn permits_all(&self) -> bool {
        self.settings.sources.is_empty()
            && !self.settings.sources_disabled
            && !self.has_client_rules
    }

    fn authenticates_usernames(&self) -> bool {
        self.settings.authenticated
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        let mut own_chains = self.settings.own_chain_listeners.iter();
        own_chains.any(|name| **name == *listener)
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        Some(&self.dynamic_acl)
    }

    fn acl_version(&self) -> u64 {
        self.combined_version()
    }

    fn decisions_max(&self) -> u32 {
        let max = self.settings.cached_decisions_max;
        max.unwrap_or(DECISIONS_PER_CLIENT_MAX)
    }

    fn is_still_valid(
        &self,
        version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        self.is_unchanged_since(version, principal, action)
    }

    fn is_decided_by(&self, rule: &str, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.is_subject_to_rules(principal)
            && self.reason(principal, action).has_name(rule, principal)
    }
}

#[cfg(test)]
mod tests;
