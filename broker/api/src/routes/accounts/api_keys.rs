//! `/api_key`: API keys that are stored in the configuration.

use axum::http::StatusCode;
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::users::check_new_name;
use super::{KEYS, check_description, store};
use crate::auth::{HASH_PREFIX, Namespace, Scope, StoredKey, hash, random};
use crate::middleware::ApiAuth;
use crate::request::{AuditNames, Audited, Body, PathParams, Problem, time};
use crate::routes::context::Context;

/// An API key
#[derive(Serialize, ToSchema)]
pub(crate) struct ApiKey {
    name: String,
    /// The user name for basic authentication: the same as `name`
    #[serde(rename = "api_key")]
    id: String,
    /// The password for basic authentication, shown only when the key is created
    #[serde(skip_serializing_if = "Option::is_none")]
    api_secret: Option<String>,
    desc: String,
    enable: bool,
    role: String,
    /// Missing: all
    #[serde(skip_serializing_if = "Option::is_none")]
    scopes: Option<Vec<String>>,
    /// The tenant that it is confined to; missing for an operator's key
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    expired: bool,
    /// A time, or `infinity`
    expired_at: String,
    created_at: String,
}

/// The settings of an API key; omitted fields keep their value or get their default
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApiKeySettings {
    /// Required for a new key: letters, digits, `_` and `-`
    name: Option<String>,
    desc: Option<String>,
    /// Default: true
    enable: Option<bool>,
    /// `administrator` (default), `publisher` or `viewer`
    role: Option<String>,
    /// Empty (default): all
    scopes: Option<Vec<String>>,
    /// Confines the key to this isolated tenant; can't be changed later
    tenant: Option<String>,
    /// A time, a duration from now such as `90d`, or `infinity` (default)
    #[serde(default, deserialize_with = "time::text_or_number")]
    expired_at: Option<String>,
    /// Ignored
    #[serde(rename = "expired")]
    _expired: Option<bool>,
    /// Ignored
    #[serde(rename = "api_key")]
    _api_key: Option<String>,
    /// Ignored
    #[serde(rename = "created_at")]
    _created_at: Option<String>,
}

impl Audited for ApiKeySettings {
    fn audit(&self, names: &mut AuditNames) {
        if let Some(name) = &self.name {
            names.add(name);
        }
    }
}

impl StoredKey {
    fn with_settings(self, name: &str, settings: ApiKeySettings) -> Result<Self, Problem> {
        let key = Self {
            enable: settings.enable.unwrap_or(self.enable),
            role: settings.role.unwrap_or(self.role),
            scopes: settings.scopes.unwrap_or(self.scopes),
            expired_at: settings
                .expired_at
                .map_or(self.expired_at, time::stored_deadline),
            desc: settings.desc.unwrap_or(self.desc),
            ..self
        };
        check_description("desc", &key.desc)?;
        key.line(name).map_err(Problem::bad_request)?;
        Ok(key)
    }

    fn view(self, name: &str) -> ApiKey {
        ApiKey {
            name: name.to_owned(),
            id: name.to_owned(),
            api_secret: None,
            desc: self.desc,
            enable: self.enable,
            role: self.role,
            scopes: Some(self.scopes).filter(|scopes| !scopes.is_empty()),
            tenant: self.tenant,
            expired: time::parse(&self.expired_at).is_some_and(|until| until <= time::now()),
            expired_at: self.expired_at,
            created_at: self.created_at,
        }
    }
}

fn find(auth: &ApiAuth, name: &str) -> Result<StoredKey, Problem> {
    let key = auth.live.accounts().stored_keys.get(name).cloned();
    key.ok_or_else(|| Problem::not_found("`api.keys` has no key of this name"))
}

declare!(list_api_keys: access = Administrator, scope = Unrestricted, cluster = Local);
/// List API keys, except those in `api.key_file`
#[utoipa::path(get, path = "/api_key", tag = "Accounts", responses((status = 200, body = [ApiKey])))]
pub(crate) async fn list_api_keys(Extension(auth): Extension<ApiAuth>) -> Json<Vec<ApiKey>> {
    let accounts = auth.live.accounts();
    let keys = accounts.stored_keys.iter();
    Json(keys.map(|(name, key)| key.clone().view(name)).collect())
}

