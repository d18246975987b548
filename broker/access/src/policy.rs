//! The snapshot that shards hold.

mod admission;
mod changes;
mod diff;
mod reason;
mod transition;
mod version;

use std::sync::Arc;

use shard_engine::limits::DECISIONS_PER_CLIENT_MAX;
use shard_engine::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, CredentialKind, OwnedPrincipal,
    Permission, Principal,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use crate::acl::{AclRule, Bans, DynamicAcl, DynamicRule, Effect, RuleScope, RuleSet};
use crate::authn::Progress;
use crate::backend::{BackendId, BackendQuery, Request};

pub use self::admission::Anonymous;
pub use self::diff::{Excerpt, PolicyDiff};
pub use self::transition::PolicyTransition;

/// Changes of rules that are remembered. More: what backends said before them is asked again.
const CHANGES_MAX: usize = 8;

/// Somebody who knows what clients may do.
#[derive(Debug)]
pub enum Source {
    /// A server elsewhere. What is left to it, and everything behind it, is decided on the control side.
    Backend(BackendQuery),
    /// Rules that come and go while the broker runs: see [`Policy::with_dynamic_acl`].
    Dynamic,
    /// Rules.
    Rules(RuleSet),
}

/// What a decision rests on.
#[derive(Clone, Copy, Debug)]
pub enum DecisionReason<'a> {
    /// What a backend has said, or one behind it.
    Backend(BackendId),
    /// A rule that came while the broker was running, and whose it is.
    Dynamic(RuleScope, &'a DynamicRule),
    /// Nobody has allowed it.
    NoMatch,
    /// A rule that the client has brought.
    Own,
    /// This rule.
    Rule(&'a AclRule),
}

/// What follows for a client's wish.
#[derive(Debug)]
pub enum AuthzStep {
    /// A backend has to be asked; then it goes on with [`Progress::hear`].
    Ask(BackendId, Request),
    /// This is so.
    Known(Permission),
}

/// What a policy is made of. By default, whoever is on the same machine may do everything.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent switches of the operator"
)]
pub struct PolicySettings {
    /// Who comes in without proof.
    pub anonymous: Anonymous,
    /// Whether there is a [`crate::Chain`] that can tell who a client is.
    pub authenticated: bool,
    /// Whether the chain may let in clients that bring nothing, and refuse those that need not.
    pub asks_unproved: bool,
    /// Whether clients can come with rules of their own.
    pub own_rules: bool,
    /// Whether clients have attributes, which are made on the control side: those who need no proof, too.
    pub has_attributes: bool,
    /// Listeners whose clients are not asked who they are: `tcp:default`.
    pub open_listeners: Vec<Box<str>>,
    /// Listeners of gateways with a chain of their own, which is asked about every client that its
    /// transport has not identified. `anonymous` and `authenticated` are not about them.
    pub own_chain_listeners: Vec<Box<str>>,
    /// Who does not come in.
    pub bans: Bans,
    /// What clients may do: the first that knows decides. None: everything.
    pub sources: Vec<Source>,
    /// What holds where nobody knows.
    pub no_match: Effect,
    /// Whether a client has to go that tries what it may not.
    pub deny_disconnects: bool,
    /// Answers of backends about what one client may do that its shard remembers; `None`: as many as it can.
    pub remembered_max: Option<u32>,
    /// How, as it is written: if that changes, all are forgotten.
    pub remembers: Box<str>,
}

/// Everything that a shard decides by itself about clients. Immutable.
#[derive(Debug, Default)]
pub struct Policy {
    settings: Arc<PolicySettings>,
    dynamic_acl: DynamicAcl,
    /// Whether somebody may be connected who has brought rules of his own.
    own_rules: bool,
    /// Which of those that have held one after the other.
    edition: u64,
    /// Rules that came or went with the last editions, the newest last.
    changes: Vec<Arc<RuleSet>>,
}

impl Policy {
    /// The policy of these settings.
    #[must_use]
    pub fn new(settings: PolicySettings) -> Self {
        Self {
            own_rules: settings.own_rules,
            settings: Arc::new(settings),
            dynamic_acl: DynamicAcl::default(),
            edition: 1,
            changes: Vec::new(),
        }
    }

