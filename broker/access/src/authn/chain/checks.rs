//! Client info checks: allow or deny a client by its properties, without a password.

use shard_engine::Grant;

use super::{Authenticator, Chain};
use crate::acl::Effect;
use crate::authn::expression::Expression;
use crate::credentials::{AuthRequest, Outcome, Refusal};

/// A condition on the client and its result.
#[derive(Clone, Debug)]
pub struct Check {
    /// The condition.
    pub is_match: Expression,
    /// The result on a match; `None` continues with the next authenticator.
    pub result: Option<Effect>,
}

/// An ordered list of checks, in which the first match decides.
#[derive(Clone, Debug)]
pub struct Checks(pub Vec<Check>);

impl Checks {
    pub(super) fn authenticate(&self, auth: &AuthRequest<'_>) -> Outcome {
        let found = self.0.iter().find(|check| check.is_match.matches(auth));
        match found.and_then(|check| check.result) {
            // `is_user` stays false, because the user name has not been verified.
            Some(Effect::Allow) => Outcome::Allow(Grant::default()),
            Some(Effect::Deny) => Outcome::Deny(Refusal::FORBIDDEN),
            None => Outcome::Ignore,
        }
    }
}

impl Chain {
    /// Whether the chain has client info checks, which also apply to clients without credentials.
    #[must_use]
    pub fn has_client_checks(&self) -> bool {
        let mut links = self.0.iter();
        links.any(|link| matches!(link.authenticator, Authenticator::Checks(_)))
    }

    /// Whether the first `end` authenticators deny a client that was authenticated in another way,
    /// or needs no authentication. The first check that allows or denies decides.
    #[must_use]
    pub fn denies(&self, auth: &AuthRequest<'_>, end: usize) -> bool {
        let links = self.0.iter().take(end);
        let links = links.filter(|link| self.applies_to(link, auth));
        let outcomes = links.map(|link| match &link.authenticator {
            Authenticator::Checks(checks) => checks.authenticate(auth),
            Authenticator::Tokens(tokens) if auth.step.is_some() => tokens.without_token(),
            Authenticator::Backend(_)
            | Authenticator::Disabled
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
                ..AuthRequest::anonymous()
            };
            let context = AuthContext::at(UnixMillis(0));
            let step = chain.advance(&auth, &mut Progress::default(), &context);
            let verdict = match step {
                Step::Done(verdict) => Some(verdict.is_ok_and(|grant| !grant.is_user)),
                Step::Ask(..) | Step::Challenge(..) => None,
            };
            assert_eq!(verdict, expected, "{client}");
            assert_eq!(chain.denies(&auth, 1), client == "gw-9", "{client}");
            assert!(!chain.denies(&auth, 0));
        }
        assert!(chain.has_client_checks());
    }
}
