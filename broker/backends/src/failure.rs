//! Classification of failed requests.

use core::fmt::Display;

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
        Self::Transport(broker_net::describe(error))
    }
}

pub(crate) fn transport_failure(error: impl Display) -> Failure {
    Failure::Transport(error.to_string())
}

/// The failure for a response that does not match the request.
pub(crate) fn unexpected_response() -> Failure {
    transport_failure("unexpected response from the server")
}

/// The failure for a request of another protocol, which no valid configuration produces.
pub(crate) fn wrong_protocol() -> Failure {
    Failure::Refused("the request is for another type of backend".to_owned())
}
