//! Extractors for queries, path parameters and bodies that fail with the API's error format.

use axum::Json;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, RawPathParams, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use broker_control::MemoryAllowance;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use super::error::{ErrorCode, Problem, run_blocking};
use super::subjects::{Audited, Subjects};

/// The prefix of all routes.
pub(crate) const BASE: &str = "/api/v5";

/// The header that confirms a change which ends authentication or the ACL, if its value is [`OPEN_ACCESS`].
pub const CONFIRM: &str = "skein-confirm";

/// The value of [`CONFIRM`].
pub const OPEN_ACCESS: &str = "open-access";

/// The header that marks a request and its repetitions.
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Escapes the names `.` and `..`, which browsers remove from a path even if they are percent-encoded.
const DOT_ESCAPE: char = '\u{ffff}';

/// Body size of a request that imports messages. A larger one is refused.
pub(crate) const IMPORT_BYTES_MAX: usize = 64 << 20;

/// The query parameters.
pub(crate) struct Parameters<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Problem> {
        let query = Query::try_from_uri(&parts.uri);
        let query = query.map_err(|rejection| Problem::bad_request(rejection.body_text()));
        query.map(|Query(parameters)| Self(parameters))
    }
}

/// The decoded path parameter, or a tuple of several.
pub(crate) struct PathParams<T = String>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        if let Ok(raw) = RawPathParams::from_request_parts(parts, state).await
            && raw.iter().any(|(_, name)| unescape(name) != name)
        {
            let mut names: Vec<_> = raw
                .iter()
                .map(|(_, name)| Value::from(unescape(name)))
                .collect();
            let value = if names.len() == 1 {
                names.remove(0)
            } else {
                Value::Array(names)
            };
            return serde_json::from_value(value)
                .map(Self)
                .map_err(|error| Problem::bad_request(error.to_string()));
        }
        let name = Path::from_request_parts(parts, state).await;
        let name = name.map_err(|rejection| Problem::bad_request(rejection.body_text()));
        name.map(|Path(name)| Self(name))
    }
}

/// Removes one [`DOT_ESCAPE`] from a name that is `.` or `..` after any number of them.
pub(crate) fn unescape(name: &str) -> &str {
    let rest = name.strip_prefix(DOT_ESCAPE);
    rest.filter(|rest| matches!(rest.trim_start_matches(DOT_ESCAPE), "." | ".."))
        .unwrap_or(name)
}

/// Converts the rejection of a request body into an API error.
pub(crate) fn body_error(status: StatusCode, message: String) -> Problem {
    let code = match status {
        StatusCode::PAYLOAD_TOO_LARGE => ErrorCode::ExceedLimit,
        StatusCode::UNSUPPORTED_MEDIA_TYPE => ErrorCode::UnsupportedMediaType,
        _ => ErrorCode::BadRequest,
    };
    Problem::new(code, message)
}

/// A JSON body. The resources that it names are added to the request's audit entry.
pub(crate) struct Body<T>(pub(crate) T);

impl<T: Audited + DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        JsonText::read(request, state).await?.parse().map(Self)
    }
}

/// A [`Body`] that may have regular expressions. They are compiled on a blocking thread, within the memory budget.
pub(crate) struct PatternBody<T>(pub(crate) T);

impl<T: Audited + DeserializeOwned + Send + 'static, S: Send + Sync> FromRequest<S>
    for PatternBody<T>
{
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        let text = JsonText::read(request, state).await?;
        let parse = move || MemoryAllowance::for_patterns(|| text.parse::<T>());
        run_blocking(parse).await.map(Self)
    }
}

/// A well-formed JSON body that fits into the memory budget when it is parsed.
struct JsonText {
    text: Box<RawValue>,
    subjects: Option<Subjects>,
}

impl JsonText {
    async fn read<S: Send + Sync>(request: Request, state: &S) -> Result<Self, Problem> {
        let subjects = request.extensions().get::<Subjects>().cloned();
        let text = Json::<Box<RawValue>>::from_request(request, state).await;
        let Json(text) = text.map_err(|it| body_error(it.status(), it.body_text()))?;
        MemoryAllowance::admit(parsed_bytes(text.get().as_bytes()))?;
        Ok(Self { text, subjects })
    }

    fn parse<T: Audited + DeserializeOwned>(self) -> Result<T, Problem> {
        let body = Json::<T>::from_bytes(self.text.get().as_bytes());
        let Json(body) = body.map_err(|it| body_error(it.status(), it.body_text()))?;
        if let Some(subjects) = self.subjects {
            subjects.record(&body);
        }
        Ok(body)
    }
}

/// The memory that JSON text can take as a [`Value`]: a tree node per object, and a slot in a growing vector per element.
fn parsed_bytes(text: &[u8]) -> usize {
    let bytes = text.iter().map(|byte| match byte {
        b'{' => 640,
        b'[' => 128,
        b',' => 64,
        _ => 1,
    });
    bytes.sum()
}
