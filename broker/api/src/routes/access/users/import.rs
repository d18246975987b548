//! Bulk import of users from exports of this and other brokers.
//!
//! A *bare digest* is a password hash that does not name its algorithm.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::http::header;
use broker_access::{HashSettings, ImportWarnings, ImportedUser, Password, Secret, User};
use broker_control::{BrokerHandle, UserChange, UserStore};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::{IntoParams, ToSchema};

use super::{AUTHENTICATOR, read_error, upload, user, users, write_error, write_users};
use crate::request::import_file::{EncodingQuery, FileBody};
use crate::request::{
    AuditNames, Audited, Body, Parameters, PathParams, Problem, Subjects, run_blocking,
};
use crate::routes::access::devices::enrol::{ensure_authenticator, unbound_listeners};
use crate::routes::access::devices::import::{check_enrolment, check_imported_device, device_user};
use crate::routes::context::Context;

/// Maximum number of users per import.
pub(super) const IMPORT_MAX: usize = 10_000;

/// Users that an import converts before the next import gets its turn. A slow hash takes about 20 ms.
const HASHING_TURN: usize = 100;

/// Limits hashing imports to one core, which leaves the others to connecting clients. Full: the next import waits.
pub(super) static HASHING: Semaphore = Semaphore::const_new(1);

/// A user with a password or a password hash, in the export format of other brokers too
#[derive(Deserialize, Serialize, ToSchema)]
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
pub(crate) struct ImportedUsers {
    records: Vec<ImportRecord>,
    warnings: Vec<String>,
}

impl ImportedUsers {
    /// Checks the number of users, and adds the warnings about their names.
    pub(super) fn new(
        records: Vec<ImportRecord>,
        mut warnings: Vec<String>,
    ) -> Result<Self, Problem> {
        if records.len() > IMPORT_MAX {
            let message = format!(
                "more than {IMPORT_MAX} users at once; `skein users import` takes any number"
            );
            return Err(Problem::bad_request(message));
        }
        let mut names = ImportWarnings::default();
        for record in &records {
            names.check_name("user_id", &record.user_id);
        }
        warnings.extend(names.into_messages());
        Ok(Self { records, warnings })
    }

    /// Returns the names of the users that exist, and warns about devices that would become ordinary users.
    fn find_replaced(
        &mut self,
        users: &UserStore,
        as_devices: bool,
    ) -> Result<BTreeSet<String>, Problem> {
        let (mut replaced, mut warnings) = (BTreeSet::new(), ImportWarnings::default());
        for ImportRecord {
            user_id,
            password_hash,
            ..
        } in &self.records
        {
            let Some(old) = users.find(user_id).map_err(|error| read_error(&error))? else {
                continue;
            };
            if !as_devices
                && old.password.is_for_device()
                && !Password::new(password_hash).is_ok_and(|it| it.is_for_device())
            {
                warnings.add(format!("the device `{user_id}` becomes an ordinary user, which is not bound to a client ID"));
            }
            replaced.insert(user_id.clone());
        }
        self.warnings.extend(warnings.into_messages());
        Ok(replaced)
    }

    /// Validates all users as devices, and returns their IDs.
    fn check_devices(
        &mut self,
        broker: &BrokerHandle,
        authenticator: &str,
    ) -> Result<Vec<String>, Problem> {
        if authenticator != AUTHENTICATOR {
            return Err(Problem::bad_request(format!(
                "only {AUTHENTICATOR} has devices"
            )));
        }
        for record in &self.records {
            check_imported_device(&record.read()?).map_err(Problem::bad_request)?;
        }
        let ids: Vec<_> = self.records.iter().map(|it| it.user_id.clone()).collect();
        check_enrolment(broker, &ids)?;
        for listener in unbound_listeners(broker) {
            self.warnings.push(format!("on the listener {listener}, a certificate works with any client ID; set `peer_cert_as_clientid`"));
        }
        Ok(ids)
    }

    /// Validates all users before any password is hashed, and returns how bare digests are interpreted.
    fn check(&self, digests: HashSettings) -> Result<Vec<String>, Problem> {
        let mut assumed = BTreeSet::new();
        for record in &self.records {
            let imported = record.read()?;
            if imported.has_bare_hash() {
                assumed.extend(imported.assumed_hash(&user(&imported, digests)?));
            }
        }
        Ok(Vec::from_iter(assumed))
    }
}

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
                .and_then(|Body(users)| Self::new(users, Vec::new()));
        }
        let subjects = request.extensions().get::<Subjects>().cloned();
        let body = FileBody::from_request(request, state).await?;
        let users = run_blocking(move || upload::users(&kind, &body)).await?;
        subjects.unwrap_or_default().record(&users.records);
        Ok(users)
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
    /// What was ignored or may be unintended
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    warnings: Vec<String>,
}

impl Imported {
    const fn new(total: usize, assumed_hashes: Vec<String>, warnings: Vec<String>) -> Self {
        Self {
            total,
            success: total,
            failed: 0,
            skipped: 0,
            assumed_hashes,
            warnings,
        }
    }
}

/// The content of a file of users
#[derive(Serialize, ToSchema)]
pub(crate) struct UserFile {
    /// The users of the file, as `import_users` takes them
    users: Vec<ImportRecord>,
    /// The names of those that exist already
    replaced: BTreeSet<String>,
    /// How bare digests would be interpreted
    assumed_hashes: Vec<String>,
    /// What was ignored or may be unintended
    warnings: Vec<String>,
}

/// What the imported users become.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ImportOptions {
    /// Enrol the users as devices, which needs plain passwords. The import adds the built-in database to `authentication` if it is missing
    devices: Option<bool>,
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

