//! A server that tells what is kept of passwords, for users who prove by SCRAM that they know theirs.

use shard_engine::Grant;

use super::passwords::Candidate;
use super::{Progress, Step};
use crate::backend::{Answer, BackendQuery, OnTimeout, Request};
use crate::credentials::{AuthRequest, Refusal, ScramForm, ScramHash, Verifier};

/// A server that tells what is kept of a user's password.
#[derive(Debug)]
pub struct ScramServer {
    query: BackendQuery,
    form: ScramForm,
}

impl ScramServer {
    /// One that is asked like this over HTTP, and whose kept passwords look like this.
    ///
    /// # Errors
    ///
    /// In a sentence without a dot why it can't be asked so.
    pub fn new(query: BackendQuery, form: ScramForm) -> Result<Self, &'static str> {
        if query.question.sends_password() {
            return Err("`${password}` is not available: SCRAM never sends the password");
        }
        // Else it would prove any name.
        if !query.question.names_user() {
            return Err("the request must contain `${username}`");
        }
        Ok(Self { query, form })
    }

    /// What is kept of the password of somebody there.
    pub(super) fn example(&self, hash: ScramHash) -> Verifier {
        Verifier::example(hash, self.form)
    }

    /// The user of that name, if there is one there.
    ///
    /// # Errors
    ///
    /// What has to be done before that is known, or in place of it.
    #[expect(
        clippy::result_large_err,
        reason = "it is made once for each client that connects"
    )]
    pub(super) fn find(
        &self,
        (hash, name): (ScramHash, &str),
        auth: &AuthRequest<'_>,
        progress: &mut Progress,
    ) -> Result<Option<Candidate>, Step> {
        let Some(answer) = progress.take() else {
            // What stands in CONNECT is worth nothing.
            let auth = AuthRequest {
                username: Some(name),
                password: None,
                ..*auth
            };
            return match self.query.question(&auth) {
                Ok(Request::Http(request)) => {
                    let request = Request::Kept(request, self.form);
                    Err(Step::Ask(self.query.backend, request))
                }
                // Nobody has a name that can't be sent.
                Ok(_) | Err(_) => Ok(None),
            };
        };
        match answer {
            Some(Answer::Kept(password, grant)) => Ok(Some(Candidate {
                verifier: password.scram(hash),
                grant: Grant {
                    is_user: true,
                    ..grant
                },
                is_told: true,
            })),
            Some(Answer::Ignore) => Ok(None),
            None if self.query.on_timeout == OnTimeout::Ignore => Ok(None),
            Some(_) | None => Err(Step::Done(Err(Refusal::UNANSWERED))),
        }
    }
}

#[cfg(test)]
mod tests;
