//! Method and response codes.

use std::fmt;

/// A method or a response code: three bits of class and five of detail. Displays as `2.05`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code(pub u8);

macro_rules! codes {
    ($($constant:ident $class:literal $detail:literal $name:literal,)+) => {
        impl Code {
            $(
                #[doc = concat!("`", $name, "`.")]
                pub const $constant: Self = Self::new($class, $detail);
            )+

            /// The registered name in snake case, such as `not_found`, or `unknown`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$constant => $name,)+
                    _ => "unknown",
                }
            }
        }
    };
}

codes! {
    EMPTY 0 0 "empty",
    GET 0 1 "get",
    POST 0 2 "post",
    PUT 0 3 "put",
    DELETE 0 4 "delete",
    CREATED 2 1 "created",
    DELETED 2 2 "deleted",
    VALID 2 3 "valid",
    CHANGED 2 4 "changed",
    CONTENT 2 5 "content",
    NO_CONTENT 2 7 "no_content",
    CONTINUE 2 31 "continue",
    BAD_REQUEST 4 0 "bad_request",
    UNAUTHORIZED 4 1 "unauthorized",
    BAD_OPTION 4 2 "bad_option",
    FORBIDDEN 4 3 "forbidden",
    NOT_FOUND 4 4 "not_found",
    METHOD_NOT_ALLOWED 4 5 "method_not_allowed",
    NOT_ACCEPTABLE 4 6 "not_acceptable",
    REQUEST_ENTITY_INCOMPLETE 4 8 "request_entity_incomplete",
    PRECONDITION_FAILED 4 12 "precondition_failed",
    REQUEST_ENTITY_TOO_LARGE 4 13 "request_entity_too_large",
    UNSUPPORTED_CONTENT_FORMAT 4 15 "unsupported_content_format",
    TOO_MANY_REQUESTS 4 29 "too_many_requests",
    INTERNAL_SERVER_ERROR 5 0 "internal_server_error",
    NOT_IMPLEMENTED 5 1 "not_implemented",
    BAD_GATEWAY 5 2 "bad_gateway",
    SERVICE_UNAVAILABLE 5 3 "service_unavailable",
    GATEWAY_TIMEOUT 5 4 "gateway_timeout",
    PROXYING_NOT_SUPPORTED 5 5 "proxying_not_supported",
}

impl Code {
    const fn new(class: u8, detail: u8) -> Self {
        Self((class << 5) | detail)
    }

    /// Whether this is a method.
    #[must_use]
    pub const fn is_request(self) -> bool {
        matches!(self.0, 1..32)
    }

    /// Whether this is a response code, of class 2, 4 or 5.
    #[must_use]
    pub const fn is_response(self) -> bool {
        matches!(self.0 >> 5, 2 | 4 | 5)
    }

    /// Whether this is a response code of class 2.
    #[must_use]
    pub const fn is_success(self) -> bool {
        self.0 >> 5 == 2
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}", self.0 >> 5, self.0 & 31)
    }
}
