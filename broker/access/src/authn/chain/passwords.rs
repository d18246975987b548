//! Users who prove themselves by a password: sent as it is, or by SCRAM, without being sent.

use std::sync::Arc;

use shard_engine::{AuthState, AuthenticationStep, Grant};

use super::{Authenticator, Chain, Progress, Step};
use crate::authn::scram::{self, Conversation, UserLookup};
use crate::credentials::{
    AuthContext, AuthRequest, Outcome, Password, Refusal, ScramForm, ScramHash, User, UserKey,
    Users, Verifier,
};

/// Where users stand.
#[derive(Debug)]
pub enum UserSource {
    /// In a list that stays as it is.
    Listed(Users),
    /// With the broker: they come and go while it runs, see [`AuthContext::dynamic`].
    Dynamic,
}

/// Users with passwords.
#[derive(Debug)]
pub struct Passwords {
    /// What they are known by.
    pub known_by: UserKey,
    /// Who they are.
    pub source: UserSource,
    /// Whether a password that is sent as it is opens nothing.
    pub only_by_scram: bool,
}

impl Passwords {
    /// Users of a list, who may send their passwords.
    #[must_use]
    pub const fn of(known_by: UserKey, users: Users) -> Self {
        Self {
            known_by,
            source: UserSource::Listed(users),
            only_by_scram: false,
        }
    }

    fn find(&self, name: &str, context: &AuthContext<'_>) -> Option<User> {
        match &self.source {
            UserSource::Listed(users) => users.find(name).cloned(),
            UserSource::Dynamic => (context.dynamic)(name),
        }
    }

    /// What is kept of the password of somebody here who can use SCRAM; `None`: nobody can.
    fn example(&self, hash: ScramHash) -> Option<Verifier> {
        match &self.source {
            UserSource::Listed(users) => users.example(hash),
            UserSource::Dynamic => Some(Verifier::example(hash, ScramForm::default())),
        }
    }

    /// The user of that name as one who may prove himself.
    fn candidate(
        &self,
        (hash, name): (ScramHash, &str),
        auth: &AuthRequest<'_>,
        context: &AuthContext<'_>,
    ) -> Option<Candidate> {
        let is_user = self.known_by == UserKey::Username;
        // Nobody proves to be another client than the one that he is.
        let is_own = is_user || name == auth.client;
        let user = is_own.then(|| self.find(name, context))??;
        Some(Candidate {
            verifier: user.password.scram(hash),
            grant: Grant {
                is_user,
                superuser: user.superuser,
                ..Grant::default()
            },
            is_told: false,
        })
    }

    pub(super) fn judge(&self, auth: &AuthRequest<'_>, context: &AuthContext<'_>) -> Outcome {
        let name = match self.known_by {
            UserKey::ClientId => Some(auth.client),
            UserKey::Username => auth.username,
        };
        let (Some(name), Some(password), false) = (name, auth.password, self.only_by_scram) else {
            return Outcome::Ignore;
        };
        let Some(user) = self.find(name, context) else {
            let usual: Password = context.kept.decoy();
            let decoy = match &self.source {
                UserSource::Listed(users) => users.decoy(),
                UserSource::Dynamic => &usual,
            };
            _ = (context.compare)(decoy, password);
            return Outcome::Ignore;
        };
        if (context.compare)(&user.password, password) {
            Outcome::Allow(Grant {
                is_user: self.known_by == UserKey::Username,
                superuser: user.superuser,
                ..Grant::default()
            })
        } else {
            Outcome::Deny(Refusal::UNKNOWN)
        }
    }
}

/// Who may prove himself by SCRAM.
pub(super) struct Candidate {
    /// What is kept of his password; `None`: something of which the client can prove nothing.
    pub(super) verifier: Option<Verifier>,
    /// What he gets then.
    pub(super) grant: Grant,
    /// Whether a server has said all that.
    pub(super) is_told: bool,
}

/// For how long it counts what a server has said of a user, milliseconds. Whoever takes longer begins anew.
const TOLD_FOR_MS: u64 = 60_000;

impl Chain {
    /// Goes on with a client that proves itself in several steps.
    pub(super) fn converse(
        &self,
        step: &AuthenticationStep,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        let Some(hash) = ScramHash::named(&step.method) else {
            return self.refuse_all(progress, Refusal::METHOD);
        };
        let Some(memory) = &step.memory else {
            return self.begin(hash, &step.data, auth, progress, context);
        };
        let Some(conversation) = memory.0.downcast_ref::<Conversation>() else {
            return self.refuse_all(progress, Refusal::UNKNOWN);
        };
        let known = match self.known_now(hash, conversation, auth, progress, context) {
            Ok(known) => known,
            Err(step) => return step,
        };
        let refuse = |refusal| Step::Done(Err(refusal));
        let Some(answer) = scram::answer(conversation, &step.data) else {
            return refuse(if conversation.is_doubtful {
                Refusal::OUTDATED
            } else {
                Refusal::UNKNOWN
            });
        };
        let is_over = |grant: &Grant| grant.expires_at.is_some_and(|at| at <= context.now);
        let Some(grant) = known.filter(|grant| !is_over(grant)) else {
            return refuse(Refusal::OUTDATED);
        };
        if self.forbids(auth, progress.place) {
            return refuse(Refusal::UNWANTED);
        }
        Step::Done(Ok(Grant {
            username: grant.is_user.then(|| conversation.name.as_str().into()),
            method: Some(step.method.clone()),
            answer: Some(answer.into_bytes().into()),
            ..grant
        }))
    }

