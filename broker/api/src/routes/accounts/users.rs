//! `/users`: dashboard users.

use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_config::check_document_name;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{USERS, authenticate, check_description, password, store};
use crate::auth::{Accounts, Role, User, UserRole};
use crate::middleware::{ApiAuth, Peer};
use crate::request::{AuditNames, Audited, Body, ErrorCode, PathParams, Problem};
use crate::routes::context::Context;

/// A dashboard user
#[derive(Serialize, ToSchema)]
pub(crate) struct DashboardUser {
    username: String,
    role: UserRole,
    description: String,
    /// `local`, or `oidc` for a user of single sign-on
    backend: &'static str,
}

/// A new dashboard user
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewDashboardUser {
    /// Letters, digits, `_` and `-`
    username: String,
    /// 8 to 256 characters
    password: String,
    #[serde(default)]
    role: UserRole,
    #[serde(default)]
    description: String,
}

impl Audited for NewDashboardUser {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.username);
    }
}

/// Changes to a dashboard user; omitted fields keep their value
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DashboardUserChange {
    role: Option<UserRole>,
    description: Option<String>,
}

impl Audited for DashboardUserChange {}

/// A change of password
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PasswordChange {
    /// Required for one's own password
    old_pwd: Option<String>,
    /// 8 to 256 characters
    new_pwd: String,
}

impl Audited for PasswordChange {}

/// The caller's identity
#[derive(Serialize, ToSchema)]
pub(crate) struct CurrentUser {
    username: Box<str>,
    /// `administrator`, `publisher` or `viewer`
    role: &'static str,
    /// `local` or `oidc` for a dashboard user, or `api_key`
    backend: &'static str,
}

fn view(name: &str, user: &User) -> DashboardUser {
    DashboardUser {
        username: name.to_owned(),
        role: user.role,
        description: user.description.clone(),
        backend: backend(user),
    }
}

const fn backend(user: &User) -> &'static str {
    if user.sso.is_some() { "oidc" } else { "local" }
}

/// A user whose role and password can be changed here.
fn find_local(accounts: &Accounts, name: &str) -> Result<User, Problem> {
    let user = Some(find(accounts, name)?).filter(|user| user.sso.is_none());
    user.ok_or_else(|| Problem::bad_request("the identity provider manages this user"))
}

fn find(accounts: &Accounts, name: &str) -> Result<User, Problem> {
    let user = accounts.users.get(name).cloned();
    user.ok_or_else(|| Problem::not_found("no dashboard user has this name"))
}

/// Checks that a name is valid and unused. Users and API keys share a namespace, because `/login`
/// and the audit log accept both.
pub(super) fn check_new_name(auth: &ApiAuth, field: &str, name: &str) -> Result<(), Problem> {
    check_document_name(name).map_err(|why| Problem::bad_request(format!("`{field}`: {why}")))?;
    let accounts = auth.live.accounts();
    if accounts.has_user(name) || accounts.has_key(name) || auth.keys.contains(name) {
        let message = format!("`{field}`: a user or an API key has this name already");
        return Err(Problem::new(ErrorCode::AlreadyExists, message));
    }
    Ok(())
}

/// Refuses to delete or demote the last administrator.
fn check_not_last(accounts: &Accounts, user: &User) -> Result<(), Problem> {
    if user.is_local_administrator() && accounts.administrators() == 1 {
        return Err(Problem::bad_request(
            "the last administrator can't be deleted or made a viewer",
        ));
    }
    Ok(())
}

declare!(show_current_user: access = AnyRole, scope = None, cluster = Local);
/// Show the name and role of the user or API key that sends this request
#[utoipa::path(get, path = "/current_user", tag = "Login", responses((status = 200, body = CurrentUser)))]
pub(crate) async fn show_current_user(Context { auth, caller, .. }: Context) -> Json<CurrentUser> {
    let accounts = auth.live.accounts();
    let user = accounts.users.get(&*caller.name).filter(|_| caller.is_user);
    Json(CurrentUser {
        role: caller.role.name(),
        backend: user.map_or("api_key", backend),
        username: caller.name,
    })
}

declare!(list_dashboard_users: access = Viewer, scope = Unrestricted, cluster = Local);
/// List dashboard users
#[utoipa::path(get, path = "/users", tag = "Accounts", responses((status = 200, body = [DashboardUser])))]
pub(crate) async fn list_dashboard_users(
    Extension(auth): Extension<ApiAuth>,
) -> Json<Vec<DashboardUser>> {
    let accounts = auth.live.accounts();
    let users = accounts.users.iter();
    Json(users.map(|(name, user)| view(name, user)).collect())
}

