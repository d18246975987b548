//! Expressions about what clients are and say, which decide about them without a password.

use shard_engine::Grant;

use super::{Authenticator, Chain};
use crate::acl::Effect;
use crate::authn::expression::Expression;
use crate::credentials::{AuthRequest, Outcome, Refusal};

/// What holds for clients of which something is true.
#[derive(Clone, Debug)]
pub struct Check {
    /// What has to be true.
    pub is_match: Expression,
    /// What holds then; `None`: others are asked.
    pub result: Option<Effect>,
}

/// Checks in their order: the first that matches a client decides.
#[derive(Clone, Debug)]
pub struct Checks(pub Vec<Check>);

impl Checks {
    pub(super) fn judge(&self, auth: &AuthRequest<'_>) -> Outcome {
        let found = self.0.iter().find(|check| check.is_match.holds(auth));
        match found.and_then(|check| check.result) {
            // It is no user by that: a name alone proves nothing.
            Some(Effect::Allow) => Outcome::Allow(Grant::default()),
            Some(Effect::Deny) => Outcome::Deny(Refusal::UNWANTED),
            None => Outcome::Ignore,
        }
    }
}

impl Chain {
    /// Whether there is anybody who may let in clients that bring neither a user name nor a password, and refuse others that need
    /// neither.
    #[must_use]
    pub fn asks_unproved(&self) -> bool {
        let mut links = self.0.iter();
        links.any(|link| matches!(link.authenticator, Authenticator::Checks(_)))
    }

    /// Whether a client is refused by what is true of it, though it has proved itself in another way or need not. The first check
    /// that matches decides, of the first so many authenticators.
    #[must_use]
    pub fn forbids(&self, auth: &AuthRequest<'_>, end: usize) -> bool {
        let links = self.0.iter().take(end);
        let links = links.filter(|link| self.is_for(link, auth));
        let outcomes = links.map(|link| match &link.authenticator {
            Authenticator::Checks(checks) => checks.judge(auth),
            Authenticator::Tokens(tokens) if auth.step.is_some() => tokens.without_token(),
            Authenticator::Backend(_)
            | Authenticator::Passwords(_)
            | Authenticator::Scram(_)
            | Authenticator::Tokens(_) => Outcome::Ignore,
        });
        let mut decided = outcomes.filter(|outcome| !matches!(outcome, Outcome::Ignore));
        matches!(decided.next(), Some(Outcome::Deny(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authn::chain::Step;
    use crate::authn::chain::progress::Progress;
    use crate::credentials::AuthContext;
    use store_model::UnixMillis;

    #[test]
    fn the_first_check_that_matches_decides() {
        let check = |text: &str, result| Check {
            is_match: Expression::parse(text).expect("valid"),
            result,
        };
        let checks = Checks(vec![
            check("clientid == 'gw-9'", Some(Effect::Deny)),
            check(
                "clientid ~ 'gw-.*' and peerhost in ('192.0.2.0/24')",
                Some(Effect::Allow),
            ),
            check("clientid ~ 'old-.*'", None),
            check("clientid ~ 'old.*'", Some(Effect::Allow)),
        ]);
        let chain = Chain::from_iter([Authenticator::Checks(checks)]);
        for (client, expected) in [
            ("gw-1", Some(true)),
            ("gw-9", Some(false)),
            ("old-1", Some(false)),
            ("old", Some(true)),
            ("other", Some(false)),
        ] {
            let auth = AuthRequest {
                client,
                username: Some("u"),
                ..AuthRequest::nobody()
            };
            let context = AuthContext::at(UnixMillis(0));
            let step = chain.go_on(&auth, &mut Progress::default(), &context);
            let verdict = match step {
                Step::Done(verdict) => Some(verdict.is_ok_and(|grant| !grant.is_user)),
                Step::Ask(..) | Step::Challenge(..) => None,
            };
            assert_eq!(verdict, expected, "{client}");
            assert_eq!(chain.forbids(&auth, 1), client == "gw-9", "{client}");
            assert!(!chain.forbids(&auth, 0));
        }
        assert!(chain.asks_unproved());
    }
}
