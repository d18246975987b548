//! Password authentication, in plain text or with SCRAM.

use std::sync::Arc;

use shard_engine::{AuthState, AuthenticationStep, Grant};

use super::{Authenticator, Chain, Progress, Step};
use crate::authn::scram::{self, Exchange, UserLookup};
use crate::credentials::{
    AuthContext, AuthRequest, Decoy, Outcome, Refusal, ScramHash, ScramSettings, User, UserKey,
    Users, Verifier,
};

/// Where users are stored.
#[derive(Debug)]
pub enum UserSource {
    /// A static list.
    Static(Users),
    /// The built-in database, which can be edited at run time: see [`AuthContext::dynamic`].
    Dynamic,
}

/// A password authenticator.
#[derive(Debug)]
pub struct Passwords {
    /// The field that users are looked up by.
    pub user_key: UserKey,
    /// Where the users are stored.
    pub source: UserSource,
    /// Whether plain-text passwords are ignored, so that clients must use SCRAM.
    pub scram_only: bool,
}

impl Passwords {
    /// Creates an authenticator for a static list that accepts plain-text passwords.
    #[must_use]
    pub const fn of(user_key: UserKey, users: Users) -> Self {
        Self {
            user_key,
            source: UserSource::Static(users),
            scram_only: false,
        }
    }

    pub(super) fn find(&self, name: &str, context: &AuthContext<'_>) -> Option<User> {
        match &self.source {
            UserSource::Static(users) => users.find(name).cloned(),
            UserSource::Dynamic => (context.dynamic)(name),
        }
    }

    /// A verifier whose parameters the decoys for unknown users copy; `None` if no user supports
    /// SCRAM with `hash`.
    fn example(&self, hash: ScramHash) -> Option<Verifier> {
        match &self.source {
            UserSource::Static(users) => users.example(hash),
            UserSource::Dynamic => Some(Verifier::example(hash, ScramSettings::default())),
        }
    }

    /// Looks up the user named in a SCRAM exchange.
    fn candidate(
        &self,
        (hash, name): (ScramHash, &str),
        auth: &AuthRequest<'_>,
        context: &AuthContext<'_>,
    ) -> Option<Candidate> {
        let is_user = self.user_key == UserKey::Username;
        // If users are keyed by client ID, the SCRAM name must be the client's own ID.
        let is_own = is_user || name == auth.client;
        let user = is_own.then(|| self.find(name, context))??;
        Some(Candidate {
            verifier: user.password.scram(hash),
            grant: Grant {
                is_user,
                superuser: user.superuser,
                user_key: Some(self.user_key),
                ..Grant::default()
            },
            is_from_backend: false,
        })
    }

    pub(super) fn authenticate(
        &self,
        auth: &AuthRequest<'_>,
        decoy: &mut Decoy,
        context: &AuthContext<'_>,
    ) -> Outcome {
        let name = match self.user_key {
            UserKey::ClientId => Some(auth.client),
            UserKey::Username => auth.username,
        };
        let (Some(name), Some(password), false) = (name, auth.password, self.scram_only) else {
            return Outcome::Ignore;
        };
        let decoy_hash = || match &self.source {
            UserSource::Static(users) => users.decoy().clone(),
            UserSource::Dynamic => context.hash_settings.decoy(),
        };
        let Some(user) = self.find(name, context) else {
            decoy.defer(name.as_bytes(), decoy_hash());
            return Outcome::Ignore;
        };
        if context.verify(name.as_bytes(), &user.password, password) {
            Outcome::Allow(Grant {
                is_user: self.user_key == UserKey::Username,
                superuser: user.superuser,
                user_key: Some(self.user_key),
                ..Grant::default()
            })
        } else {
            // Take as long as for an unknown user.
            if user.password.is_generated() {
                decoy.defer(name.as_bytes(), decoy_hash());
            } else {
                decoy.note_mismatch(&user.password);
            }
            Outcome::Deny(Refusal::UNKNOWN)
        }
    }
}

