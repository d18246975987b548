//! Extractors for queries, path parameters and bodies that fail with the API's error format.

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, RawPathParams, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::{ErrorCode, Problem};
use super::subjects::{Audited, Subjects};

/// The prefix of all routes.
pub(crate) const BASE: &str = "/api/v5";

/// Escapes the names `.` and `..`, which browsers remove from a path even if they are percent-encoded.
const DOT_ESCAPE: char = '\u{ffff}';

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
fn unescape(name: &str) -> &str {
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
        let subjects = request.extensions().get::<Subjects>().cloned();
        let body = Json::from_request(request, state).await;
        let Json(body) = body.map_err(|rejection: JsonRejection| {
            body_error(rejection.status(), rejection.body_text())
        })?;
        if let Some(subjects) = subjects {
            subjects.record(&body);
        }
        Ok(Self(body))
    }
}
