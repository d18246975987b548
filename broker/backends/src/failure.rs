//! Classification of failed requests.

use broker_access::ReplyError;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The server's data for this client is invalid.
    #[error("unusable response: {0}")]
    Reply(#[from] ReplyError),
    /// The request was rejected, or its result is unusable.
    #[error("request refused: {0}")]
    Refused(String),
    /// An HTTP status that means overload or an outage, possibly from a proxy.
    #[error("a response with status {0}")]
    Unavailable(u16),
    /// An HTTP response that cannot be interpreted.
    #[error("an invalid response with status {0}")]
    Response(u16),
    /// The request timed out.
    #[error("the request timed out")]
    Timeout,
    /// The server is unreachable, is temporarily failing, or violates the protocol.
    #[error("{0}")]
    Transport(String),
}

impl Failure {
    /// Whether only this request is affected. Such failures must not open the circuit breaker, because a client can
    /// provoke them through the values that it sends.
    pub(crate) const fn is_request_error(&self) -> bool {
        matches!(self, Self::Reply(_) | Self::Refused(_) | Self::Response(_))
    }

    /// A transport failure whose message includes the source chain of `error`.
    pub(crate) fn transport(error: &dyn core::error::Error) -> Self {
        let mut text = error.to_string();
        let mut cause = error.source();
        // Most errors give the actual reason only in their source.
        while let Some(inner) = cause {
            let detail = inner.to_string();
            if !text.contains(&detail) {
                text.push_str(": ");
                text.push_str(&detail);
            }
            cause = inner.source();
        }
        Self::Transport(text)
    }
}
