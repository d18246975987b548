//! The authenticator chain: the first authenticator that allows or denies a client decides.

mod checks;
mod deciders;
mod devices;
mod kinds;
mod mount_attributes;
mod passwords;
mod progress;
mod scram_server;

use std::borrow::Cow;
use std::sync::Arc;

use shard_engine::{AuthState, Grant};

use super::attributes::AttributeRules;
use super::expression::Expression;
use super::scram::{self, Exchange};
use super::token::Tokens;
use crate::backend::{BackendId, BackendQuery, Request};
use crate::credentials::{AuthContext, AuthRequest, Outcome, Refusal, UserKey};

pub use checks::{Check, Checks};
pub use deciders::Decider;
pub use mount_attributes::MountAttributes;
pub use passwords::{Passwords, UserSource};
pub use progress::Progress;
pub use scram_server::ScramServer;

/// An authentication mechanism.
#[derive(Debug)]
pub enum Authenticator {
    /// An external backend.
    Backend(BackendQuery),
    /// Checks on client properties.
    Checks(Checks),
    /// An entry that is switched off. It decides nothing, but keeps its listeners from falling back to other entries.
    Disabled,
    /// Passwords from a file or the built-in database.
    Passwords(Passwords),
    /// SCRAM, with verifiers fetched over HTTP.
    Scram(ScramServer),
    /// JSON Web Tokens.
    Tokens(Tokens),
}

/// An entry of the chain: an authenticator and the clients that it applies to.
#[derive(Debug)]
pub struct Link {
    /// The name shown to operators, such as `authentication[0]`.
    pub name: Box<str>,
    /// The mechanism.
    pub authenticator: Authenticator,
    /// Clients that do not satisfy this skip the authenticator.
    pub precondition: Option<Expression>,
    /// The listeners that it serves, such as `tcp:default`. If empty, all listeners that no other
    /// entry names.
    pub listeners: Vec<Box<str>>,
    /// Whether its `client_attrs` can be a whole mount point.
    pub mount_attributes: MountAttributes,
}

/// An immutable, ordered list of authenticators, with the rules that find a client's tenant if tenants are isolated.
#[derive(Debug, Default)]
pub struct Chain(Vec<Link>, Option<Arc<AttributeRules>>);

/// The next step in authenticating a client.
#[derive(Debug)]
pub enum Step {
    /// Send this request to the backend, and pass its answer to [`Progress::set_answer`].
    Ask(BackendId, Request),
    /// Send this challenge to the client, and pass the state back with its response.
    Challenge(Box<[u8]>, AuthState),
    /// The final result.
    Done(Result<Grant, Refusal>),
}

impl<'a> AuthRequest<'a> {
    /// The identity that the client claims, against which failed logins are counted.
    #[must_use]
    pub fn name(&self) -> Cow<'a, str> {
        let plain = Cow::Borrowed(self.username.unwrap_or(self.client));
        self.scram_username().map_or(plain, Cow::Owned)
    }

    /// The user name to be verified, or an empty string. Enhanced authentication ignores the user
    /// name in CONNECT and replaces it with the SCRAM user name.
    pub(crate) fn claimed_username(&self) -> Cow<'a, str> {
        match self.step {
            None => Cow::Borrowed(self.username.unwrap_or_default()),
            Some(_) => Cow::Owned(self.scram_username().unwrap_or_default()),
        }
    }

    /// The user name in the SCRAM exchange, if there is one.
    fn scram_username(&self) -> Option<String> {
        let step = self.step?;
        match &step.auth_state {
            None => scram::parse_username(&step.data),
            Some(previous_state) => {
                let exchange = previous_state.0.downcast_ref::<Exchange>();
                exchange.map(|exchange| exchange.name.clone())
            }
        }
    }

    /// Whether the client sent a password or enhanced authentication data.
    #[must_use]
    pub const fn has_secret(&self) -> bool {
        self.password.is_some() || self.step.is_some()
    }

    /// Substitutes `${clientid}` and `${username}`. `None` if a required user name is missing.
    pub(crate) fn fill(&self, template: &str) -> Option<String> {
        let mut text = String::with_capacity(template.len());
        let mut rest = template;
        // A single pass, so that placeholders inside a substituted value are not expanded.
        while let Some((before, after)) = rest.split_once("${") {
            text.push_str(before);
            rest = if let Some(after) = after.strip_prefix("clientid}") {
                text.push_str(self.client);
                after
            } else if let Some(after) = after.strip_prefix("username}") {
                text.push_str(self.username?);
                after
            } else {
                text.push_str("${");
                after
            };
        }
        text.push_str(rest);
        Some(text)
    }
}

