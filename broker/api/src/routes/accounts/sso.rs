//! `/sso`: single sign-on by `OpenID` Connect.

use axum::{Extension, Json};
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::login::LoginResponse;
use super::{USERS, store};
use crate::auth::{Accounts, Caller, Identity, Provider, Role, SsoRequest, User, UserRole};
use crate::middleware::ApiAuth;
use crate::request::{Audited, Body, ErrorCode, Problem, Subjects};
use crate::routes::context::Context;

/// Size limit of the body of a callback. A larger one gets 413.
pub(crate) const CALLBACK_BYTES_MAX: usize = 16 << 10;

/// Users that single sign-on stores in the configuration. Full: the login of another one is refused.
const USERS_MAX: usize = 500;

/// Whether single sign-on is set up
#[derive(Serialize, ToSchema)]
pub(crate) struct SsoState {
    /// True if `dashboard.sso.issuer` is set
    enable: bool,
}

/// The end of a login at the identity provider
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SsoCallback {
    /// From the provider's redirect
    code: String,
    /// From `/sso/login`
    verifier: String,
}

impl Audited for SsoCallback {}

fn provider(accounts: &Accounts) -> Result<&Provider, Problem> {
    let missing = || Problem::not_found("single sign-on is not set up: see `dashboard.sso`");
    accounts.provider.as_ref().ok_or_else(missing)
}

declare!(show_sso: access = Public, scope = None, cluster = Local);
/// Show whether single sign-on is set up. Needs no key
#[utoipa::path(get, path = "/sso", tag = "Login", security(()), responses((status = 200, description = "The state", body = SsoState)))]
pub(crate) async fn show_sso(Extension(auth): Extension<ApiAuth>) -> Json<SsoState> {
    let enable = auth.live.accounts().provider.is_some();
    Json(SsoState { enable })
}

declare!(begin_sso: access = Public, scope = None, cluster = Local);
/// Begin a login at the identity provider. Needs no key
#[utoipa::path(post, path = "/sso/login", tag = "Login", security(()), responses((status = 200, description = "The authorization request", body = SsoRequest)))]
pub(crate) async fn begin_sso(
    Extension(auth): Extension<ApiAuth>,
) -> Result<Json<SsoRequest>, Problem> {
    let accounts = auth.live.accounts();
    provider(&accounts)?.begin().await.map(Json)
}

declare!(finish_sso: access = Public, scope = None, cluster = Local, audited = Logins);
/// Get a token for the identity provider's authorization code, on any node. Needs no key
///
/// The user's role comes from the claim `dashboard.sso.role_claim`. Without one, the status is 403.
#[utoipa::path(post, path = "/sso/callback", tag = "Login", request_body = SsoCallback, security(()), responses((status = 200, description = "A bearer token", body = LoginResponse)))]
pub(crate) async fn finish_sso(
    broker: BrokerHandle,
    Extension(auth): Extension<ApiAuth>,
    Extension(subjects): Extension<Subjects>,
    Body(SsoCallback { code, verifier }): Body<SsoCallback>,
) -> Result<Json<LoginResponse>, Problem> {
    let accounts = auth.live.accounts();
    let provider = provider(&accounts)?;
    let token = Box::pin(provider.finish(code, verifier)).await?;
    let forbidden = |message: String| Problem::new(ErrorCode::ApiKeyNotAllow, message);
    let identity = Identity::of(&token, &provider.settings);
    let identity =
        identity.ok_or_else(|| forbidden("the ID token has no usable name".to_owned()))?;
    let (name, claim) = (identity.user_name(), &provider.settings.role_claim);
    subjects.attribute_to(&name);
    let values = token.values(claim).map_err(forbidden)?;
    let role = UserRole::granted_by(&values, &provider.settings);
    let context = Context {
        broker,
        auth: auth.clone(),
        caller: Caller::user(&name, Role::Administrator, Caller::PREAUTHENTICATED),
        is_confirmed: false,
    };
    // A disconnect must not cancel a change of the configuration.
    let updated = tokio::spawn(update_user(context, identity, role)).await;
    let user = updated.map_err(|error| Problem::unavailable(error.to_string()))??;
    let user = user.ok_or_else(|| {
        forbidden(format!(
            "{name} has no access: the claim `{claim}` grants no role"
        ))
    })?;
    let caller = auth.live.accounts().revalidate(&user.caller(&name));
    let caller =
        caller.ok_or_else(|| Problem::unavailable("the settings have changed; log in again"))?;
    LoginResponse::issue(&auth, caller).map(Json)
}

/// Stores what the provider says now, or deletes a user without a role. Any change ends the earlier tokens of that name.
async fn update_user(
    context: Context,
    identity: Identity,
    role: Option<UserRole>,
) -> Result<Option<User>, Problem> {
    let _editing = context.auth.live.edit().await;
    let (accounts, name) = (context.auth.live.accounts(), identity.user_name());
    let former = accounts.users.get(&name);
    let known = former.and_then(|it| it.sso.as_ref());
    let Some(role) = role else {
        if known.is_some_and(|it| it.subject == identity.subject) {
            store(&context, (USERS, &name), None::<&User>).await?;
        }
        return Ok(None);
    };
    // A user has no secret if the settings have changed since this login began.
    let is_unchanged = |user: &User| user.role == role && !user.token_secret.is_empty();
    if known == Some(&identity) && former.is_some_and(is_unchanged) {
        return Ok(former.cloned());
    }
    if former.is_none()
        && accounts
            .users
            .values()
            .filter(|it| it.sso.is_some())
            .count()
            >= USERS_MAX
    {
        let message =
            format!("single sign-on has {USERS_MAX} users; an administrator must delete some");
        return Err(Problem::new(ErrorCode::ExceedLimit, message));
    }
    let user = User {
        role,
        sso: Some(identity),
        ..User::default()
    };
    let user = user.with_password(String::new())?;
    store(&context, (USERS, &name), Some(&user)).await?;
    Ok(Some(user))
}