declare!(create_api_key: access = Administrator, scope = Unrestricted, cluster = Local);
/// Create an API key; the response contains its secret
#[utoipa::path(post, path = "/api_key", tag = "Accounts", request_body = ApiKeySettings, responses((status = 200, body = ApiKey)))]
pub(crate) async fn create_api_key(
    context: Context,
    Body(settings): Body<ApiKeySettings>,
) -> Result<Json<ApiKey>, Problem> {
    let _editing = context.auth.live.edit().await;
    let name = settings.name.clone().unwrap_or_default();
    check_new_name(&context.auth, "name", &name)?;
    if let Some(tenant) = &settings.tenant {
        Namespace::check(&context.broker, tenant)?;
    }
    let secret = hex::encode(random::<24>()?);
    let key = StoredKey {
        tenant: settings.tenant.clone(),
        secret_hash: format!("{HASH_PREFIX}{}", hex::encode(hash(secret.as_bytes()))),
        created_at: time::seconds_text(time::now()),
        ..StoredKey::default()
    };
    let key = key.with_settings(&name, settings)?;
    store(&context, (KEYS, &name), Some(&key)).await?;
    Ok(Json(ApiKey {
        api_secret: Some(secret),
        ..key.view(&name)
    }))
}

declare!(show_api_key: access = Administrator, scope = Unrestricted, cluster = Local, live_fields = &["expired"]);
/// Show an API key
#[utoipa::path(get, path = "/api_key/{name}", tag = "Accounts", params(("name" = String, Path,)), responses((status = 200, body = ApiKey)))]
pub(crate) async fn show_api_key(
    Extension(auth): Extension<ApiAuth>,
    PathParams(name): PathParams,
) -> Result<Json<ApiKey>, Problem> {
    Ok(Json(find(&auth, &name)?.view(&name)))
}

declare!(change_api_key: access = Administrator, scope = Unrestricted, cluster = Local);
/// Change an API key
#[utoipa::path(put, path = "/api_key/{name}", tag = "Accounts", params(("name" = String, Path,)), request_body = ApiKeySettings, responses((status = 200, body = ApiKey)))]
pub(crate) async fn change_api_key(
    context: Context,
    PathParams(name): PathParams,
    Body(settings): Body<ApiKeySettings>,
) -> Result<Json<ApiKey>, Problem> {
    let _editing = context.auth.live.edit().await;
    if settings.name.as_ref().is_some_and(|other| *other != name) {
        return Err(Problem::bad_request("`name` can't be changed"));
    }
    let key = find(&context.auth, &name)?;
    if settings.tenant.is_some() && settings.tenant != key.tenant {
        return Err(Problem::bad_request("`tenant` can't be changed"));
    }
    let key = key.with_settings(&name, settings)?;
    store(&context, (KEYS, &name), Some(&key)).await?;
    Ok(Json(key.view(&name)))
}

declare!(delete_api_key: access = Administrator, scope = Unrestricted, cluster = Local);
/// Delete an API key
#[utoipa::path(delete, path = "/api_key/{name}", tag = "Accounts", params(("name" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_api_key(
    context: Context,
    PathParams(name): PathParams,
) -> Result<StatusCode, Problem> {
    let _editing = context.auth.live.edit().await;
    find(&context.auth, &name)?;
    store(&context, (KEYS, &name), None::<&StoredKey>).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes the stored keys of a tenant, unless it is a dry run, and returns their number.
pub(crate) async fn remove_keys_of_tenant(
    context: &Context,
    tenant: &str,
    is_dry_run: bool,
) -> Result<usize, Problem> {
    let _editing = context.auth.live.edit().await;
    let accounts = context.auth.live.accounts();
    let mut count = 0;
    for (name, key) in &accounts.stored_keys {
        if key.tenant.as_deref() == Some(tenant) {
            count += 1;
            if !is_dry_run {
                store(context, (KEYS, name), None::<&StoredKey>).await?;
            }
        }
    }
    Ok(count)
}

/// An API scope
#[derive(Serialize, ToSchema)]
pub(crate) struct ScopeView {
    name: &'static str,
    /// What the scope covers
    desc: &'static str,
}

declare!(list_scopes: access = Viewer, scope = None, cluster = Local);
/// List the scopes that an API key can be limited to
#[utoipa::path(get, path = "/api_key_scopes", tag = "Login", responses((status = 200, body = [ScopeView])))]
pub(crate) async fn list_scopes() -> Json<Vec<ScopeView>> {
    let view = |scope: Scope| ScopeView {
        name: scope.name(),
        desc: scope.about(),
    };
    Json(Scope::ALL.into_iter().map(view).collect())
}
