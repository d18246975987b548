//! Entity tags, and the header `If-Match` that makes a request conditional on one.

use core::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponseParts, ResponseParts};
use ring::digest::{SHA256, digest};
use serde_json::Value;

use super::error::{ErrorCode, Problem};

/// Bytes of the hash that a tag keeps.
const HASH_BYTES: usize = 16;

/// The version of a resource: a hash of its content, in quotes. As a part of a response, it sets `ETag`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntityTag(String);

impl EntityTag {
    /// The tag of `content`, which must hold no secret. The order of an object's fields does not count.
    pub(crate) fn of(mut content: Value) -> Self {
        content.sort_all_objects();
        let hash = digest(&SHA256, content.to_string().as_bytes());
        Self(format!("\"{}\"", hex::encode(&hash.as_ref()[..HASH_BYTES])))
    }

    /// The tag in the headers of a response.
    pub(crate) fn in_headers(headers: &HeaderMap) -> Option<Self> {
        Some(Self(headers.get(header::ETAG)?.to_str().ok()?.to_owned()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl IntoResponseParts for EntityTag {
    type Error = Infallible;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Infallible> {
        if let Ok(value) = HeaderValue::try_from(self.0) {
            parts.headers_mut().insert(header::ETAG, value);
        }
        Ok(parts)
    }
}

/// The values of a request's `If-Match` headers.
pub(crate) struct IfMatch(Vec<HeaderValue>);

impl IfMatch {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        Self(headers.get_all(header::IF_MATCH).iter().cloned().collect())
    }

    pub(crate) const fn is_present(&self) -> bool {
        !self.0.is_empty()
    }

    /// Fails with 412 if the header is present and does not name `current`.
    ///
    /// The prefix `W/` is ignored, because a proxy adds it when it compresses a response.
    pub(crate) fn check(&self, current: &EntityTag) -> Result<(), Problem> {
        let lists = self.0.iter().filter_map(|value| value.to_str().ok());
        let is_named = lists
            .flat_map(|list| list.split(','))
            .map(|tag| tag.trim().trim_start_matches("W/"))
            .any(|tag| tag == "*" || tag == current.as_str());
        if is_named || !self.is_present() {
            Ok(())
        } else {
            Err(Self::stale())
        }
    }

    /// The error for a tag that is not the current one.
    pub(crate) fn stale() -> Problem {
        let message = "it has changed since it was read, so nothing is saved; read it again, and repeat the change";
        Problem::new(ErrorCode::PreconditionFailed, message)
    }
}

impl<S: Sync> FromRequestParts<S> for IfMatch {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.headers))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_request_passes_without_the_header_or_with_the_current_tag() {
        let current = EntityTag::of(json!({"a": 1, "b": 2}));
        assert_eq!(current, EntityTag::of(json!({"b": 2, "a": 1})));
        let former = EntityTag::of(json!({"a": 1}));
        let (tag, former) = (current.as_str(), former.as_str());
        let passes = |text: &str| IfMatch(vec![text.parse().unwrap()]).check(&current).is_ok();
        assert!(IfMatch(Vec::new()).check(&current).is_ok());
        assert!(passes(tag) && passes("*") && passes(&format!("{former}, W/{tag}")));
        assert!(!passes(former) && !passes("") && !passes(tag.trim_matches('"')));
    }
}