    /// The same in place of `former`: what backends have said about rights goes on to hold, but for what a rule is about that
    /// has come or gone.
    #[must_use]
    pub fn after(mut self, former: &Self) -> Self {
        self.edition = former.edition + 1;
        // Clients that are there stay bound by theirs, even if nobody can bring any from now on.
        self.own_rules |= former.own_rules;
        if let Some(rules) = changes::between(&former.settings, &self.settings) {
            self.changes.clone_from(&former.changes);
            self.changes.push(Arc::new(rules));
            let old = self.changes.len().saturating_sub(CHANGES_MAX);
            self.changes.drain(..old);
        }
        self
    }

    fn lets_in_unknown(&self, who: &Principal<'_>) -> bool {
        match self.settings.anonymous {
            Anonymous::Anywhere => true,
            Anonymous::Loopback => who.address.is_loopback(),
            Anonymous::Nowhere => false,
        }
    }

    /// Goes on with what a client wants where its shard has left off, until that is clear or a backend has to be
    /// asked.
    pub fn go_on(
        &self,
        asker: &OwnedPrincipal,
        acl_request: &AclRequest,
        progress: &mut Progress,
    ) -> AuthzStep {
        let (who, intent) = (asker.who(), acl_request.intent());
        while let Some(source) = self.settings.sources.get(progress.place) {
            let effect = match source {
                Source::Dynamic | Source::Rules(_) => self.say(source, &who, &intent),
                Source::Backend(query) => match progress.take() {
                    Some(answer) => query.effect(answer.as_ref(), asker, acl_request),
                    None => match query.question_about(asker, acl_request) {
                        Ok(request) => return AuthzStep::Ask(query.backend, request),
                        Err(effect) => effect,
                    },
                },
            };
            if let Some(effect) = effect {
                return AuthzStep::Known(self.permission(effect));
            }
            progress.pass(true);
        }
        AuthzStep::Known(self.permission(self.settings.no_match))
    }

    /// Whether no source has decided about a wish.
    #[must_use]
    pub fn has_passed_all(&self, progress: &Progress) -> bool {
        progress.place >= self.settings.sources.len()
    }

    /// Of those who were asked about a wish, the backends that did not know, and the one that has decided, if one has.
    #[must_use]
    pub fn asked(&self, progress: &Progress) -> (Vec<BackendId>, Option<BackendId>) {
        let backend = |place: usize| match self.settings.sources.get(place)? {
            Source::Backend(query) => Some(query.backend),
            Source::Dynamic | Source::Rules(_) => None,
        };
        let unsure = progress.unsure.iter();
        let unsure = unsure.filter_map(|place| backend(*place)).collect();
        (unsure, backend(progress.place))
    }

    /// Why a client may not do what it wants. For people: decisions are made elsewhere.
    #[must_use]
    pub fn reason(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> DecisionReason<'_> {
        let own = who.grant.and_then(|grant| grant.rules.as_ref());
        let own = own.map(|rules| rules.permit(who, intent));
        if own.is_some_and(|own| own != Permission::Undecided) {
            return DecisionReason::Own;
        }
        for source in &self.settings.sources {
            match source {
                Source::Backend(query) => return DecisionReason::Backend(query.backend),
                Source::Dynamic => {
                    if let Some((scope, rule)) = self.dynamic_acl.decide(who, intent) {
                        return DecisionReason::Dynamic(scope, rule);
                    }
                }
                Source::Rules(rules) => {
                    if let Some((place, _)) = rules.decide(who, intent) {
                        return DecisionReason::Rule(&rules.rules()[place]);
                    }
                }
            }
        }
        DecisionReason::NoMatch
    }