/// A user found for a SCRAM exchange.
pub(super) struct Candidate {
    /// `None` if the password is not stored for this SCRAM mechanism.
    pub(super) verifier: Option<Verifier>,
    /// The grant if the exchange succeeds.
    pub(super) grant: Grant,
    /// Whether the user came from a backend.
    pub(super) is_from_backend: bool,
}

/// How long a backend lookup stays valid during a SCRAM exchange. A slower client must start again.
const LOOKUP_TTL_MS: u64 = 60_000;

impl Chain {
    /// Handles one step of a SCRAM exchange.
    pub(super) fn scram_step(
        &self,
        step: &AuthenticationStep,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        let Some(hash) = ScramHash::named(&step.method) else {
            return self.refuse_unattributed(progress, Refusal::BAD_METHOD);
        };
        let Some(auth_state) = &step.auth_state else {
            return self.scram_start(hash, &step.data, auth, progress, context);
        };
        let Some(exchange) = auth_state.0.downcast_ref::<Exchange>() else {
            return self.refuse_unattributed(progress, Refusal::UNKNOWN);
        };
        let grant = match self.revalidate(hash, exchange, auth, progress, context) {
            Ok(grant) => grant,
            Err(step) => return step,
        };
        let refuse = |refusal| Step::Done(Err(refusal));
        let Some(answer) = scram::verify_final(exchange, &step.data) else {
            return refuse(if exchange.has_backend_failure {
                Refusal::UNAVAILABLE
            } else {
                let unknown = "unknown user, or no password for this method";
                progress.cause = Some(grant.map_or(unknown, |_| super::WRONG_PASSWORD).into());
                Refusal::UNKNOWN
            });
        };
        let is_expired = |grant: &Grant| grant.expires_at.is_some_and(|at| at <= context.now);
        let Some(grant) = grant.filter(|grant| !is_expired(grant)) else {
            return refuse(Refusal::STALE);
        };
        if self.denies(auth, progress.position) {
            return refuse(Refusal::FORBIDDEN);
        }
        Step::Done(Ok(Grant {
            username: grant.is_user.then(|| exchange.name.as_str().into()),
            method: Some(step.method.clone()),
            answer: Some(answer.into_bytes().into()),
            ..grant
        }))
    }

    /// Refuses a client without attributing the result to an authenticator.
    const fn refuse_unattributed(&self, progress: &mut Progress, refusal: Refusal) -> Step {
        progress.position = self.0.len();
        Step::Done(Err(refusal))
    }

