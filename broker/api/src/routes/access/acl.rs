//! The ACL rules of the built-in database.
//!
//! Rules are grouped by *owner*: a client ID, a user name, or all clients. [`OwnRules`] is one group.

mod file;
mod record;
pub(crate) mod shadowed;
pub(crate) mod transfer;

use std::io;
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use broker_access::{ParsedRules, RuleList, RuleScope};
use broker_control::{BrokerHandle, OnExisting, RulesChange, RulesError};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::request::{
    AuditNames, Audited, ErrorCode, NamesQuery, PageMeta, Parameters, PathParams, PatternBody,
    Problem, page_by_name, run_blocking, search_by_name,
};

pub use file::is_rules_table;
pub use record::{OwnRules, RuleRecord};

/// Maximum number of clients or users per request.
const LISTS_MAX: usize = 10_000;

/// A page of ACL rules
#[derive(Serialize, ToSchema)]
pub(crate) struct RulesPage {
    data: Vec<OwnRules>,
    meta: PageMeta,
}

/// Rules of several clients or users, or of one
#[derive(Deserialize)]
#[serde(transparent)]
pub(crate) struct ManyRules(#[serde(deserialize_with = "record::one_or_more")] Vec<OwnRules>);

impl Audited for ManyRules {
    fn audit(&self, names: &mut AuditNames) {
        // Owners first, because the audit entry has limited space.
        self.0.iter().for_each(|own| own.audit_owner(names));
        self.0.iter().for_each(|own| own.audit_rules(names));
    }
}

/// Filters for the owners of rules
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct OwnersFilter {
    /// For `clients`: only client IDs that contain this text
    like_clientid: Option<String>,
    /// For `users`: only user names that contain this text
    like_username: Option<String>,
}

impl OwnersFilter {
    /// The text that the names in this list must contain.
    fn part(self, scope: RuleScope) -> Result<Option<String>, Problem> {
        match (scope, self.like_clientid, self.like_username) {
            (RuleScope::Client, part, None) | (RuleScope::User, None, part) => Ok(part),
            _ => Err(Problem::bad_request(
                "`like_clientid` filters only `clients`, and `like_username` only `users`",
            )),
        }
    }
}

/// How rules are added
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct AddQuery {
    /// What to do if a client or user already has rules
    #[param(inline)]
    existing: Option<Existing>,
}

/// Whether rules are stored ahead of their source
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct StageQuery {
    /// Store the rules even if no ACL source uses the built-in database yet
    #[serde(default)]
    staged: bool,
}

/// What to do if a client or user already has rules
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Existing {
    /// Keep them, and append the new ones
    Extend,
    /// Refuse the request, and change nothing
    Refuse,
    /// Replace them
    Replace,
}

impl From<Existing> for OnExisting {
    fn from(existing: Existing) -> Self {
        match existing {
            Existing::Extend => Self::Extend,
            Existing::Refuse => Self::Refuse,
            Existing::Replace => Self::Replace,
        }
    }
}

impl From<RulesError> for Problem {
    fn from(error: RulesError) -> Self {
        let code = match error {
            RulesError::ListFull(_) => ErrorCode::BadRequest,
            RulesError::Busy | RulesError::Incomplete(..) | RulesError::Io(_) => {
                ErrorCode::ServiceUnavailable
            }
            RulesError::Exists(_) => ErrorCode::AlreadyExists,
        };
        Self::new(code, error.to_string())
    }
}

/// Refuses new rules that no ACL source, enabled or not, would use, unless they are staged on purpose.
async fn require_source(broker: &BrokerHandle, is_staged: bool) -> Result<(), Problem> {
    if is_staged || broker.has_rules_source().await {
        return Ok(());
    }
    let message = "`authorization.sources` has no entry with `type = built_in_database`, so these rules would have no effect";
    Err(Problem::not_found(message))
}

/// Reads the rules of one owner.
async fn find(
    broker: &BrokerHandle,
    scope: RuleScope,
    name: &str,
) -> Result<Arc<ParsedRules>, Problem> {
    let (rules, name) = (broker.rules(), name.to_owned());
    run_blocking(move || rules.find(scope, &name).map_err(|error| unreadable(&error))).await
}

pub(super) fn unreadable(error: &io::Error) -> Problem {
    Problem::unavailable(error.to_string())
}

fn scope(kind: &str) -> Result<RuleScope, Problem> {
    match kind {
        "clients" => Ok(RuleScope::Client),
        "users" => Ok(RuleScope::User),
        _ => {
            let message = "the kind must be `clients`, `users` or `all`";
            Err(Problem::not_found(message))
        }
    }
}

fn no_rules() -> Problem {
    Problem::not_found("there are no such rules")
}

/// Validates the rules of a request, whose owner must be of the kind `scope`.
fn read(scope: RuleScope, own: OwnRules) -> Result<RuleList, Problem> {
    let list = own.into_list().map_err(Problem::bad_request)?;
    if list.0 != scope {
        let message = match scope {
            RuleScope::All => "rules for all clients can't have a `clientid` or `username`",
            RuleScope::Client => "these rules need a `clientid`",
            RuleScope::User => "these rules need a `username`",
        };
        return Err(Problem::bad_request(message));
    }
    Ok(list)
}

/// Applies a change.
async fn change(broker: &BrokerHandle, change: RulesChange) -> Result<StatusCode, Problem> {
    let changed = broker.change_rules(change).await?;
    changed.map(|_| StatusCode::NO_CONTENT).ok_or_else(no_rules)
}

declare!(list_rules: access = Viewer, scope = AccessControl, cluster = Local);
/// List clients or users with their ACL rules, ordered by name
#[utoipa::path(get, path = "/authorization/sources/built_in_database/rules/{kind}", tag = "Rules", params(("kind" = String, Path, description = "`clients` or `users`"), NamesQuery, OwnersFilter), responses((status = 200, body = RulesPage)))]
pub(crate) async fn list_rules(
    broker: BrokerHandle,
    PathParams(kind): PathParams,
    Parameters(query): Parameters<NamesQuery>,
    Parameters(filter): Parameters<OwnersFilter>,
) -> Result<Json<RulesPage>, Problem> {
    let (scope, rules) = (scope(&kind)?, broker.rules());
    run_blocking(move || {
        let part = filter.part(scope)?;
        let list = |after: Option<&str>, limit: usize| {
            let names = rules
                .names(scope, part.as_deref().unwrap_or_default(), after, limit)
                .map_err(|error| unreadable(&error))?;
            Ok(names.into_iter().map(|name| (name, ())).collect())
        };
        let len = rules.dynamic_acl().count(scope);
        let (data, meta) = match part {
            Some(_) => search_by_name(&query, len, list)?,
            None => page_by_name(&query, len, list)?,
        };
        let own = |name: &str| Ok(OwnRules::new(scope, name, &rules.find(scope, name)?));
        let data: io::Result<_> = data.iter().map(|(name, ())| own(name)).collect();
        let data = data.map_err(|error| unreadable(&error))?;
        Ok(Json(RulesPage { data, meta }))
    })
    .await
}

declare!(add_rules: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Add ACL rules for clients or users atomically
///
/// They apply immediately, also to existing subscriptions.
#[utoipa::path(post, path = "/authorization/sources/built_in_database/rules/{kind}", tag = "Rules", params(("kind" = String, Path,), AddQuery, StageQuery), request_body = [OwnRules], responses((status = 204, description = "Applied")))]
pub(crate) async fn add_rules(
    broker: BrokerHandle,
    PathParams(kind): PathParams,
    Parameters(query): Parameters<AddQuery>,
    Parameters(stage): Parameters<StageQuery>,
    PatternBody(ManyRules(lists)): PatternBody<ManyRules>,
) -> Result<StatusCode, Problem> {
    let scope = scope(&kind)?;
    if lists.len() > LISTS_MAX {
        let message = format!("more than {LISTS_MAX} {kind} at once");
        return Err(Problem::bad_request(message));
    }
    let lists = lists.into_iter().map(|own| read(scope, own));
    let lists = lists.collect::<Result<_, _>>()?;
    let on_existing = query.existing.unwrap_or(Existing::Refuse).into();
    require_source(&broker, stage.staged).await?;
    change(&broker, RulesChange::Set(lists, on_existing)).await
}

declare!(show_rules: access = Viewer, scope = AccessControl, cluster = Local);
/// Show the ACL rules of a client or a user
#[utoipa::path(get, path = "/authorization/sources/built_in_database/rules/{kind}/{name}", tag = "Rules", params(("kind" = String, Path,), ("name" = String, Path,)), responses((status = 200, body = OwnRules)))]
pub(crate) async fn show_rules(
    broker: BrokerHandle,
    PathParams((kind, name)): PathParams<(String, String)>,
) -> Result<Json<OwnRules>, Problem> {
    let scope = scope(&kind)?;
    match &find(&broker, scope, &name).await?[..] {
        [] => Err(no_rules()),
        rules => Ok(Json(OwnRules::new(scope, &name, rules))),
    }
}

declare!(replace_rules: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Replace the ACL rules of a client or a user
#[utoipa::path(put, path = "/authorization/sources/built_in_database/rules/{kind}/{name}", tag = "Rules", params(("kind" = String, Path,), ("name" = String, Path,), StageQuery), request_body = OwnRules, responses((status = 204, description = "Applied")))]
pub(crate) async fn replace_rules(
    broker: BrokerHandle,
    PathParams((kind, name)): PathParams<(String, String)>,
    Parameters(stage): Parameters<StageQuery>,
    PatternBody(own): PatternBody<OwnRules>,
) -> Result<StatusCode, Problem> {
    let scope = scope(&kind)?;
    let list = read(scope, own.or_owner(scope, &name))?;
    if *list.1 != *name {
        return Err(Problem::bad_request(
            "the names in the path and the body differ",
        ));
    }
    require_source(&broker, stage.staged).await?;
    change(&broker, RulesChange::Set(vec![list], OnExisting::Replace)).await
}

declare!(delete_rules: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Delete the ACL rules of a client or a user
#[utoipa::path(delete, path = "/authorization/sources/built_in_database/rules/{kind}/{name}", tag = "Rules", params(("kind" = String, Path,), ("name" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_rules(
    broker: BrokerHandle,
    PathParams((kind, name)): PathParams<(String, String)>,
) -> Result<StatusCode, Problem> {
    change(&broker, RulesChange::Remove(scope(&kind)?, name.into())).await
}

declare!(show_rules_of_all: access = Viewer, scope = AccessControl, cluster = Local);
/// Show the ACL rules for all clients, which are evaluated after those of clients and users
#[utoipa::path(get, path = "/authorization/sources/built_in_database/rules/all", tag = "Rules", responses((status = 200, body = OwnRules)))]
pub(crate) async fn show_rules_of_all(broker: BrokerHandle) -> Result<Json<OwnRules>, Problem> {
    let rules = find(&broker, RuleScope::All, "").await?;
    Ok(Json(OwnRules::new(RuleScope::All, "", &rules)))
}

declare!(replace_rules_of_all: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true, precondition = TagOf("/authorization/sources/built_in_database/rules/all"));
/// Set the ACL rules for all clients; by default they replace the existing ones
#[utoipa::path(post, path = "/authorization/sources/built_in_database/rules/all", tag = "Rules", params(AddQuery, StageQuery), request_body = OwnRules, responses((status = 204, description = "Applied")))]
pub(crate) async fn replace_rules_of_all(
    broker: BrokerHandle,
    Parameters(query): Parameters<AddQuery>,
    Parameters(stage): Parameters<StageQuery>,
    PatternBody(own): PatternBody<OwnRules>,
) -> Result<StatusCode, Problem> {
    let lists = vec![read(RuleScope::All, own)?];
    let on_existing = query.existing.unwrap_or(Existing::Replace).into();
    require_source(&broker, stage.staged).await?;
    change(&broker, RulesChange::Set(lists, on_existing)).await
}

declare!(delete_rules_of_all: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true, precondition = TagOf("/authorization/sources/built_in_database/rules/all"));
/// Delete the ACL rules for all clients
#[utoipa::path(delete, path = "/authorization/sources/built_in_database/rules/all", tag = "Rules", responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_rules_of_all(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    change(&broker, RulesChange::Remove(RuleScope::All, Box::default())).await
}

declare!(delete_all_rules: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Delete every ACL rule in the built-in database
#[utoipa::path(delete, path = "/authorization/sources/built_in_database/rules", tag = "Rules", responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_all_rules(broker: BrokerHandle) -> Result<StatusCode, Problem> {
    change(&broker, RulesChange::Clear).await
}
