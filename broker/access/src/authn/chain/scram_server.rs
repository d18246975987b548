//! SCRAM authentication with verifiers from an HTTP backend.

use shard_engine::{Grant, UserKey};

use super::passwords::Candidate;
use super::{Progress, Step};
use crate::backend::{Answer, BackendQuery, OnTimeout, Request};
use crate::credentials::{AuthRequest, Refusal, ScramHash, ScramSettings, Verifier};

/// An HTTP backend that returns a user's SCRAM verifier.
#[derive(Debug)]
pub struct ScramServer {
    query: BackendQuery,
    settings: ScramSettings,
}

impl ScramServer {
    /// Creates the authenticator. `settings` describes the backend's verifiers.
    ///
    /// # Errors
    ///
    /// If the request contains `${password}` or lacks `${username}`.
    pub fn new(query: BackendQuery, settings: ScramSettings) -> Result<Self, &'static str> {
        if query.template.sends_password() {
            return Err("`${password}` is not available: SCRAM never sends the password");
        }
        // Otherwise one password would authenticate every user name.
        if !query.template.verifies_username() {
            return Err("the request must contain `${username}`");
        }
        Ok(Self { query, settings })
    }

    /// A verifier with this backend's parameters.
    pub(super) fn example(&self, hash: ScramHash) -> Verifier {
        Verifier::example(hash, self.settings)
    }

    /// Looks up a user.
    ///
    /// # Errors
    ///
    /// The step to take instead: a backend request, or a refusal if the backend failed.
    #[expect(clippy::result_large_err, reason = "created only once per connection")]
    pub(super) fn find(
        &self,
        (hash, name): (ScramHash, &str),
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
    ) -> Result<Option<Candidate>, Step> {
        let Some(answer) = progress.take_answer() else {
            // Use the SCRAM user name and ignore the credentials in CONNECT.
            let auth = AuthRequest {
                username: Some(name),
                password: None,
                ..*auth
            };
            return match self.query.authentication_request(&auth) {
                Ok(Request::Http(request)) => {
                    let request = Request::ScramVerifier(request, self.settings);
                    Err(Step::Ask(self.query.backend, request))
                }
                // A name that cannot be sent is treated as unknown.
                Ok(_) | Err(_) => Ok(None),
            };
        };
        match answer {
            Some(Answer::ScramVerifier(password, grant)) => Ok(Some(Candidate {
                verifier: password.scram(hash),
                grant: Grant {
                    is_user: true,
                    backend_key: Some(UserKey::Username),
                    ..grant
                },
                is_from_backend: true,
            })),
            Some(Answer::ClientError(404) | Answer::Ignore) => Ok(None),
            None if self.query.on_timeout == OnTimeout::Ignore => Ok(None),
            Some(_) | None => Err(Step::Done(Err(Refusal::UNAVAILABLE))),
        }
    }
}

#[cfg(test)]
mod tests;