    /// Revalidates the user at the end of an exchange and returns its grant. `None` if the user has
    /// been deleted or has a new password, or the backend lookup has expired.
    #[expect(clippy::result_large_err, reason = "created only once per connection")]
    fn revalidate(
        &self,
        hash: ScramHash,
        exchange: &Exchange,
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Result<Option<Grant>, Step> {
        if let Some(lookup) = &exchange.lookup {
            *progress = lookup.progress.clone();
            let link = self.0.get(progress.position);
            let link = link.filter(|link| self.applies_to(link, auth));
            let still_applies =
                link.is_some_and(|link| matches!(link.authenticator, Authenticator::Scram(_)));
            let age = context.now.0.saturating_sub(lookup.at.0);
            return Ok((still_applies && age <= LOOKUP_TTL_MS).then(|| lookup.grant.clone()));
        }
        let name = &*exchange.name;
        let candidate = self.find((hash, name), auth, progress, context, false)?;
        let candidate = candidate.filter(|candidate| {
            let verifier = candidate.verifier.as_ref();
            verifier.is_some_and(|verifier| exchange.uses_verifier(verifier))
        });
        Ok(candidate.map(|candidate| candidate.grant))
    }

    /// Handles the client-first message. The first authenticator that has the user is used.
    fn scram_start(
        &self,
        hash: ScramHash,
        data: &[u8],
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
    ) -> Step {
        let mut links = self.0.iter().filter(|link| self.applies_to(link, auth));
        let Some(example) = links.find_map(|link| link.authenticator.example(hash)) else {
            return self.refuse_unattributed(progress, Refusal::BAD_METHOD);
        };
        let Some(hello) = scram::begin(data) else {
            return self.refuse_unattributed(progress, Refusal::UNKNOWN);
        };
        let candidate = match self.find((hash, hello.name()), auth, progress, context, true) {
            Ok(candidate) => candidate,
            Err(step) => return step,
        };
        let has_backend_failure = candidate.is_none() && progress.has_backend_failure();
        let lookup = candidate
            .as_ref()
            .filter(|candidate| candidate.is_from_backend);
        let lookup = lookup.map(|candidate| UserLookup {
            grant: candidate.grant.clone(),
            at: context.now,
            progress: progress.clone(),
        });
        let verifier = candidate.and_then(|candidate| candidate.verifier);
        let random = (context.nonce, context.secret);
        let (answer, mut exchange) = hello.challenge(verifier, &example, random);
        (exchange.lookup, exchange.has_backend_failure) = (lookup, has_backend_failure);
        // No authenticator has decided until the client-final message is checked.
        progress.position = self.0.len();
        Step::Challenge(answer.into_bytes().into(), AuthState(Arc::new(exchange)))
    }

    /// The users of files that `after` no longer has, or no longer as superusers.
    #[must_use]
    pub fn users_revoked_by(&self, after: &Self) -> Vec<Box<str>> {
        // A name can be in several files, and a client may have logged in by any of them.
        let is_kept = |name: &str, before: &User| {
            let count = |chain: &Self| {
                let found = chain.user_lists().filter_map(|users| users.find(name));
                found.filter(|it| it.superuser || !before.superuser).count()
            };
            count(after) >= count(self)
        };
        let users = self.user_lists().flat_map(Users::iter);
        let revoked = users.filter(|(name, user)| !is_kept(name, user));
        revoked.map(|(name, _)| name.into()).collect()
    }

    /// The static user lists.
    pub(crate) fn user_lists(&self) -> impl Iterator<Item = &Users> {
        self.0.iter().filter_map(|link| match &link.authenticator {
            Authenticator::Passwords(Passwords {
                source: UserSource::Static(users),
                ..
            }) => Some(users),
            Authenticator::Backend(_)
            | Authenticator::Checks(_)
            | Authenticator::Disabled
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => None,
        })
    }

    /// Finds the user in the first remaining authenticator that has it. Skips backends unless
    /// `query_backends` is set.
    #[expect(clippy::result_large_err, reason = "created only once per connection")]
    fn find(
        &self,
        user: (ScramHash, &str),
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
        context: &AuthContext<'_>,
        query_backends: bool,
    ) -> Result<Option<Candidate>, Step> {
        let links = self.0.iter().enumerate().skip(progress.position);
        for (position, link) in links.filter(|(_, link)| self.applies_to(link, auth)) {
            let authenticator = &link.authenticator;
            if authenticator.example(user.0).is_none() {
                continue;
            }
            progress.position = position;
            let candidate = match authenticator {
                Authenticator::Passwords(passwords) => passwords.candidate(user, auth, context),
                Authenticator::Scram(server) if query_backends => {
                    server.find(user, auth, progress)?
                }
                Authenticator::Backend(_)
                | Authenticator::Checks(_)
                | Authenticator::Disabled
                | Authenticator::Scram(_)
                | Authenticator::Tokens(_) => None,
            };
            if candidate.is_some() {
                return Ok(candidate);
            }
            progress.move_next(true);
        }
        progress.position = self.0.len();
        Ok(None)
    }
}

impl Authenticator {
    /// A verifier whose parameters the decoys for unknown users copy; `None` if the authenticator
    /// does not support SCRAM with `hash`.
    fn example(&self, hash: ScramHash) -> Option<Verifier> {
        match self {
            Self::Passwords(passwords) => passwords.example(hash),
            Self::Scram(server) => Some(server.example(hash)),
            Self::Backend(_) | Self::Checks(_) | Self::Disabled | Self::Tokens(_) => None,
        }
    }
}
