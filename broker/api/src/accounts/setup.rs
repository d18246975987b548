//! One-time links that create an administrator, so that there is no default password.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::extract::State;
use axum::{Extension, Json};
use broker_control::Desk;
use serde::{Deserialize, Serialize};
use store_model::UnixMillis;
use utoipa::ToSchema;

use super::token::later;
use super::users::check_new_name;
use super::{USERS, User, UserRole, password, random, store};
use crate::audit::{About, AuditEntry};
use crate::guard::{Door, Peer};
use crate::input::Body;
use crate::keys::{Role, hash};
use crate::login::Pass;
use crate::problem::{ErrorCode, Problem};
use crate::time;

/// How long a link can be used.
const LINK_LIFETIME: Duration = Duration::from_hours(24);

/// Unused links. Full: the oldest ends.
const LINKS_MAX: usize = 16;

/// The hashes of unused tokens, with their expiry. They end with the process.
#[derive(Debug, Default)]
pub(crate) struct SetupLinks(Mutex<VecDeque<([u8; 32], UnixMillis)>>);

impl SetupLinks {
    /// The path of a new link. The token is its fragment, which browsers do not send.
    pub(crate) fn issue(&self, now: UnixMillis) -> Result<String, Problem> {
        let token = hex::encode(random::<24>()?);
        let mut all = self.all();
        if all.len() >= LINKS_MAX {
            all.pop_front();
        }
        all.push_back((hash(token.as_bytes()), later(now, LINK_LIFETIME)));
        Ok(format!("/setup#token={token}"))
    }

    fn is_valid(&self, token: &str, now: UnixMillis) -> bool {
        let token = hash(token.as_bytes());
        self.all()
            .iter()
            .any(|(known, until)| *known == token && now < *until)
    }

    fn all(&self) -> MutexGuard<'_, VecDeque<([u8; 32], UnixMillis)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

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

impl About for Setup {}

/// A one-time link
#[derive(Serialize, ToSchema)]
pub(crate) struct SetupLink {
    /// To be appended to the dashboard's address
    path: String,
    /// Seconds for which it can be used
    expires_in: u64,
}

/// Show whether the first administrator is still to be created. Needs no key
#[utoipa::path(get, path = "/setup", tag = "Login", security(()), responses((status = 200, body = SetupState)))]
pub(crate) async fn show_setup(Extension(door): Extension<Door>) -> Json<SetupState> {
    let required = door.live.accounts().administrators() == 0;
    Json(SetupState { required })
}

/// Create an administrator with a setup link's token, and log in. Needs no key
///
/// An existing user of that name becomes an administrator with the new password. All setup links end.
#[utoipa::path(post, path = "/setup", tag = "Login", request_body = Setup, security(()), responses((status = 200, body = Pass)))]
pub(crate) async fn set_up(
    State(desk): State<Desk>,
    Extension(door): Extension<Door>,
    Peer(address): Peer,
    Body(setup): Body<Setup>,
) -> Result<Json<Pass>, Problem> {
    let source_ip = address.map_or_else(String::new, |address| address.to_string());
    // To its end also if the client hangs up, or a used link would stay valid.
    let done = tokio::spawn(redeem(desk, door, source_ip, setup)).await;
    done.map_err(|error| Problem::new(ErrorCode::ServiceUnavailable, error.to_string()))?
}

async fn redeem(
    desk: Desk,
    door: Door,
    source_ip: String,
    setup: Setup,
) -> Result<Json<Pass>, Problem> {
    let (_editing, begun) = (door.live.edit().await, time::now());
    let (links, name) = (door.live.setup_links(), &*setup.username);
    if !links.is_valid(&setup.token, begun) {
        let message = "the link is used or expired; `skein dashboard login` prints another";
        return Err(Problem::new(ErrorCode::BadUsernameOrPwd, message));
    }
    let former = door.live.accounts().users.get(name).cloned();
    if former.is_none() {
        check_new_name(&door, "username", name)?;
    }
    let user = User {
        role: UserRole::Administrator,
        ..former.unwrap_or_default()
    };
    let user = user.with_password(password::hashed("password", setup.password).await?)?;
    store(&desk, user.opened(name), (USERS, name), Some(&user)).await?;
    links.all().clear();
    door.lockout.unlock(name);
    let entry = AuditEntry {
        source: name.to_owned(),
        source_ip,
        http_method: "POST".to_owned(),
        http_request: "/api/v5/setup".to_owned(),
        names: vec![name.to_owned()],
        more_names: 0,
        http_status_code: 200,
        operation_result: "success".to_owned(),
        duration_ms: time::now().0.saturating_sub(begun.0),
        created_at: time::now().0,
    };
    door.audit.note(Role::Administrator, entry).await;
    Pass::issue(&door, user.opened(name)).map(Json)
}

/// Issue a one-time link that creates an administrator or resets a password
#[utoipa::path(post, path = "/setup_links", tag = "Login", responses((status = 200, body = SetupLink)))]
pub(crate) async fn issue_setup_link(
    Extension(door): Extension<Door>,
) -> Result<Json<SetupLink>, Problem> {
    Ok(Json(SetupLink {
        path: door.live.setup_links().issue(time::now())?,
        expires_in: LINK_LIFETIME.as_secs(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_expire_and_are_few() {
        let (links, now) = (SetupLinks::default(), UnixMillis(0));
        let issue = || links.issue(now).unwrap().replace("/setup#token=", "");
        let first = issue();
        assert!(links.is_valid(&first, now) && !links.is_valid("", now));
        assert!(!links.is_valid(&first, later(now, LINK_LIFETIME)));
        let others: Vec<_> = (0..LINKS_MAX).map(|_| issue()).collect();
        assert!(!links.is_valid(&first, now) && links.is_valid(&others[0], now));
    }
}