declare!(import_users: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Import users atomically
///
/// Existing users are replaced. A request may have 10000 users. A plain password takes 20 ms or more with the default hash. The
/// body may also be a `multipart/form-data` upload of a CSV or JSON file.
#[utoipa::path(post, path = "/authentication/{id}/import_users", tag = "Users", params(("id" = String, Path,), DigestQuery, ImportOptions, EncodingQuery), request_body = [ImportRecord], responses((status = 200, body = Imported)))]
pub(crate) async fn import_users(
    context: Context,
    PathParams(id): PathParams,
    Parameters(digests): Parameters<DigestQuery>,
    Parameters(options): Parameters<ImportOptions>,
    import: ImportedUsers,
) -> Result<Json<Imported>, Problem> {
    if options.devices == Some(true) {
        import_devices(&context, &id, import).await
    } else {
        import_ordinary_users(&context.broker, &id, &digests, import).await
    }
}

async fn import_devices(
    context: &Context,
    id: &str,
    mut import: ImportedUsers,
) -> Result<Json<Imported>, Problem> {
    let broker = &context.broker;
    let ids = import.check_devices(broker, id)?;
    // The authenticator may be added only below, with the default hash.
    let (_, settings) = broker.users().await.unzip();
    let settings = settings.unwrap_or_default();
    let convert = move |record: &ImportRecord| device_user(&record.password, settings);
    let changes = convert_all(import.records, convert).await?;
    // A device may have been revoked while the passwords were hashed.
    check_enrolment(broker, &ids)?;
    if !ids.is_empty() && ensure_authenticator(context).await? {
        let warning = "the built-in database was added to `authentication`; by default, every client now needs credentials";
        import.warnings.push(warning.to_owned());
    }
    let users = broker.stored_users();
    let write = move || users.change(&changes).map_err(|error| write_error(&error));
    write_users(broker, write).await?;
    Ok(Json(Imported::new(ids.len(), Vec::new(), import.warnings)))
}

/// Imports users without enrolling them as devices.
pub(crate) async fn import_ordinary_users(
    broker: &BrokerHandle,
    id: &str,
    digests: &DigestQuery,
    mut import: ImportedUsers,
) -> Result<Json<Imported>, Problem> {
    let (users, settings) = users(broker, id).await?;
    let digests = digests.apply_to(settings);
    let (assumed_hashes, import, users) = run_blocking(move || {
        // An import must be able to replace an unreadable user.
        _ = import.find_replaced(&users, false);
        Ok((import.check(digests)?, import, users))
    })
    .await?;
    let total = import.records.len();
    let convert = move |record: &ImportRecord| {
        let imported = record.read()?;
        let settings = if imported.has_bare_hash() {
            digests
        } else {
            settings
        };
        user(&imported, settings)
    };
    let changes = convert_all(import.records, convert).await?;
    let write = move || users.change(&changes).map_err(|error| write_error(&error));
    write_users(broker, write).await?;
    Ok(Json(Imported::new(total, assumed_hashes, import.warnings)))
}

/// Converts records to stored users, taking turns with other imports that hash passwords.
async fn convert_all(
    records: Vec<ImportRecord>,
    convert: impl Fn(&ImportRecord) -> Result<User, Problem> + Copy + Send + 'static,
) -> Result<Vec<UserChange>, Problem> {
    let total = records.len();
    let (mut records, mut changes) = (records.into_iter(), Vec::with_capacity(total));
    while changes.len() < total {
        let turn: Vec<_> = records.by_ref().take(HASHING_TURN).collect();
        let permit = if turn.iter().any(|user| !user.password.is_empty()) {
            HASHING.acquire().await.ok()
        } else {
            None
        };
        let converted = run_blocking(move || {
            // Hold the permit until hashing ends, even if the client disconnects.
            let _permit = permit;
            turn.into_iter()
                .map(|it| convert(&it).map(|user| UserChange::Set(it.user_id.into(), user)))
                .collect::<Result<Vec<_>, Problem>>()
        });
        changes.extend(converted.await?);
    }
    Ok(changes)
}

declare!(preview_users: access = Administrator, scope = AccessControl, cluster = Local, changes_database = true);
/// Read a file of users, without importing them
///
/// The body is a file as `skein users import` takes it. The response repeats its passwords, so that the caller can import them in batches.
#[utoipa::path(post, path = "/authentication/{id}/import_users/preview", tag = "Users", params(("id" = String, Path,), DigestQuery, ImportOptions, EncodingQuery), request_body(content = String, content_type = "application/octet-stream"), responses((status = 200, body = UserFile)))]
pub(crate) async fn preview_users(
    broker: BrokerHandle,
    PathParams(id): PathParams,
    Parameters(digests): Parameters<DigestQuery>,
    Parameters(options): Parameters<ImportOptions>,
    body: FileBody,
) -> Result<Json<UserFile>, Problem> {
    let as_devices = options.devices == Some(true);
    let (users, settings) = if as_devices {
        (broker.stored_users(), HashSettings::default())
    } else {
        users(&broker, &id).await?
    };
    run_blocking(move || {
        let mut import = upload::parse(&body.bytes, body.encoding.as_deref())?;
        if import.records.is_empty() {
            return Err(Problem::bad_request("the file has no users"));
        }
        if as_devices {
            import.check_devices(&broker, &id)?;
        }
        let replaced = import.find_replaced(&users, as_devices)?;
        Ok(Json(UserFile {
            assumed_hashes: import.check(digests.apply_to(settings))?,
            users: import.records,
            replaced,
            warnings: import.warnings,
        }))
    })
    .await
}
