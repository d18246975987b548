//! One-time links that create an administrator, so that there is no default password.

use axum::{Extension, Json};
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::login::LoginResponse;
use super::users::check_new_name;
use super::{USERS, password, store};
use crate::audit::{AuditEntry, Log};
use crate::auth::{Caller, LINK_LIFETIME, Role, User, UserRole};
use crate::middleware::{ApiAuth, Peer};
use crate::request::{Audited, Body, ErrorCode, Problem, time};
use crate::routes::context::Context;

/// Whether the dashboard is set up
#[derive(Serialize, ToSchema)]
pub(crate) struct SetupState {
    /// True while there is no administrator
    required: bool,
}

/// The administrator that a setup link creates
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Setup {
    /// From the link
    token: String,
    username: String,
    /// 8 to 256 characters
    password: String,
}

impl Audited for Setup {}

/// A one-time link
#[derive(Serialize, ToSchema)]
pub(crate) struct SetupLink {
    /// To be appended to the dashboard's address
    path: String,
    /// Seconds for which it can be used
    expires_in: u64,
}

declare!(show_setup: access = Public, scope = None, cluster = Local);
/// Show whether the first administrator is still to be created. Needs no key
#[utoipa::path(get, path = "/setup", tag = "Login", security(()), responses((status = 200, body = SetupState)))]
pub(crate) async fn show_setup(Extension(auth): Extension<ApiAuth>) -> Json<SetupState> {
    let required = auth.live.accounts().administrators() == 0;
    Json(SetupState { required })
}

declare!(set_up: access = Public, scope = None, cluster = Local);
/// Create an administrator with a setup link's token, and log in. Needs no key
///
/// An existing user of that name becomes an administrator with the new password. All setup links end.
#[utoipa::path(post, path = "/setup", tag = "Login", request_body = Setup, security(()), responses((status = 200, body = LoginResponse)))]
pub(crate) async fn set_up(
    broker: BrokerHandle,
    Extension(auth): Extension<ApiAuth>,
    Peer(address): Peer,
    Body(setup): Body<Setup>,
) -> Result<Json<LoginResponse>, Problem> {
    let source_ip = address.map_or_else(String::new, |address| address.to_string());
    // A disconnect must not cancel this, or a used link would stay valid.
    let done = tokio::spawn(redeem(broker, auth, source_ip, setup)).await;
    done.map_err(|error| Problem::unavailable(error.to_string()))?
}

async fn redeem(
    broker: BrokerHandle,
    auth: ApiAuth,
    source_ip: String,
    setup: Setup,
) -> Result<Json<LoginResponse>, Problem> {
    let (_editing, started) = (auth.live.edit().await, time::now());
    let (links, name) = (auth.live.setup_links(), &*setup.username);
    links.revoke(|issuer| auth.reauthorize(issuer).is_err());
    if !links.is_valid(&setup.token, started) {
        let message = "the link is used or expired; `skein dashboard login` prints another";
        return Err(Problem::new(ErrorCode::BadUsernameOrPwd, message));
    }
    let former = auth.live.accounts().users.get(name).cloned();
    let former = former.filter(|user| user.sso.is_none());
    if former.is_none() {
        check_new_name(&auth, "username", name)?;
    }
    let user = User {
        role: UserRole::Administrator,
        ..former.unwrap_or_default()
    };
    let user = user.with_password(password::hashed("password", setup.password).await?)?;
    let context = Context {
        broker,
        auth: auth.clone(),
        caller: Caller::user(name, Role::Administrator, Caller::PREAUTHENTICATED),
        is_confirmed: false,
    };
    store(&context, (USERS, name), Some(&user)).await?;
    links.all().clear();
    auth.lockout.unlock(name);
    let entry = AuditEntry {
        source: name.to_owned(),
        source_ip,
        http_method: "POST".to_owned(),
        http_request: "/api/v5/setup".to_owned(),
        names: vec![name.to_owned()],
        more_names: 0,
        http_status_code: 200,
        operation_result: "success".to_owned(),
        duration_ms: time::now().0.saturating_sub(started.0),
        created_at: time::now().0,
    };
    auth.audit.record(Log::Changes, entry).await;
    LoginResponse::issue(&auth, user.caller(name)).map(Json)
}

declare!(issue_setup_link: access = Administrator, scope = Unrestricted, cluster = Local);
/// Issue a one-time link that creates an administrator or resets a password
#[utoipa::path(post, path = "/setup_links", tag = "Login", responses((status = 200, body = SetupLink)))]
pub(crate) async fn issue_setup_link(
    Context { auth, caller, .. }: Context,
) -> Result<Json<SetupLink>, Problem> {
    Ok(Json(SetupLink {
        path: auth.live.setup_links().issue(Some(caller), time::now())?,
        expires_in: LINK_LIFETIME.as_secs(),
    }))
}
