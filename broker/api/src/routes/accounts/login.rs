//! Login and logout with bearer tokens.

use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::password::authenticate;
use super::{USERS, store};
use crate::auth::{Caller, Scope, TOKEN_IDLE_TIMEOUT};
use crate::middleware::{ApiAuth, Peer, bearer};
use crate::request::{Audited, Body, ErrorCode, Problem, Subjects, time};
use crate::routes::context::Context;

/// Size limit of an unauthenticated request body. A larger one gets 413.
pub(crate) const LOGIN_BYTES_MAX: usize = 4096;

/// Login credentials
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Login {
    /// The name of a dashboard user or of an API key
    username: String,
    /// Its password or secret
    password: String,
}

impl Audited for Login {}

/// A bearer token
#[derive(Serialize, ToSchema)]
#[schema(as = Pass)]
pub(crate) struct LoginResponse {
    /// To be sent as `Authorization: Bearer ...`
    token: String,
    /// `administrator`, `publisher` or `viewer`
    role: &'static str,
    /// The token's scopes; missing: all
    #[serde(skip_serializing_if = "Option::is_none")]
    scopes: Option<Vec<&'static str>>,
    /// The tenant that the token is confined to
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<Box<str>>,
    version: &'static str,
    /// Seconds until the token expires; for a key, counted from its last use
    expires_in: u64,
}

impl LoginResponse {
    /// A new token for a user or a key.
    pub(crate) fn issue(auth: &ApiAuth, caller: Caller) -> Result<Self, Problem> {
        let (role, scopes, accounts) = (caller.role.name(), caller.scopes, auth.live.accounts());
        let signed = if caller.is_user {
            accounts.sign(&caller.name, time::now())?
        } else {
            None
        };
        let lifetime = signed
            .as_ref()
            .map_or(TOKEN_IDLE_TIMEOUT, |_| accounts.token_lifetime);
        let tenant = caller.tenant.clone();
        let token = signed.or_else(|| auth.tokens.issue(caller, auth.limiter.now()));
        let none = || Problem::unavailable("the system's random number generator failed");
        Ok(Self {
            token: token.ok_or_else(none)?,
            role,
            scopes: (!scopes.is_unrestricted()).then(|| scopes.iter().map(Scope::name).collect()),
            tenant,
            version: env!("CARGO_PKG_VERSION"),
            expires_in: lifetime.as_secs(),
        })
    }
}

declare!(login: access = Public, scope = None, cluster = Local, audited = Logins);
/// Get a token for a dashboard user's name and password, or for those of an API key
///
/// A user's token lasts for `dashboard.token_expired_time`. A key's token has the key's rights, and ends with the key, an hour
/// after its last use, or with the broker. A key has at most 100: the next replaces the least recently used.
#[utoipa::path(post, path = "/login", tag = "Login", request_body = Login, security(()), responses((status = 200, body = LoginResponse)))]
pub(crate) async fn login(
    Extension(auth): Extension<ApiAuth>,
    Extension(subjects): Extension<Subjects>,
    Peer(address): Peer,
    Body(Login { username, password }): Body<Login>,
) -> Result<Json<LoginResponse>, Problem> {
    let accounts = auth.live.accounts();
    let is_key = auth.keys.contains(&username) || accounts.has_key(&username);
    // An unknown name may be a password in the wrong field.
    if is_key || accounts.has_user(&username) {
        subjects.attribute_to(&username);
    }
    let caller = if is_key && !accounts.has_user(&username) {
        auth.authenticate_key(address, &username, &password)?
    } else {
        authenticate(&auth, address, &username, password).await?
    };
    let wrong = || Problem::new(ErrorCode::BadUsernameOrPwd, "wrong user name or password");
    let caller = caller.ok_or_else(wrong)?;
    auth.limiter.acquire(&caller.name).await?;
    LoginResponse::issue(&auth, caller).map(Json)
}

declare!(logout: access = AnyRole, scope = None, cluster = Local, admits_tenants = true);
/// Revoke the bearer token of this request
#[utoipa::path(post, path = "/logout", tag = "Login", responses((status = 204, description = "Revoked")))]
pub(crate) async fn logout(context: Context, headers: HeaderMap) -> Result<StatusCode, Problem> {
    let token =
        bearer(&headers).ok_or_else(|| Problem::bad_request("the request has no bearer token"))?;
    context.auth.tokens.revoke(token);
    // A signed token is revoked by listing it in the user's document.
    let _editing = context.auth.live.edit().await;
    if let Some(user) = context.auth.live.accounts().logged_out(token, time::now()) {
        store(&context, (USERS, &context.caller.name), Some(&user?)).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
