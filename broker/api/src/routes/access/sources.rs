//! The routes that change the ACL sources.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::List;
use crate::request::{AuditNames, Audited, Body, PathParams, Problem};
use crate::routes::context::Context;

const LIST: List = List::Sources;

/// An ACL source's place in the order
#[derive(Deserialize, ToSchema)]
pub(crate) struct AclSourceId {
    /// Its ID
    #[serde(rename = "type")]
    id: String,
}

impl Audited for AclSourceId {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.id);
    }
}

/// Where an ACL source goes
#[derive(Deserialize, ToSchema)]
pub(crate) struct AclSourceMove {
    /// `front`, `rear`, `before:ID` or `after:ID`
    position: String,
}

impl Audited for AclSourceMove {}

declare!(create_acl_source: access = Administrator, scope = AccessControl, cluster = Local);
/// Add an ACL source in front of the others
///
/// The body has EMQX's flat keys, such as `{"type": "file", "rules": "..."}`.
#[utoipa::path(post, path = "/authorization/sources", tag = "Access", request_body = BTreeMap<String, Value>, responses((status = 204, description = "Applied")))]
pub(crate) async fn create_acl_source(
    context: Context,
    Body(settings): Body<BTreeMap<String, Value>>,
) -> Result<StatusCode, Problem> {
    let edited = LIST.edit(&context, |all| {
        let id = all.add(settings)?;
        all.move_to(&id, "front")
    });
    edited.await.map(|()| StatusCode::NO_CONTENT)
}

declare!(replace_acl_source: access = Administrator, scope = AccessControl, cluster = Local);
/// Replace the settings of an ACL source
///
/// `******` keeps a secret.
#[utoipa::path(put, path = "/authorization/sources/{id}", tag = "Access", params(("id" = String, Path,)), request_body = BTreeMap<String, Value>, responses((status = 204, description = "Applied")))]
pub(crate) async fn replace_acl_source(
    context: Context,
    PathParams(id): PathParams,
    Body(settings): Body<BTreeMap<String, Value>>,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.replace(&id, settings))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(delete_acl_source: access = Administrator, scope = AccessControl, cluster = Local);
/// Delete an ACL source
///
/// Without any source, clients may do everything. The rules of the built-in database are kept.
#[utoipa::path(delete, path = "/authorization/sources/{id}", tag = "Access", params(("id" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_acl_source(
    context: Context,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.remove(&id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(move_acl_source: access = Administrator, scope = AccessControl, cluster = Local);
/// Move an ACL source
#[utoipa::path(post, path = "/authorization/sources/{id}/move", tag = "Access", params(("id" = String, Path,)), request_body = AclSourceMove, responses((status = 204, description = "Moved")))]
pub(crate) async fn move_acl_source(
    context: Context,
    PathParams(id): PathParams,
    Body(AclSourceMove { position }): Body<AclSourceMove>,
) -> Result<StatusCode, Problem> {
    LIST.edit(&context, |all| all.move_to(&id, &position))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(reorder_acl_sources: access = Administrator, scope = AccessControl, cluster = Local, precondition = TagOf("/authorization/sources"));
/// Set the order of all ACL sources
#[utoipa::path(put, path = "/authorization/sources/order", tag = "Access", request_body = [AclSourceId], responses((status = 204, description = "Applied")))]
pub(crate) async fn reorder_acl_sources(
    context: Context,
    Body(order): Body<Vec<AclSourceId>>,
) -> Result<StatusCode, Problem> {
    let ids: Vec<_> = order.into_iter().map(|entry| entry.id).collect();
    LIST.edit(&context, |all| all.reorder(&ids)).await?;
    Ok(StatusCode::NO_CONTENT)
}
