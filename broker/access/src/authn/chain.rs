//! Authenticators in a row: the first that knows the client decides.

mod checks;
mod kinds;
mod passwords;
mod progress;
mod scram_server;

use std::borrow::Cow;

use shard_engine::{AuthState, Grant};

use super::expression::Expression;
use super::scram::{self, Conversation};
use super::token::Tokens;
use crate::backend::{BackendId, BackendQuery, Request};
use crate::credentials::{AuthContext, AuthRequest, Outcome, Refusal, UserKey};

pub use checks::{Check, Checks};
pub use passwords::{Passwords, UserSource};
pub use progress::Progress;
pub use scram_server::ScramServer;

/// One way to prove who one is.
#[derive(Debug)]
pub enum Authenticator {
    /// By what a backend says.
    Backend(BackendQuery),
    /// By what is true of it.
    Checks(Checks),
    /// By a password that a user has.
    Passwords(Passwords),
    /// By a password that is not sent, and of which a server tells what is kept.
    Scram(ScramServer),
    /// By a signed token.
    Tokens(Tokens),
}

/// An authenticator, and for whom it is there. Others pass it by.
#[derive(Debug)]
pub struct Link {
    /// What operators call it: `authentication[0]`.
    pub name: Box<str>,
    /// How clients prove who they are.
    pub authenticator: Authenticator,
    /// What has to be true of them.
    pub precondition: Option<Expression>,
    /// Through which listeners they come: `tcp:default`. Empty: through all for which there is no link of their own.
    pub listeners: Vec<Box<str>>,
}

/// Authenticators in their order. Immutable.
#[derive(Debug, Default)]
pub struct Chain(Vec<Link>);

/// What follows.
#[derive(Debug)]
pub enum Step {
    /// A backend has to be asked; then it goes on with [`Progress::hear`].
    Ask(BackendId, Request),
    /// The client has to say more: what it is told, and what has to come with its next step.
    Challenge(Box<[u8]>, AuthState),
    /// The client may connect, or why not.
    Done(Result<Grant, Refusal>),
}

