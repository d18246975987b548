//! The extractor for handlers that act in the caller's name.

use axum::extract::FromRequestParts;
use axum::extract::rejection::ExtensionRejection;
use axum::http::request::Parts;
use axum::{Extension, RequestPartsExt as _};
use broker_control::BrokerHandle;
use serde_json::Value;

use crate::auth::{Caller, Namespace, Role};
use crate::middleware::ApiAuth;
use crate::request::{CONFIRM, OPEN_ACCESS, PathParams, Problem};

/// The broker, the API's accounts, and the authenticated sender of a request.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) broker: BrokerHandle,
    pub(crate) auth: ApiAuth,
    pub(crate) caller: Caller,
    /// Whether the request may end authentication or the ACL.
    pub(crate) is_confirmed: bool,
}

impl Context {
    /// Masks the secrets of a document, and what else the caller's role must not see.
    pub(crate) fn visible(&self, settings: &Value) -> Value {
        if self.caller.role == Role::Administrator {
            broker_config::redacted(settings)
        } else {
            broker_config::for_viewer("", settings)
        }
    }
}

impl FromRequestParts<BrokerHandle> for Context {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        broker: &BrokerHandle,
    ) -> Result<Self, Self::Rejection> {
        Ok(Self {
            broker: broker.clone(),
            auth: parts.extract::<Extension<_>>().await?.0,
            caller: parts.extract::<Extension<_>>().await?.0,
            is_confirmed: parts
                .headers
                .get(CONFIRM)
                .is_some_and(|it| it == OPEN_ACCESS),
        })
    }
}

/// The broker's ID of the client that the path names in the request's [`Namespace`].
pub(crate) struct ClientInPath(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for ClientInPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let PathParams(own) = PathParams::<String>::from_request_parts(parts, state).await?;
        let Ok(namespace) = Namespace::from_request_parts(parts, state).await;
        Ok(Self(namespace.client_id(&own)))
    }
}
