//! Checking a caller again after it was authenticated: on another node, or later.

use core::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::StreamExt as _;
use tokio::time::sleep;

use super::ApiAuth;
use crate::auth::Caller;
use crate::request::{ErrorCode, Problem, time};

/// How long a stream goes on after its caller was revoked.
const STREAM_CHECK: Duration = Duration::from_secs(1);

impl ApiAuth {
    /// The same key or user with the rights that it has now; `None` if it is revoked.
    pub(super) fn current(&self, caller: &Caller) -> Option<Caller> {
        let (accounts, now) = (self.live.accounts(), time::now());
        if caller.is_user {
            return accounts.is_still(caller);
        }
        let in_file = self.keys.is_still(caller, now);
        in_file.or_else(|| accounts.keys.is_still(caller, now))
    }

    /// Refuses a caller that was revoked, or whose rights have changed, since it was authenticated.
    pub(crate) fn confirm(&self, caller: &Caller) -> Result<(), Problem> {
        let is_same = |now: Caller| (now.role, now.scopes) == (caller.role, caller.scopes);
        if caller.is_vouched_for() || self.current(caller).is_some_and(is_same) {
            return Ok(());
        }
        let message = "the API key or user is revoked, changed or unknown on this node";
        Err(Problem::new(ErrorCode::BadApiKeyOrSecret, message))
    }

    /// Ends a streamed response when its caller is revoked.
    pub(super) fn until_revoked(self, caller: Caller, response: Response) -> Response {
        if !response.status().is_success() {
            return response;
        }
        let revoked = async move {
            while self.confirm(&caller).is_ok() {
                sleep(STREAM_CHECK).await;
            }
        };
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(revoked)))
    }
}
