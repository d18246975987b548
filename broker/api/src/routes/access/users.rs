//! The MQTT users of the built-in database.

pub(crate) mod generate;
pub(crate) mod import;
pub(crate) mod upload;

use std::io;
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use broker_access::{HashSettings, ImportedUser, Secret, User, UserKey};
use broker_control::{BrokerHandle, Table, UserChange, UserStore, random_bytes};
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, ClientFilter};
use utoipa::{IntoParams, ToSchema};

use super::devices::remove;
use crate::request::{
    AuditNames, Audited, Body, ErrorCode, NamesQuery, PageMeta, PageSpec, Parameters, PathParams,
    Problem, apply_on_owner, gather, page_by_name, run_blocking, search_by_name,
};
use crate::routes::clients::clients;

/// The ID of the only authenticator whose users the API can change.
pub(crate) const AUTHENTICATOR: &str = "password_based:built_in_database";

/// A user
#[derive(Serialize, ToSchema)]
pub(crate) struct UserView {
    user_id: Box<str>,
    /// Whether the user bypasses the ACL
    is_superuser: bool,
}

/// A user with its password hash
#[derive(Serialize, ToSchema)]
pub(crate) struct UserRecord {
    user_id: Box<str>,
    /// As in a user file: `$argon2id$...`, `$2b$...`, `SCRAM-SHA-256$...` and others
    password_hash: String,
    is_superuser: bool,
}

/// A password hash algorithm. Logins per second and core: about 20 with Argon2id, and 130 with SCRAM-SHA-256
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Algorithm {
    /// Password authentication only
    Argon2id,
    /// Password authentication and SCRAM-SHA-256
    ScramSha256,
    /// Password authentication and SCRAM-SHA-512
    ScramSha512,
}

/// A new user
#[derive(Deserialize, ToSchema)]
pub(crate) struct NewUser {
    user_id: String,
    password: String,
    #[serde(default)]
    is_superuser: bool,
    /// Default: the authenticator's `password_hash_algorithm`
    algorithm: Option<Algorithm>,
}

impl Algorithm {
    const fn name(self) -> Option<&'static str> {
        match self {
            Self::Argon2id => None,
            Self::ScramSha256 => Some("scram_sha256"),
            Self::ScramSha512 => Some("scram_sha512"),
        }
    }

    /// The hash settings for a new password: the requested algorithm, or else `default`.
    fn hash_settings(requested: Option<Self>, default: HashSettings) -> HashSettings {
        requested.map_or(default, |algorithm| HashSettings {
            function: algorithm.name(),
            ..HashSettings::default()
        })
    }
}

impl Audited for NewUser {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.user_id);
    }
}

/// Changes to a user; omitted fields keep their value
#[derive(Deserialize, ToSchema)]
pub(crate) struct ChangedUser {
    password: Option<String>,
    is_superuser: Option<bool>,
    /// Default: the authenticator's `password_hash_algorithm`
    algorithm: Option<Algorithm>,
}

impl Audited for ChangedUser {}

/// Filters for users
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct UsersFilter {
    /// Only users whose name contains this text
    like_user_id: Option<String>,
    /// Only superusers, or only the others
    is_superuser: Option<bool>,
}

/// Options for deleting a user
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DeleteOptions {
    /// Also end the sessions of the clients that this disconnects, on every node. This works for a user that is deleted already.
    /// An enrolled device also loses its offline session, its will, its delayed messages and its last-seen record
    disconnect: Option<bool>,
}

/// A page of users
#[derive(Serialize, ToSchema)]
pub(crate) struct UsersPage<T> {
    data: Vec<T>,
    meta: PageMeta,
}

/// The user store and hash settings of an authenticator.
async fn users(
    broker: &BrokerHandle,
    authenticator: &str,
) -> Result<(Arc<UserStore>, HashSettings), Problem> {
    if authenticator != AUTHENTICATOR && authenticator != "scram:built_in_database" {
        let message = format!("only {AUTHENTICATOR} has users that can be changed");
        return Err(Problem::not_found(message));
    }
    broker.users().await.ok_or_else(|| {
        let message = "`authentication` has no entry with `backend = built_in_database`, so these users would have no effect";
        Problem::not_found(message)
    })
}

fn no_user() -> Problem {
    Problem::not_found("there is no such user")
}

pub(super) fn read_error(error: &io::Error) -> Problem {
    let message = format!("the users can't be read from the disk: {error}");
    Problem::unavailable(message)
}

pub(super) fn write_error(error: &io::Error) -> Problem {
    let message = format!("the users can't be written to the disk: {error}");
    Problem::unavailable(message)
}

/// Runs a blocking `task` that changes users, while no other request changes any on any node.
pub(super) async fn write_users<T: Send + 'static>(
    broker: &BrokerHandle,
    task: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let _lock = broker.lock_table(Table::Users).await;
    run_blocking(task).await
}

