//! How far a client has come with those who may know it.

use serde_json::{Map, Value};

use super::Chain;
use crate::backend::Answer;

/// How far a client has come in a row of those who may know it. It begins with the default.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The authenticator, or the source of rules, whose turn it is.
    pub(crate) place: usize,
    /// Those before that were asked and did not know.
    pub(crate) unsure: Vec<usize>,
    /// What a backend has said that was asked; in it `None`: nothing.
    #[expect(clippy::option_option, reason = "not asked, silent, answered")]
    heard: Option<Option<Answer>>,
    /// A backend that may know the client was silent.
    is_doubtful: bool,
    /// It was asked for newer keys than those that it has said before.
    pub(crate) has_looked_again: bool,
    /// What the token says by which the client may connect.
    pub(crate) claims: Option<Map<String, Value>>,
    /// Why the current authenticator refused the client, if it says.
    pub(crate) cause: Option<Box<str>>,
}

impl Progress {
    /// Takes the answer of the backend that was asked, `None` if there is none.
    pub fn hear(&mut self, answer: Option<Answer>) {
        self.heard = Some(answer);
    }

    /// The answer that has not been looked at.
    #[expect(clippy::option_option, reason = "not asked, silent, answered")]
    pub(crate) fn take(&mut self) -> Option<Option<Answer>> {
        let heard = self.heard.take();
        self.is_doubtful |= matches!(heard, Some(None | Some(Answer::Unusable)));
        heard
    }

    /// Goes on to the next one; whether this one was asked and did not know.
    pub(crate) fn pass(&mut self, is_unsure: bool) {
        self.unsure.extend(is_unsure.then_some(self.place));
        self.place += 1;
        self.has_looked_again = false;
    }

    /// Why the authenticator refused the client, for the audit log. Only JWT authenticators say.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        self.cause.as_deref()
    }

    /// Whether somebody was silent who may know more.
    #[must_use]
    pub const fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }
}

impl Chain {
    /// The authenticators that were asked about a client and did not know it, as operators call them.
    pub fn unsure<'a>(&'a self, progress: &'a Progress) -> impl Iterator<Item = &'a str> {
        let links = progress
            .unsure
            .iter()
            .filter_map(|place| self.0.get(*place));
        links.map(|link| &*link.name)
    }
}