declare!(create_dashboard_user: access = Administrator, scope = Unrestricted, cluster = Local);
/// Create a dashboard user
#[utoipa::path(post, path = "/users", tag = "Accounts", request_body = NewDashboardUser, responses((status = 200, body = DashboardUser)))]
pub(crate) async fn create_dashboard_user(
    context: Context,
    Body(new): Body<NewDashboardUser>,
) -> Result<Json<DashboardUser>, Problem> {
    let _editing = context.auth.live.edit().await;
    check_new_name(&context.auth, "username", &new.username)?;
    check_description("description", &new.description)?;
    let user = User {
        role: new.role,
        description: new.description,
        ..User::default()
    };
    let user = user.with_password(password::hashed("password", new.password).await?)?;
    store(&context, (USERS, &new.username), Some(&user)).await?;
    Ok(Json(view(&new.username, &user)))
}

declare!(change_dashboard_user: access = Administrator, scope = Unrestricted, cluster = Local, precondition = TagOf("/users"));
/// Change the role or description of a dashboard user
#[utoipa::path(put, path = "/users/{username}", tag = "Accounts", params(("username" = String, Path,)), request_body = DashboardUserChange, responses((status = 200, body = DashboardUser)))]
pub(crate) async fn change_dashboard_user(
    context: Context,
    PathParams(name): PathParams,
    Body(change): Body<DashboardUserChange>,
) -> Result<Json<DashboardUser>, Problem> {
    let _editing = context.auth.live.edit().await;
    let accounts = context.auth.live.accounts();
    let mut user = find_local(&accounts, &name)?;
    if change.role == Some(UserRole::Viewer) {
        check_not_last(&accounts, &user)?;
    }
    user.role = change.role.unwrap_or(user.role);
    user.description = change.description.unwrap_or(user.description);
    check_description("description", &user.description)?;
    store(&context, (USERS, &name), Some(&user)).await?;
    Ok(Json(view(&name, &user)))
}

declare!(delete_dashboard_user: access = Administrator, scope = Unrestricted, cluster = Local, precondition = TagOf("/users"));
/// Delete a dashboard user, other than oneself and the last administrator
#[utoipa::path(delete, path = "/users/{username}", tag = "Accounts", params(("username" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_dashboard_user(
    context: Context,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    let _editing = context.auth.live.edit().await;
    let accounts = context.auth.live.accounts();
    check_not_last(&accounts, &find(&accounts, &name)?)?;
    if context.caller.is_user && *context.caller.name == name {
        return Err(Problem::bad_request("users can't delete themselves"));
    }
    store(&context, (USERS, &name), None::<&User>).await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(change_password: access = Viewer, scope = Unrestricted, cluster = Local);
/// Change the password of a dashboard user, which ends its logins
///
/// Every user can change its own. Administrators can reset those of others.
#[utoipa::path(post, path = "/users/{username}/change_pwd", tag = "Accounts", params(("username" = String, Path,)), request_body = PasswordChange, responses((status = 204, description = "Changed")))]
pub(crate) async fn change_password(
    context: Context,
    Peer(address): Peer,
    PathParams(name): PathParams,
    Body(change): Body<PasswordChange>,
) -> Result<StatusCode, Problem> {
    let is_own = context.caller.is_user && *context.caller.name == name;
    if !is_own && context.caller.role != Role::Administrator {
        let message = "only administrators can change the passwords of others";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let _editing = context.auth.live.edit().await;
    let user = find_local(&context.auth.live.accounts(), &name)?;
    if is_own || change.old_pwd.is_some() {
        let missing = || Problem::bad_request("`old_pwd` is required");
        let old = change.old_pwd.ok_or_else(missing)?;
        let caller = authenticate(&context.auth, address, &name, old).await?;
        caller.ok_or_else(|| Problem::bad_request("`old_pwd` is wrong"))?;
    }
    let user = user.with_password(password::hashed("new_pwd", change.new_pwd).await?)?;
    store(&context, (USERS, &name), Some(&user)).await?;
    context.auth.lockout.unlock(&name);
    Ok(StatusCode::NO_CONTENT)
}