// Causes for operators. The client gets the same reason code for each.
const NO_PASSWORD: &str = "no password";
pub(super) const NO_TOKEN: &str = "it sent no well-formed JWT";
const UNKNOWN_USER: &str = "unknown user";
const WRONG_PASSWORD: &str = "wrong password";

impl Authenticator {
    /// Whether the broker itself finds the user and compares the password, and so knows which of them is wrong.
    fn looks_up_users(&self) -> bool {
        match self {
            Self::Backend(query) => query.template.compares_locally(),
            Self::Passwords(passwords) => !passwords.scram_only,
            Self::Checks(_) | Self::Disabled | Self::Scram(_) | Self::Tokens(_) => false,
        }
    }
}

impl From<Authenticator> for Link {
    /// Creates an entry without a precondition or listeners.
    fn from(authenticator: Authenticator) -> Self {
        Self {
            name: Box::default(),
            authenticator,
            precondition: None,
            listeners: Vec::new(),
            mount_attributes: MountAttributes::Denied,
        }
    }
}

impl<L: Into<Link>> FromIterator<L> for Chain {
    fn from_iter<I: IntoIterator<Item = L>>(links: I) -> Self {
        Self(links.into_iter().map(Into::into).collect(), None)
    }
}

impl Chain {
    /// Whether there are no authenticators.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a backend decides about clients without credentials.
    #[must_use]
    pub fn asks_without_password(&self) -> bool {
        self.0.iter().any(|link| {
            matches!(&link.authenticator, Authenticator::Backend(it)
                if it.template.asks_without_password())
        })
    }

    /// Whether the client satisfies the entry's listener list and precondition.
    fn applies_to(&self, link: &Link, auth: &AuthRequest<'_>) -> bool {
        let precondition = link.precondition.as_ref();
        self.serves(link, auth.listener) && precondition.is_none_or(|it| it.matches(auth))
    }

    fn serves(&self, link: &Link, listener: &str) -> bool {
        !matches!(link.authenticator, Authenticator::Disabled) && self.is_assigned(link, listener)
    }

    /// Whether `listener` has authenticators, and all are disabled.
    #[must_use]
    pub fn is_disabled(&self, listener: &str) -> bool {
        self.0.iter().any(|link| self.is_assigned(link, listener))
            && !self.0.iter().any(|link| self.serves(link, listener))
    }

    fn is_assigned(&self, link: &Link, listener: &str) -> bool {
        let names = |link: &Link| link.listeners.iter().any(|name| **name == *listener);
        names(link) || link.listeners.is_empty() && !self.0.iter().any(names)
    }