    /// Refuses a client that has come to no authenticator.
    const fn refuse_all(&self, progress: &mut Progress, refusal: Refusal) -> Step {
        progress.place = self.0.len();
        Step::Done(Err(refusal))
    }

    /// What a client gets that proves itself at the end of a conversation; `None`: the user has been deleted, or has another
    /// password, since that began.
    #[expect(
        clippy::result_large_err,
        reason = "it is made once for each client that connects"
    )]
    fn known_now(
        &self,
        hash: ScramHash,
        conversation: &Conversation,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Result<Option<Grant>, Step> {
        if let Some(told) = &conversation.told {
            *progress = told.progress.clone();
            let link = self.0.get(progress.place);
            let link = link.filter(|link| self.is_for(link, auth));
            let is_asked =
                link.is_some_and(|link| matches!(link.authenticator, Authenticator::Scram(_)));
            let age = context.now.0.saturating_sub(told.at.0);
            return Ok((is_asked && age <= TOLD_FOR_MS).then(|| told.grant.clone()));
        }
        let name = &*conversation.name;
        let known = self.find((hash, name), auth, progress, context, false)?;
        let known = known.filter(|known| {
            let verifier = known.verifier.as_ref();
            verifier.is_some_and(|verifier| conversation.is_about(verifier))
        });
        Ok(known.map(|known| known.grant))
    }

    /// Hears whom the client says it is. The first who knows that one decides, as with passwords.
    fn begin(
        &self,
        hash: ScramHash,
        data: &[u8],
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        let mut ways = self.0.iter().filter(|link| self.is_for(link, auth));
        let Some(like) = ways.find_map(|link| link.authenticator.example(hash)) else {
            return self.refuse_all(progress, Refusal::METHOD);
        };
        let Some(spoken) = scram::begin(data) else {
            return self.refuse_all(progress, Refusal::UNKNOWN);
        };
        let known = match self.find((hash, spoken.name()), auth, progress, context, true) {
            Ok(known) => known,
            Err(step) => return step,
        };
        let is_doubtful = known.is_none() && progress.is_doubtful();
        let told = known.as_ref().filter(|known| known.is_told);
        let told = told.map(|known| UserLookup {
            grant: known.grant.clone(),
            at: context.now,
            progress: progress.clone(),
        });
        let verifier = known.and_then(|known| known.verifier);
        let chance = (context.nonce, context.secret);
        let (answer, mut conversation) = spoken.answer(verifier, &like, chance);
        (conversation.told, conversation.is_doubtful) = (told, is_doubtful);
        // Who decides shows when the client has proved itself, or has not.
        progress.place = self.0.len();
        Step::Challenge(
            answer.into_bytes().into(),
            AuthState(Arc::new(conversation)),
        )
    }

    /// The lists of users that stay as they are.
    pub(crate) fn lists(&self) -> impl Iterator<Item = &Users> {
        self.0.iter().filter_map(|link| match &link.authenticator {
            Authenticator::Passwords(Passwords {
                source: UserSource::Listed(users),
                ..
            }) => Some(users),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => None,
        })
    }

    /// The user of that name with the first who knows one, from where the client has come to. Servers are asked only if that is wanted.
    #[expect(
        clippy::result_large_err,
        reason = "it is made once for each client that connects"
    )]
    fn find(
        &self,
        user: (ScramHash, &str),
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
        asks: bool,
    ) -> Result<Option<Candidate>, Step> {
        let links = self.0.iter().enumerate().skip(progress.place);
        for (place, link) in links.filter(|(_, link)| self.is_for(link, auth)) {
            let authenticator = &link.authenticator;
            if authenticator.example(user.0).is_none() {
                continue;
            }
            progress.place = place;
            let known = match authenticator {
                Authenticator::Passwords(passwords) => passwords.candidate(user, auth, context),
                Authenticator::Scram(server) if asks => server.find(user, auth, progress)?,
                Authenticator::Backend(_)
                | Authenticator::Checks(_)
                | Authenticator::Scram(_)
                | Authenticator::Tokens(_) => None,
            };
            if known.is_some() {
                return Ok(known);
            }
            progress.pass(true);
        }
        progress.place = self.0.len();
        Ok(None)
    }
}

impl Authenticator {
    /// What is kept of the password of somebody who can use SCRAM there; `None`: nobody can.
    fn example(&self, hash: ScramHash) -> Option<Verifier> {
        match self {
            Self::Passwords(passwords) => passwords.example(hash),
            Self::Scram(server) => Some(server.example(hash)),
            Self::Backend(_) | Self::Checks(_) | Self::Tokens(_) => None,
        }
    }
}