impl<'a> AuthRequest<'a> {
    /// Whom it says it is: the name for which wrong passwords count.
    #[must_use]
    pub fn name(&self) -> Cow<'a, str> {
        let plain = Cow::Borrowed(self.username.unwrap_or(self.client));
        self.spoken_name().map_or(plain, Cow::Owned)
    }

    /// The user name that it is going to prove; empty: none. Where it says one in its steps, that in CONNECT is worth
    /// nothing: it is replaced by the other.
    pub(crate) fn claimed_username(&self) -> Cow<'a, str> {
        match self.step {
            None => Cow::Borrowed(self.username.unwrap_or_default()),
            Some(_) => Cow::Owned(self.spoken_name().unwrap_or_default()),
        }
    }

    /// Whom it says it is in its steps.
    fn spoken_name(&self) -> Option<String> {
        let step = self.step?;
        match &step.memory {
            None => scram::name_in(&step.data),
            Some(memory) => {
                let conversation = memory.0.downcast_ref::<Conversation>();
                conversation.map(|conversation| conversation.name.clone())
            }
        }
    }

    /// Whether it brings anything that could be wrong.
    #[must_use]
    pub const fn has_secret(&self) -> bool {
        self.password.is_some() || self.step.is_some()
    }

    /// Replaces `${clientid}` and `${username}`; `None` if the client has no user name and one is
    /// wanted.
    pub(crate) fn fill(&self, template: &str) -> Option<String> {
        let mut text = String::with_capacity(template.len());
        let mut rest = template;
        // In one pass, so that a name with a placeholder in it stands for itself.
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

impl From<Authenticator> for Link {
    /// For everybody.
    fn from(authenticator: Authenticator) -> Self {
        Self {
            name: Box::default(),
            authenticator,
            precondition: None,
            listeners: Vec::new(),
        }
    }
}

impl<L: Into<Link>> FromIterator<L> for Chain {
    fn from_iter<I: IntoIterator<Item = L>>(links: I) -> Self {
        Self(links.into_iter().map(Into::into).collect())
    }
}

impl Chain {
    /// Whether there is none in it.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an authenticator is there for a client.
    fn is_for(&self, link: &Link, auth: &AuthRequest<'_>) -> bool {
        let names = |link: &Link| link.listeners.iter().any(|name| **name == *auth.listener);
        let is_here = names(link) || link.listeners.is_empty() && !self.0.iter().any(names);
        let precondition = link.precondition.as_ref();
        is_here && precondition.is_none_or(|precondition| precondition.holds(auth))
    }

    /// The authenticators that are there for a client.
    fn authenticators<'a>(
        &'a self,
        auth: &'a AuthRequest<'_>,
    ) -> impl Iterator<Item = &'a Authenticator> {
        let links = self.0.iter().filter(|link| self.is_for(link, auth));
        links.map(|link| &link.authenticator)
    }

    /// Goes on until it is clear whether the client may connect, as it has to be told, or a backend has to be
    /// asked. Takes as long as passwords take to hash.
    pub fn go_on(
        &self,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        if let Some(step) = auth.step {
            return self.converse(step, auth, progress, context);
        }
        let now = context.now;
        while let Some(link) = self.0.get(progress.place) {
            if !self.is_for(link, auth) {
                progress.pass(false);
                continue;
            }
            let outcome = match &link.authenticator {
                Authenticator::Backend(query) => match progress.take() {
                    Some(answer) => query.judge(answer, auth, context),
                    None => match query.question(auth) {
                        Ok(request) => return Step::Ask(query.backend, request),
                        Err(outcome) => outcome,
                    },
                },
                Authenticator::Checks(checks) => checks.judge(auth),
                Authenticator::Passwords(passwords) => passwords.judge(auth, context),
                // That is for those who send none.
                Authenticator::Scram(_) => Outcome::Ignore,
                Authenticator::Tokens(tokens) => match tokens.judge(auth, progress, now) {
                    Ok(outcome) => outcome,
                    Err((backend, request)) => return Step::Ask(backend, request),
                },
            };
            match outcome {
                Outcome::Allow(grant) => return Step::Done(Ok(grant)),
                Outcome::Deny(refusal) => return Step::Done(Err(refusal)),
                Outcome::Ignore => progress.pass(true),
            }
        }
        Step::Done(Err(Refusal {
            is_guess: !progress.is_doubtful(),
            ..Refusal::UNKNOWN
        }))
    }

    /// The authenticator that a client has come to, as operators call it; `None`: it has passed all.
    #[must_use]
    pub fn name_at(&self, progress: &Progress) -> Option<&str> {
        self.0.get(progress.place).map(|link| &*link.name)
    }

    /// The names whose passwords a client may be guessing: a wrong one counts for each.
    #[must_use]
    pub fn names<'a>(&self, auth: &AuthRequest<'a>) -> Vec<Cow<'a, str>> {
        let mut names = vec![auth.name()];
        // Whoever guesses at clients' passwords can call himself another user each time.
        if auth.step.is_none() && *names[0] != *auth.client && self.knows_clients(auth) {
            names.push(auth.client.into());
        }
        names
    }

    /// Which of them a client has proved that may connect; `None`: none.
    #[must_use]
    pub fn proved<'a>(
        &self,
        auth: &AuthRequest<'a>,
        progress: &Progress,
        grant: &Grant,
    ) -> Option<Cow<'a, str>> {
        if grant.is_user || auth.step.is_some() {
            return Some(auth.name());
        }
        let link = self.0.get(progress.place);
        let has_password =
            link.is_none_or(|link| !matches!(link.authenticator, Authenticator::Checks(_)));
        (has_password && self.knows_clients(auth)).then_some(auth.client.into())
    }

    /// Whether there are passwords that go with client ids, whatever the user name.
    fn knows_clients(&self, auth: &AuthRequest<'_>) -> bool {
        let mut authenticators = self.authenticators(auth);
        authenticators.any(|authenticator| match authenticator {
            Authenticator::Backend(query) => query.question.names_client(),
            Authenticator::Passwords(passwords) => passwords.known_by == UserKey::ClientId,
            Authenticator::Checks(_) | Authenticator::Scram(_) | Authenticator::Tokens(_) => false,
        })
    }
}

#[cfg(test)]
mod tests;
