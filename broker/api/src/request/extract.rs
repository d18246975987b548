//! Parameters, names and bodies, whose mistakes are told like all others.

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;

use super::error::{ErrorCode, Problem};
use super::subjects::{Audited, Subjects};

/// What stands before every path.
pub(crate) const BASE: &str = "/api/v5";

/// The parameters behind the `?`.
pub(crate) struct Parameters<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Problem> {
        let query = Query::try_from_uri(&parts.uri);
        let query = query.map_err(|rejection| Problem::bad_request(rejection.body_text()));
        query.map(|Query(parameters)| Self(parameters))
    }
}

/// What the path names, decoded: one thing, or several in their order.
pub(crate) struct Named<T = String>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Named<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let name = Path::from_request_parts(parts, state).await;
        let name = name.map_err(|rejection| Problem::bad_request(rejection.body_text()));
        name.map(|Path(name)| Self(name))
    }
}

/// Why a body can't be used, from the status that goes with that.
pub(crate) fn unread(status: StatusCode, why: String) -> Problem {
    let code = match status {
        StatusCode::PAYLOAD_TOO_LARGE => ErrorCode::ExceedLimit,
        StatusCode::UNSUPPORTED_MEDIA_TYPE => ErrorCode::UnsupportedMediaType,
        _ => ErrorCode::BadRequest,
    };
    Problem::new(code, why)
}

/// A JSON body. What it names is remembered with the change that it is for.
pub(crate) struct Body<T>(pub(crate) T);

impl<T: Audited + DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        let subjects = request.extensions().get::<Subjects>().cloned();
        let body = Json::from_request(request, state).await;
        let Json(body) = body.map_err(|rejection: JsonRejection| {
            unread(rejection.status(), rejection.body_text())
        })?;
        if let Some(subjects) = subjects {
            subjects.note(&body);
        }
        Ok(Self(body))
    }
}