/// Builds the stored user. This blocks if a password must be hashed.
fn user(imported: &ImportedUser, hash_settings: HashSettings) -> Result<User, Problem> {
    let salt = random_bytes();
    let salt = salt.map_err(|error| Problem::unavailable(error.to_string()))?;
    let user = imported.user(hash_settings, &salt);
    user.map_err(|why| Problem::bad_request(format!("{}: {why}", imported.name())))
}

/// Validates a user with a plaintext password.
fn imported(name: &str, password: &str, superuser: bool) -> Result<ImportedUser, Problem> {
    let secret = Secret::Plain(password.into());
    ImportedUser::new(name, secret, superuser).map_err(Problem::bad_request)
}

fn page<T>(
    users: &UserStore,
    query: &NamesQuery,
    filter: &UsersFilter,
    view: impl Fn(Box<str>, User) -> T,
) -> Result<UsersPage<T>, Problem> {
    let part = filter.like_user_id.as_deref().unwrap_or_default();
    let read = |after: Option<&str>, limit: usize| {
        let found = users.search(after, limit, |name, is_superuser| {
            name.contains(part) && filter.is_superuser.is_none_or(|it| it == is_superuser)
        });
        found.map_err(|error| read_error(&error))
    };
    let (found, meta) = if part.is_empty() && filter.is_superuser.is_none() {
        page_by_name(query, users.len(), read)?
    } else {
        search_by_name(query, users.len(), read)?
    };
    let data = found.into_iter().map(|(name, user)| view(name, user));
    let data = data.collect();
    Ok(UsersPage { data, meta })
}

declare!(list_users: access = Viewer, scope = AccessControl, cluster = Local);
/// List users, ordered by name
#[utoipa::path(get, path = "/authentication/{id}/users", tag = "Users", params(("id" = String, Path, description = "`password_based:built_in_database`"), NamesQuery, UsersFilter), responses((status = 200, body = UsersPage<UserView>)))]
pub(crate) async fn list_users(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Parameters(query): Parameters<NamesQuery>,
    Parameters(filter): Parameters<UsersFilter>,
) -> Result<Json<UsersPage<UserView>>, Problem> {
    let (users, _) = users(&broker, &id).await?;
    let view = |user_id, user: User| UserView {
        user_id,
        is_superuser: user.superuser,
    };
    run_blocking(move || page(&users, &query, &filter, view))
        .await
        .map(Json)
}

