//! Why a WebSocket connection is closed.

/// A status code that may travel in a close frame.
///
/// Only codes that an endpoint may send can be constructed.
///
/// # Specification
///
/// RFC 6455 section 7.4, and IANA's registry of WebSocket close codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CloseCode(u16);

impl CloseCode {
    /// Normal closure.
    pub const NORMAL: Self = Self(1000);
    /// The server shuts down, or the page was left.
    pub const GOING_AWAY: Self = Self(1001);
    /// The peer broke the rules of WebSocket.
    pub const PROTOCOL_ERROR: Self = Self(1002);
    /// The peer sent a kind of data that is not accepted, such as text.
    pub const UNSUPPORTED_DATA: Self = Self(1003);
    /// The payload is inconsistent with the message type.
    pub const INVALID_DATA: Self = Self(1007);
    /// The peer broke a rule that no other code names.
    pub const POLICY_VIOLATION: Self = Self(1008);
    /// A frame or message is larger than the limit.
    pub const MESSAGE_TOO_BIG: Self = Self(1009);
    /// The server failed.
    pub const INTERNAL_ERROR: Self = Self(1011);
    /// The server is restarting; the client may reconnect.
    pub const SERVICE_RESTART: Self = Self(1012);
    /// The server is overloaded; the client may reconnect later.
    pub const TRY_AGAIN_LATER: Self = Self(1013);

    /// The code with this number, unless an endpoint may not send it.
    #[must_use]
    pub const fn new(code: u16) -> Option<Self> {
        // 1004 to 1006 and 1015 are reserved, and 1016 to 2999 are unassigned.
        match code {
            1000..=1003 | 1007..=1014 | 3000..=4999 => Some(Self(code)),
            _ => None,
        }
    }

    /// Its number.
    #[must_use]
    pub const fn number(self) -> u16 {
        self.0
    }
}
