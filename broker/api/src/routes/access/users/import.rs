//! Bulk import of users from exports of this and other brokers.
//!
//! A *bare digest* is a password hash that does not name its algorithm.

use std::collections::BTreeSet;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::header;
use broker_access::{HashSettings, ImportedUser, Secret};
use broker_control::{BrokerHandle, UserChange};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::{IntoParams, ToSchema};

use super::{upload, user, users, write_error};
use crate::request::{
    AuditNames, Audited, Body, Parameters, PathParams, Problem, Subjects, body_error, run_blocking,
};

/// Maximum number of users per import.
pub(super) const IMPORT_MAX: usize = 10_000;

/// Maximum number of plaintext passwords per import with a slow hash, which takes about 20 ms each.
const HASHED_MAX: usize = 100;

/// Limits hashing imports to one core, which leaves the others to connecting clients. Full: the next import waits.
pub(super) static HASHING: Semaphore = Semaphore::const_new(1);

/// A user with a password or a password hash, in the export format of other brokers too
#[derive(Deserialize, ToSchema)]
#[schema(as = ImportedUser)]
pub(crate) struct ImportRecord {
    user_id: String,
    /// A hash as in a user file, or a bare digest, which is interpreted by the authenticator's `password_hash_algorithm`
    #[serde(default)]
    password_hash: String,
    /// The salt, if the hash does not include it
    #[serde(default)]
    salt: String,
    /// The plain password, in place of `password_hash`; it is hashed on import
    #[serde(default)]
    password: String,
    #[serde(default)]
    is_superuser: bool,
}

impl ImportRecord {
    fn read(&self) -> Result<ImportedUser, Problem> {
        let secret = Secret::from_fields(&self.password_hash, &self.salt, &self.password);
        let imported =
            secret.and_then(|secret| ImportedUser::new(&self.user_id, secret, self.is_superuser));
        imported.map_err(|why| Problem::bad_request(format!("{}: {why}", self.user_id)))
    }
}

impl Audited for ImportRecord {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.user_id);
    }
}

/// The users of a request: a JSON array, or an uploaded file.
pub(crate) struct ImportedUsers(Vec<ImportRecord>);

impl<S: Send + Sync> FromRequest<S> for ImportedUsers {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        let kind = request.headers().get(header::CONTENT_TYPE);
        let kind = kind
            .and_then(|kind| kind.to_str().ok())
            .unwrap_or_default()
            .to_owned();
        if !kind.starts_with("multipart/form-data") {
            return Body::from_request(request, state)
                .await
                .map(|Body(users)| Self(users));
        }
        let subjects = request.extensions().get::<Subjects>().cloned();
        let body = Bytes::from_request(request, state).await;
        let body = body.map_err(|error| body_error(error.status(), error.body_text()))?;
        let users = run_blocking(move || upload::users(&kind, &body)).await?;
        subjects.unwrap_or_default().record(&users);
        Ok(Self(users))
    }
}

/// The result of a user import
#[derive(Serialize, ToSchema)]
pub(crate) struct Imported {
    total: usize,
    /// Always `total`: an import is atomic
    success: usize,
    /// Always 0
    failed: usize,
    /// Always 0
    skipped: usize,
    /// How bare digests were interpreted, such as `sha256 with the salt as prefix`
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    assumed_hashes: Vec<String>,
}

/// How bare digests were made.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DigestQuery {
    /// Hash function of bare digests; default: that of `password_hash_algorithm`, or `sha256`
    #[param(inline)]
    hash_function: Option<DigestFunction>,
    /// Position of the salt in bare digests; default: that of `password_hash_algorithm`
    #[param(inline)]
    salt_position: Option<SaltPosition>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum DigestFunction {
    Md5,
    Sha1,
    Sha256,
    Sha512,
    Sm3,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum SaltPosition {
    Disable,
    Prefix,
    Suffix,
}

impl DigestQuery {
    /// The configured hash settings, with the request's overrides.
    fn apply_to(&self, settings: HashSettings) -> HashSettings {
        let function = self.hash_function.map(|function| match function {
            DigestFunction::Md5 => "md5",
            DigestFunction::Sha1 => "sha1",
            DigestFunction::Sha256 => "sha256",
            DigestFunction::Sha512 => "sha512",
            DigestFunction::Sm3 => "sm3",
        });
        let salt = self.salt_position.map_or(settings.salt, |it| match it {
            SaltPosition::Disable => "none",
            SaltPosition::Prefix => "prefix",
            SaltPosition::Suffix => "suffix",
        });
        HashSettings {
            function: function.or(settings.function),
            salt,
            ..settings
        }
    }
}

/// Import users atomically
///
/// Existing users are replaced. A request may have 10000 users with hashes, or 100 with plain passwords if the hash algorithm is slow. The
/// body may also be a `multipart/form-data` upload of a CSV or JSON file.
#[utoipa::path(post, path = "/authentication/{id}/import_users", tag = "Users", params(("id" = String, Path,), DigestQuery), request_body = [ImportRecord], responses((status = 200, body = Imported)))]
pub(crate) async fn import_users(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Parameters(digests): Parameters<DigestQuery>,
    ImportedUsers(records): ImportedUsers,
) -> Result<Json<Imported>, Problem> {
    let (users, settings) = users(&broker, &id).await?;
    let total = records.len();
    if total > IMPORT_MAX {
        let message = format!("more than {IMPORT_MAX} users at once");
        return Err(Problem::bad_request(message));
    }
    let plain = records.iter().filter(|user| !user.password.is_empty());
    let plain = plain.count();
    if plain > HASHED_MAX && settings.is_slow() {
        let message = format!("more than {HASHED_MAX} passwords to be hashed at once");
        return Err(Problem::bad_request(message));
    }
    let permit = if plain > 0 {
        HASHING.acquire().await.ok()
    } else {
        None
    };
    let assumed_hashes = run_blocking(move || {
        // Hold the permit until hashing ends, even if the client disconnects.
        let _permit = permit;
        let mut assumed = BTreeSet::new();
        let changes = records.iter().map(|record| {
            let imported = record.read()?;
            let is_bare = imported.has_bare_hash();
            let user = user(
                &imported,
                if is_bare {
                    digests.apply_to(settings)
                } else {
                    settings
                },
            )?;
            assumed.extend(imported.assumed_hash(&user));
            Ok::<_, Problem>(UserChange::Set(record.user_id.as_str().into(), user))
        });
        let stored = users.change(&changes.collect::<Result<Vec<_>, _>>()?);
        stored.map_err(|error| write_error(&error))?;
        Ok(Vec::from_iter(assumed))
    })
    .await?;
    Ok(Json(Imported {
        total,
        success: total,
        failed: 0,
        skipped: 0,
        assumed_hashes,
    }))
}
