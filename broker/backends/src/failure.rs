//! Why there is no answer.

use broker_access::ReplyError;

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server answered, and what it says of this client can't be used.
    #[error("unusable response: {0}")]
    Reply(#[from] ReplyError),
    /// The server refuses the question.
    #[error("request refused: {0}")]
    Refused(String),
    /// It has no time, or is not there: others say so for it.
    #[error("a response with status {0}")]
    Away(u16),
    /// The response is none that could be understood.
    #[error("an invalid response with status {0}")]
    Response(u16),
    /// It took too long.
    #[error("the request timed out")]
    Timeout,
    /// The server can't be reached, or speaks something else.
    #[error("{0}")]
    Transport(String),
}

impl Failure {
    /// Whether it says nothing against the server: clients choose what it is asked, and may choose what it can't bear.
    pub(crate) const fn is_answer(&self) -> bool {
        matches!(self, Self::Reply(_) | Self::Refused(_) | Self::Response(_))
    }

    /// What went wrong on the way there.
    pub(crate) fn on_the_way(error: &dyn core::error::Error) -> Self {
        let mut text = error.to_string();
        let mut cause = error.source();
        // Most say what they are, and leave to their causes why.
        while let Some(deeper) = cause {
            let more = deeper.to_string();
            if !text.contains(&more) {
                text.push_str(": ");
                text.push_str(&more);
            }
            cause = deeper.source();
        }
        Self::Transport(text)
    }
}