    /// The rules that stand in files, as they are written there.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        let sources = self.settings.sources.iter();
        let rules = sources.filter_map(|source| match source {
            Source::Rules(rules) => Some(rules.rules()),
            Source::Backend(_) | Source::Dynamic => None,
        });
        let origins = rules.flatten().filter_map(|rule| rule.origin.as_ref());
        origins.map(|origin| &*origin.text)
    }

    /// Who does not come in.
    #[must_use]
    pub fn bans(&self) -> &Bans {
        &self.settings.bans
    }

    /// What the sources say, as far as that is known here, and whether one of them has said it.
    fn effect(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Option<(Effect, bool)> {
        for source in &self.settings.sources {
            if matches!(source, Source::Backend(_)) {
                return None;
            }
            if let Some(effect) = self.say(source, who, intent) {
                return Some((effect, true));
            }
        }
        Some((self.settings.no_match, false))
    }

    /// What a source says that is here; `None`: nothing, or it is elsewhere.
    #[inline]
    fn say(&self, source: &Source, who: &Principal<'_>, intent: &AclAction<'_>) -> Option<Effect> {
        match source {
            Source::Backend(_) => None,
            Source::Dynamic => Some(self.dynamic_acl.decide(who, intent)?.1.effect),
            Source::Rules(rules) => Some(rules.decide(who, intent)?.1),
        }
    }

    fn permission(&self, effect: Effect) -> Permission {
        match effect {
            Effect::Allow => Permission::Allow,
            Effect::Deny => self.deny(),
        }
    }

    /// What a denial means for the client.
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
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        self.judge(who, intent).0
    }

    fn judge(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> (Permission, bool) {
        let own = match who.grant {
            Some(grant) if grant.superuser => return (Permission::Allow, true),
            Some(grant) => grant.rules.as_ref(),
            None => None,
        };
        match own.map(|own| own.permit(who, intent)) {
            Some(Permission::Allow) => return (Permission::Allow, true),
            Some(Permission::Deny | Permission::Disconnect) => return (self.deny(), true),
            Some(Permission::Undecided) | None => {}
        }
        // Who brings rules is bound by them, even if nobody else is.
        if self.settings.sources.is_empty() && own.is_none() {
            return (Permission::Allow, true);
        }
        match self.effect(who, intent) {
            Some((effect, is_said)) => (self.permission(effect), is_said),
            None => (Permission::Undecided, true),
        }
    }
}

impl Access for Policy {
    fn welcome(&self, who: &Principal<'_>, proof: CredentialKind, now: UnixMillis) -> AuthDecision {
        match self.first_word(who, proof, now) {
            AuthDecision::Accept if self.asks_about_all(who) => AuthDecision::Ask,
            word @ (AuthDecision::Accept | AuthDecision::Ask | AuthDecision::Refuse(_)) => word,
        }
    }

    fn expels(&self, who: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.settings
            .bans
            .include(who, now)
            .then_some(ReasonCode::Banned)
    }

    fn permits_all(&self) -> bool {
        self.settings.sources.is_empty() && !self.own_rules
    }

    fn proves_names(&self) -> bool {
        self.settings.authenticated
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        let mut own_chains = self.settings.own_chain_listeners.iter();
        own_chains.any(|name| **name == *listener)
    }

    fn edition(&self) -> u64 {
        self.number()
    }

    fn decisions_max(&self) -> u32 {
        let max = self.settings.remembered_max;
        max.unwrap_or(DECISIONS_PER_CLIENT_MAX)
    }

    fn keeps(&self, edition: u64, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.agrees_with(edition, who, intent)
    }

    fn rests_on(&self, rule: &str, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.is_asked(who) && self.reason(who, intent).is_called(rule, who)
    }
}

impl Policy {
    /// Whether a client may connect by what its transport has proved, unless something about it forbids it.
    #[must_use]
    pub fn knows(&self, who: &Principal<'_>, proof: CredentialKind, now: UnixMillis) -> bool {
        self.asks_about_all(who) && self.first_word(who, proof, now) == AuthDecision::Accept
    }

    fn asks_about_all(&self, who: &Principal<'_>) -> bool {
        let settings = &self.settings;
        settings.has_attributes || settings.asks_unproved && !self.is_open(who.listener)
    }

    /// Whether clients of a listener are not asked who they are.
    #[must_use]
    pub fn is_open(&self, listener: &str) -> bool {
        let mut open = self.settings.open_listeners.iter();
        open.any(|name| **name == *listener)
    }

    fn first_word(
        &self,
        who: &Principal<'_>,
        proof: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let (word, bans) = (self.word_without_bans(who, proof), &self.settings.bans);
        let is_banned = if word == AuthDecision::Ask {
            // Whether it is anonymous shows later, and then it is looked at again.
            bans.include_named(who, now)
        } else {
            bans.include(who, now)
        };
        if is_banned {
            AuthDecision::Refuse(ReasonCode::Banned)
        } else {
            word
        }
    }
}

#[cfg(test)]
mod tests;
