//! The state of an authentication or authorization between backend requests.

use serde_json::{Map, Value};

use super::Chain;
use crate::backend::{Answer, ReplyError};
use crate::credentials::Decoy;

/// A cursor into the authenticator chain or the authorization sources. The default is the start.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// Index of the current authenticator or source.
    pub(crate) position: usize,
    /// Indices of those that were evaluated and did not decide.
    pub(crate) undecided: Vec<usize>,
    /// The unprocessed backend answer; `Some(None)` if the request failed.
    #[expect(clippy::option_option, reason = "no request, failed, or answered")]
    answer: Option<Option<Answer>>,
    /// Whether a backend failed to give a usable answer.
    has_backend_failure: bool,
    /// What was wrong with a backend's answer, if it was unusable.
    unusable: Option<Box<str>>,
    /// The index of the last backend that answered with a 4xx status, and that status.
    client_error: Option<(usize, u16)>,
    /// Whether the current authenticator has already requested a JWKS refresh.
    pub(crate) has_refreshed_keys: bool,
    /// The claims of the client's JWT, once its signature is verified.
    pub(crate) claims: Option<Map<String, Value>>,
    /// Why the current authenticator refused the client, if it gives a reason.
    pub(crate) cause: Option<Box<str>>,
    /// Why JWT authenticators could not verify the client's token: at most one cause for each.
    pub(crate) token_causes: Vec<String>,
    /// Whether a JWT authenticator found no token.
    pub(crate) lacks_token: bool,
    /// What the caller must verify before it refuses the client.
    pub decoy: Decoy,
}

impl Progress {
    /// Stores the backend's answer, or `None` if the request failed.
    pub fn set_answer(&mut self, answer: Option<Answer>) {
        self.answer = Some(answer);
    }

    /// Takes the unprocessed answer, and records whether the backend failed.
    #[expect(clippy::option_option, reason = "no request, failed, or answered")]
    pub(crate) fn take_answer(&mut self) -> Option<Option<Answer>> {
        let answer = self.answer.take();
        self.has_backend_failure |= matches!(answer, Some(None | Some(Answer::Unusable(_))));
        if let Some(Some(Answer::Unusable(cause))) = &answer {
            self.unusable = Some(cause.clone());
        } else if let Some(Some(Answer::ClientError(status))) = &answer {
            self.client_error = Some((self.position, *status));
        }
        answer
    }

    /// Moves to the next entry. `was_evaluated` is false if the current one did not apply to the
    /// client.
    pub(crate) fn move_next(&mut self, was_evaluated: bool) {
        self.undecided
            .extend(was_evaluated.then_some(self.position));
        self.position += 1;
        self.has_refreshed_keys = false;
    }

    /// Marks the current backend's answer as unusable because of this field.
    pub(super) fn reject_field(&mut self, field: &'static str) {
        self.has_backend_failure = true;
        self.unusable = Some(ReplyError::Field(field).to_string().into());
    }

    /// Why the authenticator refused the client, for the audit log.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        self.cause.as_deref()
    }

    /// What was wrong with the answer of the current backend, such as its status or an invalid field.
    #[must_use]
    pub fn unusable_answer(&self) -> Option<&str> {
        self.unusable.as_deref()
    }

    /// Whether a backend failed to give a usable answer, which might have changed the result.
    #[must_use]
    pub const fn has_backend_failure(&self) -> bool {
        self.has_backend_failure
    }

    /// Whether a backend answered with a 4xx status.
    #[must_use]
    pub const fn has_client_error(&self) -> bool {
        self.client_error.is_some()
    }

    /// Whether a backend failed or answered with a 4xx status, so that a refusal is not final.
    #[must_use]
    pub const fn is_inconclusive(&self) -> bool {
        self.has_backend_failure || self.has_client_error()
    }
}

impl Chain {
    /// Names the last backend that passed the client on with a 4xx status, which may mean a wrong URL.
    pub(super) fn client_error_cause(&self, progress: &Progress) -> Option<String> {
        let (position, status) = progress.client_error?;
        let name = &self.0.get(position)?.name;
        Some(format!("`{name}` answered with status {status}"))
    }

    /// The names of the authenticators that were evaluated and did not decide.
    pub fn undecided<'a>(&'a self, progress: &'a Progress) -> impl Iterator<Item = &'a str> {
        let links = progress
            .undecided
            .iter()
            .filter_map(|position| self.0.get(*position));
        links.map(|link| &*link.name)
    }
}
