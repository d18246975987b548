//! The routes that change the authenticator chain.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::List;
use super::providers::{AuthenticatorView, show_authenticator};
use crate::request::{AuditNames, Audited, Body, PathParams, Problem};
use crate::routes::context::Context;

const LIST: List = List::Authenticators;

/// An authenticator's place in the chain
#[derive(Deserialize, ToSchema)]
pub(crate) struct AuthenticatorId {
    id: String,
}

impl Audited for AuthenticatorId {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.id);
    }
}

declare!(create_authenticator: access = Administrator, scope = AccessControl, cluster = Local);
/// Append an authenticator to the chain
///
/// The body has EMQX's flat keys, such as `{"mechanism": "password_based", "backend": "http", "url": "..."}`.
#[utoipa::path(post, path = "/authentication", tag = "Access", request_body = BTreeMap<String, Value>, responses((status = 200, body = AuthenticatorView)))]
pub(crate) async fn create_authenticator(
    context: Context,
    Body(settings): Body<BTreeMap<String, Value>>,
) -> Result<Json<AuthenticatorView>, Problem> {
    let id = LIST.edit(&context, |all| all.add(settings)).await?;
    show_authenticator(context, PathParams(id)).await
}

declare!(replace_authenticator: access = Administrator, scope = AccessControl, cluster = Local);
/// Replace the settings of an authenticator
///
/// `******` keeps a secret.
#[utoipa::path(put, path = "/authentication/{id}", tag = "Access", params(("id" = String, Path,)), request_body = BTreeMap<String, Value>, responses((status = 204, description = "Applied")))]
pub(crate) async fn replace_authenticator(
    context: Context,
    PathParams(id): PathParams,
    Body(settings): Body<BTreeMap<String, Value>>,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.replace(&id, settings))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(delete_authenticator: access = Administrator, scope = AccessControl, cluster = Local);
/// Delete an authenticator
///
/// The users of the built-in database are kept.
#[utoipa::path(delete, path = "/authentication/{id}", tag = "Access", params(("id" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_authenticator(
    context: Context,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.remove(&id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(move_authenticator: access = Administrator, scope = AccessControl, cluster = Local);
/// Move an authenticator to `front`, `rear`, `before:ID` or `after:ID`
#[utoipa::path(put, path = "/authentication/{id}/position/{position}", tag = "Access", params(("id" = String, Path,), ("position" = String, Path,)), responses((status = 204, description = "Moved")))]
pub(crate) async fn move_authenticator(
    context: Context,
    PathParams((id, position)): PathParams<(String, String)>,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.move_to(&id, &position))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(reorder_authenticators: access = Administrator, scope = AccessControl, cluster = Local, precondition = TagOf("/authentication"));
/// Set the order of all authenticators
#[utoipa::path(put, path = "/authentication/order", tag = "Access", request_body = [AuthenticatorId], responses((status = 204, description = "Applied")))]
pub(crate) async fn reorder_authenticators(
    context: Context,
    Body(order): Body<Vec<AuthenticatorId>>,
) -> Result<StatusCode, Problem> {
    let ids: Vec<_> = order.into_iter().map(|entry| entry.id).collect();
    LIST.edit(&context, |all| all.reorder(&ids)).await?;
    Ok(StatusCode::NO_CONTENT)
}