declare!(add_user: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Create a user, which can connect immediately
#[utoipa::path(post, path = "/authentication/{id}/users", tag = "Users", params(("id" = String, Path,)), request_body = NewUser, responses((status = 201, body = UserView)))]
pub(crate) async fn add_user(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Body(new): Body<NewUser>,
) -> Result<(StatusCode, Json<UserView>), Problem> {
    let (users, hash_settings) = users(&broker, &id).await?;
    let imported = imported(&new.user_id, &new.password, new.is_superuser)?;
    let hash_settings = Algorithm::hash_settings(new.algorithm, hash_settings);
    let user = run_blocking(move || user(&imported, hash_settings)).await?;
    let added = write_users(&broker, move || {
        let name: Box<str> = new.user_id.into();
        let added = users.update(&name, |existing| {
            let is_new = existing.is_none();
            is_new.then(|| UserChange::Set(name.clone(), user))
        });
        if !added.map_err(|error| write_error(&error))? {
            let message = "the user already exists; use PUT to update it";
            return Err(Problem::new(ErrorCode::AlreadyExists, message));
        }
        Ok(UserView {
            user_id: name,
            is_superuser: new.is_superuser,
        })
    });
    Ok((StatusCode::CREATED, Json(added.await?)))
}

declare!(show_user: access = Viewer, scope = AccessControl, cluster = Local);
/// Show a user
#[utoipa::path(get, path = "/authentication/{id}/users/{user_id}", tag = "Users", params(("id" = String, Path,), ("user_id" = String, Path,)), responses((status = 200, body = UserView)))]
pub(crate) async fn show_user(
    broker: BrokerHandle,
    PathParams((id, user_id)): PathParams<(String, String)>,
) -> Result<Json<UserView>, Problem> {
    let (users, _) = users(&broker, &id).await?;
    let (user_id, user) = run_blocking(move || {
        let user = users.find(&user_id).map_err(|error| read_error(&error))?;
        Ok((user_id, user.ok_or_else(no_user)?))
    })
    .await?;
    Ok(Json(UserView {
        user_id: user_id.into(),
        is_superuser: user.superuser,
    }))
}

declare!(change_user: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Change a user
///
/// If it is no longer a superuser, its clients are disconnected on every node, and keep their sessions. A new password disconnects nobody.
#[utoipa::path(put, path = "/authentication/{id}/users/{user_id}", tag = "Users", params(("id" = String, Path,), ("user_id" = String, Path,)), request_body = ChangedUser, responses((status = 200, body = UserView)))]
pub(crate) async fn change_user(
    broker: BrokerHandle,
    PathParams((id, user_id)): PathParams<(String, String)>,
    Body(changed): Body<ChangedUser>,
) -> Result<Json<UserView>, Problem> {
    let (users, hash_settings) = users(&broker, &id).await?;
    let (store, name) = (Arc::clone(&users), user_id.clone());
    let password = run_blocking(move || {
        let existing = store.find(&name).map_err(|error| read_error(&error))?;
        if existing.ok_or_else(no_user)?.password.is_for_device() && changed.password.is_some() {
            let message =
                "this user is an enrolled device; enrol it again with `replace` for a new secret";
            return Err(Problem::bad_request(message));
        }
        let Some(password) = &changed.password else {
            return Ok(None);
        };
        let imported = imported(&name, password, false)?;
        let hash_settings = Algorithm::hash_settings(changed.algorithm, hash_settings);
        Ok(Some(user(&imported, hash_settings)?.password))
    })
    .await?;
    let stored = write_users(&broker, move || {
        let user_id: Box<str> = user_id.into();
        let mut is_superuser = false;
        // The user may have been deleted or modified while the password was hashed.
        let stored = users.update(&user_id, |existing| {
            let before = existing?;
            is_superuser = changed.is_superuser.unwrap_or(before.superuser);
            let after = User {
                password: password.unwrap_or(before.password),
                superuser: is_superuser,
            };
            Some(UserChange::Set(user_id.clone(), after))
        });
        if !stored.map_err(|error| write_error(&error))? {
            return Err(no_user());
        }
        Ok(UserView {
            user_id,
            is_superuser,
        })
    });
    stored.await.map(Json)
}

declare!(delete_user: access = Administrator, scope = AccessControl, cluster = ByQuery(|query| if query.get("disconnect").as_deref() == Some("true") { Broadcast(First) } else { Local }), changes_database = true);
/// Delete a user
///
/// Its clients are disconnected on every node. They keep their sessions, unless `disconnect` is set.
#[utoipa::path(delete, path = "/authentication/{id}/users/{user_id}", tag = "Users", params(("id" = String, Path,), ("user_id" = String, Path,), DeleteOptions), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_user(
    broker: BrokerHandle,
    PathParams((id, user_id)): PathParams<(String, String)>,
    Parameters(options): Parameters<DeleteOptions>,
) -> Result<StatusCode, Problem> {
    let (users, _) = users(&broker, &id).await?;
    let ends_sessions = options.disconnect == Some(true);
    let (store, name) = (Arc::clone(&users), user_id.clone());
    // A user that can't be read fails the deletion below.
    let found = run_blocking(move || Ok(store.find(&name).ok().flatten())).await?;
    let ends_device = ends_sessions && found.is_some_and(|it| it.password.is_for_device());
    if ends_device {
        // The deletion disconnects it.
        remove::discard_will(&broker, &user_id).await?;
    }
    let name = user_id.clone();
    let mut is_found = write_users(&broker, move || {
        let removal = UserChange::Remove(name.as_str().into());
        let removed = users.update(&name, |existing| existing.and(Some(removal)));
        removed.map_err(|error| write_error(&error))
    })
    .await?;
    if ends_device {
        remove::end_session(&broker, &user_id).await?;
    }
    if ends_sessions {
        is_found |= disconnect(&broker, &user_id).await?;
    }
    is_found
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(no_user)
}

/// Ends the sessions of a user's clients on this node, and returns whether it had any.
async fn disconnect(broker: &BrokerHandle, name: &str) -> Result<bool, Problem> {
    let mut is_found = false;
    for key in broker.user_keys().await {
        let mut filter = ClientFilter::default();
        match key {
            UserKey::ClientId => filter.client = Some(name.into()),
            UserKey::Username => filter.username = Some(name.into()),
        }
        let mut paging = Some(PageSpec::new(None, None, None)?);
        while let Some(page) = paging {
            let (rows, meta) =
                gather(broker, page, filter.clone(), AdminQuery::Clients, clients).await?;
            for row in rows {
                let end = || AdminQuery::End(row.client.as_str().into());
                is_found |= apply_on_owner(broker, end).await?;
            }
            paging = meta
                .cursor
                .map(|it| PageSpec::new(Some(&it), None, None))
                .transpose()?;
        }
    }
    Ok(is_found)
}

declare!(export_users: access = Administrator, scope = AccessControl, cluster = Local, audited = Exports);
/// List users with their password hashes; administrators only
#[utoipa::path(get, path = "/authentication/{id}/export_users", tag = "Users", params(("id" = String, Path,), NamesQuery), responses((status = 200, body = UsersPage<UserRecord>)))]
pub(crate) async fn export_users(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Parameters(query): Parameters<NamesQuery>,
) -> Result<Json<UsersPage<UserRecord>>, Problem> {
    let (users, _) = users(&broker, &id).await?;
    let view = |name: Box<str>, user: User| UserRecord {
        is_superuser: user.superuser,
        password_hash: user.password.to_text().to_owned(),
        user_id: name,
    };
    run_blocking(move || page(&users, &query, &UsersFilter::default(), view))
        .await
        .map(Json)
}