    /// The authenticators that apply to a client.
    fn authenticators<'a>(
        &'a self,
        auth: &'a AuthRequest<'_>,
    ) -> impl Iterator<Item = &'a Authenticator> {
        let links = self.0.iter().filter(|link| self.applies_to(link, auth));
        links.map(|link| &link.authenticator)
    }

    /// Runs the chain until it has a result, a challenge or a backend request. Blocks while
    /// passwords are hashed. A refusal leaves [`Progress::decoy`] to the caller.
    pub fn advance(
        &self,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        if self.is_disabled(auth.listener) {
            progress.position = self.0.len();
            return Step::Done(Err(Refusal::UNAVAILABLE));
        }
        let mut step = self.run_authenticators(auth, progress, context);
        // The backend that did not decide might have accepted the client. A wrong password still counts as a guess.
        if let Step::Done(Err(refusal)) = &mut step
            && auth.step.is_none()
            && progress.is_inconclusive()
        {
            refusal.reason = Refusal::UNAVAILABLE.reason;
        }
        // Once a key has verified the token, it does not matter that others could not.
        if matches!(step, Step::Done(Err(_)))
            && progress.claims.is_none()
            && !progress.token_causes.is_empty()
        {
            let last = progress.cause.take().map(String::from);
            let causes: Vec<_> = last
                .into_iter()
                .chain(progress.token_causes.drain(..))
                .collect();
            progress.cause = Some(causes.join("; ").into());
        }
        let Step::Done(Ok(grant)) = step else {
            return step;
        };
        let grant = self.check_mount_attributes(grant, progress);
        Step::Done(grant.and_then(|grant| self.enforce_binding(grant, auth, progress, context)))
    }

    fn run_authenticators(
        &self,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        if let Some(step) = auth.step {
            return self.scram_step(step, auth, progress, context);
        }
        let now = context.now;
        while let Some(link) = self.0.get(progress.position) {
            if !self.applies_to(link, auth) {
                progress.move_next(false);
                continue;
            }
            let outcome = match &link.authenticator {
                Authenticator::Backend(query) => match progress.take_answer() {
                    Some(answer) => query.authenticate(answer, auth, &mut progress.decoy, context),
                    None => match query.authentication_request(auth) {
                        Ok(request) => return Step::Ask(query.backend, request),
                        Err(outcome) => outcome,
                    },
                },
                Authenticator::Checks(checks) => {
                    progress.decoy.note_guess();
                    checks.authenticate(auth)
                }
                Authenticator::Passwords(passwords) => {
                    passwords.authenticate(auth, &mut progress.decoy, context)
                }
                // SCRAM handles only enhanced authentication.
                Authenticator::Disabled | Authenticator::Scram(_) => Outcome::Ignore,
                Authenticator::Tokens(tokens) => match tokens.authenticate(auth, progress, now) {
                    Ok(outcome) => outcome,
                    Err((backend, request)) => return Step::Ask(backend, request),
                },
            };
            match outcome {
                Outcome::Allow(grant) => return Step::Done(Ok(grant)),
                Outcome::Deny(refusal) => {
                    if refusal == Refusal::UNKNOWN && link.authenticator.looks_up_users() {
                        progress.cause =
                            Some(auth.password.map_or(NO_PASSWORD, |_| WRONG_PASSWORD).into());
                    }
                    return Step::Done(Err(refusal));
                }
                Outcome::Ignore => progress.move_next(true),
            }
        }
        progress.cause = self.undecided_cause(auth, progress);
        Step::Done(Err(Refusal {
            is_password_guess: !progress.has_backend_failure(),
            ..Refusal::UNKNOWN
        }))
    }

    /// Why no authenticator decided about a client.
    fn undecided_cause(&self, auth: &AuthRequest<'_>, progress: &Progress) -> Option<Box<str>> {
        let cause = if progress.has_backend_failure() {
            Some("a backend has failed")
        } else if !progress.token_causes.is_empty() {
            None
        } else if auth.password.is_none() {
            Some(NO_PASSWORD)
        } else if self.authenticators(auth).any(Authenticator::looks_up_users) {
            Some(UNKNOWN_USER)
        } else {
            progress.lacks_token.then_some(NO_TOKEN)
        };
        match (cause, self.client_error_cause(progress)) {
            (Some(cause), Some(status)) => Some(format!("{cause}; {status}").into()),
            (None, Some(status)) => Some(status.into()),
            (cause, None) => cause.map(Into::into),
        }
    }

    /// The name of the current authenticator; `None` at the end of the chain.
    #[must_use]
    pub fn name_at(&self, progress: &Progress) -> Option<&str> {
        self.0.get(progress.position).map(|link| &*link.name)
    }

    /// The names that a failed login is counted against.
    #[must_use]
    pub fn names<'a>(&self, auth: &AuthRequest<'a>) -> Vec<Cow<'a, str>> {
        let mut names = vec![auth.name()];
        // Count the client ID too, or an attacker could avoid back-off by varying the user name.
        if auth.step.is_none() && *names[0] != *auth.client && self.has_client_id_passwords(auth) {
            names.push(auth.client.into());
        }
        names
    }

    /// Identifies the accounts for which backends have checked this login. The same user name and
    /// password are a new guess if these differ. `None` if a backend judged the login itself.
    #[must_use]
    pub fn backend_accounts(&self, auth: &AuthRequest<'_>, progress: &Progress) -> Option<Vec<u8>> {
        let mut accounts = Vec::new();
        for position in progress.undecided.iter().chain([&progress.position]) {
            let authenticator = self.0.get(*position).map(|link| &link.authenticator);
            if let Some(Authenticator::Backend(query)) = authenticator {
                if !query.template.compares_locally() {
                    return None;
                }
                accounts.extend(position.to_be_bytes());
                accounts.extend(query.account(auth));
            }
        }
        Some(accounts)
    }

    /// Which of [`Self::names`] an accepted client has authenticated as, if any.
    #[must_use]
    pub fn verified_name<'a>(
        &self,
        auth: &AuthRequest<'a>,
        progress: &Progress,
        grant: &Grant,
    ) -> Option<Cow<'a, str>> {
        if grant.is_user || auth.step.is_some() {
            return Some(auth.name());
        }
        let link = self.0.get(progress.position);
        let has_password =
            link.is_none_or(|link| !matches!(link.authenticator, Authenticator::Checks(_)));
        (has_password && self.has_client_id_passwords(auth)).then_some(auth.client.into())
    }

    /// Whether an applicable authenticator looks up passwords by client ID alone.
    fn has_client_id_passwords(&self, auth: &AuthRequest<'_>) -> bool {
        let mut authenticators = self.authenticators(auth);
        authenticators.any(|authenticator| match authenticator {
            Authenticator::Backend(query) => query.template.is_keyed_by_client_id(),
            Authenticator::Passwords(passwords) => passwords.user_key == UserKey::ClientId,
            Authenticator::Checks(_)
            | Authenticator::Disabled
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => false,
        })
    }
}

#[cfg(test)]
mod tests;
