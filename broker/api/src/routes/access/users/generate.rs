//! Bulk creation of users with random secrets.

use std::collections::BTreeSet;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use broker_access::{HashSettings, User, is_valid_username};
use broker_control::{BrokerHandle, UserChange, random_bytes};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::import::HASHING;
use super::{users, write_error, write_users};
use crate::request::{AuditNames, Audited, Body, ErrorCode, PathParams, Problem, run_blocking};

/// Maximum number of users per request. A larger request is refused.
const USERS_MAX: usize = 10_000;

/// The same for SCRAM verifiers, which take milliseconds each. A larger request is refused.
const SCRAM_USERS_MAX: usize = 1000;

/// The users to generate secrets for
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SecretsRequest {
    user_ids: Vec<String>,
    /// Replace existing users, which lose their password and superuser flag. Without it, an existing user fails the request
    #[serde(default)]
    replace: bool,
}

/// The new users, in the order of the request
#[derive(Serialize, ToSchema)]
pub(crate) struct GeneratedUsers {
    data: Vec<GeneratedUser>,
}

/// A user and its secret
#[derive(Serialize, ToSchema)]
pub(crate) struct GeneratedUser {
    user_id: String,
    /// 128 random bits, as 32 hexadecimal digits
    password: String,
}

impl Audited for SecretsRequest {
    fn audit(&self, names: &mut AuditNames) {
        self.user_ids.audit(names);
    }
}

declare!(generate_users: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Create users with random secrets, atomically
///
/// Only this response contains the secrets. They are stored as salted SHA-256, which allows several thousand logins per second and core.
/// A request may have 10000 users. If the built-in database uses SCRAM, they are stored as SCRAM verifiers, and the limit is 1000.
#[utoipa::path(post, path = "/authentication/{id}/generate_users", tag = "Users", params(("id" = String, Path,)), request_body = SecretsRequest, responses((status = 201, body = GeneratedUsers)))]
pub(crate) async fn generate_users(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Body(request): Body<SecretsRequest>,
) -> Result<Response, Problem> {
    let (users, settings) = users(&broker, &id).await?;
    let (limit, permit) = if settings.is_scram() {
        (SCRAM_USERS_MAX, HASHING.acquire().await.ok())
    } else {
        (USERS_MAX, None)
    };
    let (data, changes): (Vec<_>, Vec<_>) = run_blocking(move || {
        let _permit = permit;
        check_names(&request.user_ids, limit)?;
        let generated = request
            .user_ids
            .into_iter()
            .map(|name| generate(name, settings));
        generated.collect()
    })
    .await?;
    write_users(&broker, move || {
        let existing = if request.replace {
            users.change(&changes).map(|()| None)
        } else {
            users.create(&changes)
        };
        if let Some(name) = existing.map_err(|error| write_error(&error))? {
            let message =
                format!("the user `{name}` already exists; `replace` gives it a new secret");
            return Err(Problem::new(ErrorCode::AlreadyExists, message));
        }
        Ok(())
    })
    .await?;
    let headers = [(header::CACHE_CONTROL, "no-store")];
    Ok((StatusCode::CREATED, headers, Json(GeneratedUsers { data })).into_response())
}

fn check_names(names: &[String], limit: usize) -> Result<(), Problem> {
    if !(1..=limit).contains(&names.len()) {
        let message = format!("`user_ids` must have 1 to {limit} names");
        return Err(Problem::bad_request(message));
    }
    let mut seen = BTreeSet::new();
    for (index, name) in names.iter().enumerate() {
        if !is_valid_username(name) {
            let message = format!(
                "`user_ids[{index}]` must be text of 1 to 65535 bytes, without control characters"
            );
            return Err(Problem::bad_request(message));
        }
        if !seen.insert(name) {
            let message = format!("`user_ids` has `{name}` twice");
            return Err(Problem::bad_request(message));
        }
    }
    Ok(())
}

fn generate(
    user_id: String,
    settings: HashSettings,
) -> Result<(GeneratedUser, UserChange), Problem> {
    let random = || random_bytes::<16>().map_err(|error| Problem::unavailable(error.to_string()));
    let generated = settings.generate(&random()?, &random()?);
    let (password, hash) = generated.map_err(|error| Problem::unavailable(error.to_string()))?;
    let user = User {
        password: hash,
        superuser: false,
    };
    let change = UserChange::Set(user_id.as_str().into(), user);
    Ok((GeneratedUser { user_id, password }, change))
}
