//! Coming and going of those who ask with a token in place of a key.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use broker_control::Desk;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::accounts::authenticate;
use crate::audit::About;
use crate::guard::{Door, Peer, bearer};
use crate::input::Body;
use crate::keys::Opened;
use crate::problem::{ErrorCode, Problem};
use crate::scopes::Scope;
use crate::time;
use crate::tokens::LASTS;

/// Bytes of a body that anybody may send. More: 413.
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

impl About for Login {}

/// A bearer token
#[derive(Serialize, ToSchema)]
pub(crate) struct Pass {
    /// To be sent as `Authorization: Bearer ...`
    token: String,
    /// `administrator`, `publisher` or `viewer`
    role: &'static str,
    /// The token's scopes; missing: all
    #[serde(skip_serializing_if = "Option::is_none")]
    scopes: Option<Vec<&'static str>>,
    version: &'static str,
    /// Seconds until the token expires; for a key, counted from its last use
    expires_in: u64,
}

impl Pass {
    /// A new token for a user or a key.
    pub(crate) fn issue(door: &Door, opened: Opened) -> Result<Self, Problem> {
        let (role, scopes, accounts) = (opened.role.name(), opened.scopes, door.live.accounts());
        let signed = if opened.is_user {
            accounts.sign(&opened.name, time::now())?
        } else {
            None
        };
        let lifetime = signed.as_ref().map_or(LASTS, |_| accounts.token_lifetime);
        let token = signed.or_else(|| door.tokens.issue(opened, door.pace.now()));
        let none = || {
            Problem::new(
                ErrorCode::ServiceUnavailable,
                "the system's random number generator failed",
            )
        };
        Ok(Self {
            token: token.ok_or_else(none)?,
            role,
            scopes: (!scopes.are_all()).then(|| scopes.iter().map(Scope::name).collect()),
            version: env!("CARGO_PKG_VERSION"),
            expires_in: lifetime.as_secs(),
        })
    }
}

/// Get a token for a dashboard user's name and password, or for those of an API key
///
/// A user's token lasts for `dashboard.token_expired_time`. A key's token has the key's rights, and ends with the key, an hour
/// after its last use, or with the broker. A key has at most 100: the next replaces the least recently used.
#[utoipa::path(post, path = "/login", tag = "Login", request_body = Login, security(()), responses((status = 200, body = Pass)))]
pub(crate) async fn login(
    Extension(door): Extension<Door>,
    Peer(address): Peer,
    Body(Login { username, password }): Body<Login>,
) -> Result<Json<Pass>, Problem> {
    let accounts = door.live.accounts();
    let is_key = door.keys.contains(&username) || accounts.has_key(&username);
    let opened = if is_key && !accounts.has_user(&username) {
        door.open(address, &username, &password)?
    } else {
        authenticate(&door, address, &username, password).await?
    };
    let wrong = || Problem::new(ErrorCode::BadUsernameOrPwd, "wrong user name or password");
    let opened = opened.ok_or_else(wrong)?;
    door.pace.turn(&opened.name).await?;
    Pass::issue(&door, opened).map(Json)
}

/// Revoke the bearer token of this request
#[utoipa::path(post, path = "/logout", tag = "Login", responses((status = 204, description = "Revoked")))]
pub(crate) async fn logout(
    State(desk): State<Desk>,
    Extension(door): Extension<Door>,
    Extension(asker): Extension<Opened>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    let token =
        bearer(&headers).ok_or_else(|| Problem::bad_request("the request has no bearer token"))?;
    door.tokens.revoke(token);
    door.live.log_out(&desk, asker, token).await?;
    Ok(StatusCode::NO_CONTENT)
}
