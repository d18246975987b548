//! Error responses, `{code, message}`, and the catalogue of their codes.

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker_control::MemoryShortage;
use serde::Serialize;
use utoipa::ToSchema;

macro_rules! catalogue {
    ($($(#[doc = $about:literal])+ $code:ident = $name:tt, $status:ident;)+) => {
        /// The code of an error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
        pub enum ErrorCode {
            $($(#[doc = $about])+ #[serde(rename = $name)] $code,)+
        }

        impl ErrorCode {
            /// All error codes.
            pub const ALL: &[Self] = &[$(Self::$code),+];

            /// The code as it appears in responses.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)+ }
            }

            /// A description of the error.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self { $(Self::$code => concat!($($about),+).trim_ascii(),)+ }
            }

            /// The HTTP status that goes with the code.
            #[must_use]
            pub fn status_code(self) -> u16 {
                self.status().as_u16()
            }

            pub(crate) const fn status(self) -> StatusCode {
                match self { $(Self::$code => StatusCode::$status,)+ }
            }
        }
    };
}

catalogue! {
    /// The resource already exists
    AlreadyExists = "ALREADY_EXISTS", CONFLICT;
    /// Wrong user name or password
    BadUsernameOrPwd = "BAD_USERNAME_OR_PWD", UNAUTHORIZED;
    /// The role or the scopes of the API key do not allow this
    ApiKeyNotAllow = "API_KEY_NOT_ALLOW", FORBIDDEN;
    /// The API key is missing, wrong or expired
    BadApiKeyOrSecret = "BAD_API_KEY_OR_SECRET", UNAUTHORIZED;
    /// A parameter or the body is invalid
    BadRequest = "BAD_REQUEST", BAD_REQUEST;
    /// The client has no session
    ClientidNotFound = "CLIENTID_NOT_FOUND", NOT_FOUND;
    /// The change would end protection or delete messages; repeat it with the header `Skein-Confirm: open-access`
    ConfirmationRequired = "CONFIRMATION_REQUIRED", CONFLICT;
    /// The body is larger than `api.max_request_size`, or a limit on the number of resources is reached
    ExceedLimit = "EXCEED_LIMIT", PAYLOAD_TOO_LARGE;
    /// The path exists, but not with this method
    MethodNotAllowed = "METHOD_NOT_ALLOWED", METHOD_NOT_ALLOWED;
    /// The path or resource does not exist
    NotFound = "NOT_FOUND", NOT_FOUND;
    /// The statement's FROM or WHERE does not match the sample event
    NotMatch = "NOT_MATCH", PRECONDITION_FAILED;
    /// The message has been sent or has expired, so it can't be withdrawn
    NotQueued = "NOT_QUEUED", CONFLICT;
    /// No client is subscribed to the topic of the request
    NoSubscribers = "NO_SUBSCRIBERS", NOT_FOUND;
    /// The resource has changed since it was read: `If-Match` does not name its current `ETag`
    PreconditionFailed = "PRECONDITION_FAILED", PRECONDITION_FAILED;
    /// The request was sent, but no reply arrived in time
    ReplyTimeout = "REPLY_TIMEOUT", GATEWAY_TIMEOUT;
    /// A shard did not respond within a second, or its queue is full; try again
    ServiceUnavailable = "SERVICE_UNAVAILABLE", SERVICE_UNAVAILABLE;
    /// Too many requests, or wrong secrets; try again later
    TooManyRequests = "TOO_MANY_REQUESTS", TOO_MANY_REQUESTS;
    /// The change was rejected; the configuration is unchanged
    UpdateFailed = "UPDATE_FAILED", CONFLICT;
    /// The content type is not `application/json`, or `text/csv` where that is supported
    UnsupportedMediaType = "UNSUPPORTED_MEDIA_TYPE", UNSUPPORTED_MEDIA_TYPE;
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Error)]
pub(crate) struct Problem {
    /// Machine-readable error code.
    pub(crate) code: ErrorCode,
    /// Human-readable description.
    pub(crate) message: String,
    #[serde(skip)]
    pub(crate) status: StatusCode,
}

impl Problem {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            code,
            message,
            status: code.status(),
        }
    }

    /// A schema or a bridge of that name exists. As in EMQX, the status is 400 here.
    pub(crate) fn name_taken(message: impl Into<String>) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            ..Self::new(ErrorCode::AlreadyExists, message)
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::BadRequest, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ServiceUnavailable, message)
    }

    pub(crate) fn shard_timeout() -> Self {
        Self::unavailable("a shard did not respond within a second")
    }
}

impl From<std::io::Error> for Problem {
    fn from(error: std::io::Error) -> Self {
        Self::unavailable(format!("disk error: {error}"))
    }
}

impl From<MemoryShortage> for Problem {
    fn from(error: MemoryShortage) -> Self {
        Self::new(ErrorCode::ExceedLimit, error.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (code, status) = (self.code, self.status);
        let mut response = (status, Json(self)).into_response();
        if code == ErrorCode::TooManyRequests {
            let seconds = header::HeaderValue::from_static("10");
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }
}

/// An error code with its meaning.
#[derive(Serialize, ToSchema)]
pub(crate) struct CatalogueEntry {
    code: ErrorCode,
    description: &'static str,
}

declare!(error_codes: access = Viewer, scope = None, cluster = Local);
/// List all error codes
#[utoipa::path(get, path = "/error_codes", tag = "Errors", responses((status = 200, body = [CatalogueEntry])))]
pub(crate) async fn error_codes() -> Json<Vec<CatalogueEntry>> {
    let entries = ErrorCode::ALL.iter().map(|code| CatalogueEntry {
        code: *code,
        description: code.about(),
    });
    Json(entries.collect())
}

/// Runs blocking work, such as hashing a password, off the control thread.
pub(crate) async fn run_blocking<T: Send + 'static>(
    task: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let result = tokio::task::spawn_blocking(task).await;
    result.map_err(|error| Problem::unavailable(error.to_string()))?
}
