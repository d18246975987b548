//! Checking a caller again after it was authenticated: on another node, or later.

use core::time::Duration;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::ApiAuth;
use crate::auth::Caller;
use crate::operation::Declaration;
use crate::request::{ErrorCode, Problem, time};

/// The longest that a stream continues after its caller is revoked.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Middleware that checks the caller again at the end of the request body, and during a stream that asks for it.
///
/// A client can hold back its body for any length of time, and so outlast the revocation of its key.
pub(crate) async fn enforce_revocation(
    State(auth): State<ApiAuth>,
    request: Request,
    next: Next,
) -> Response {
    let Some(caller) = request.extensions().get::<Caller>().cloned() else {
        return next.run(request).await;
    };
    let declaration = request.extensions().get::<Declaration>();
    if declaration.is_some_and(|it| it.ends_on_revocation) {
        let response = next.run(request).await;
        return auth.until_revoked(caller, response);
    }
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let (sender, mut refusal) = oneshot::channel::<Problem>();
    let check = stream::once(async move {
        if let Err(problem) = auth.reauthorize(&caller) {
            _ = sender.send(problem);
            return Err(axum::Error::new("the caller is revoked"));
        }
        Ok(Bytes::new())
    });
    let request = request.map(|body| Body::from_stream(body.into_data_stream().chain(check)));
    let response = next.run(request).await;
    // The handler reports an unreadable body, which hides the cause.
    match refusal.try_recv() {
        Ok(problem) => problem.into_response(),
        Err(_) => response,
    }
}

impl ApiAuth {
    /// The same key or user with the rights that it has now; `None` if it is revoked.
    pub(super) fn revalidate(&self, caller: &Caller) -> Option<Caller> {
        let (accounts, now) = (self.live.accounts(), time::now());
        if caller.is_user {
            return accounts.revalidate(caller);
        }
        let in_file = self.keys.revalidate(caller, now);
        in_file.or_else(|| accounts.keys.revalidate(caller, now))
    }

    /// Refuses a caller that was revoked, or whose rights have changed, since it was authenticated.
    pub(crate) fn reauthorize(&self, caller: &Caller) -> Result<(), Problem> {
        let is_same = |now: Caller| {
            (now.role, now.scopes, &now.tenant) == (caller.role, caller.scopes, &caller.tenant)
        };
        if caller.is_preauthenticated() || self.revalidate(caller).is_some_and(is_same) {
            return Ok(());
        }
        let message = "the API key or user is revoked, changed or unknown on this node";
        Err(Problem::new(ErrorCode::BadApiKeyOrSecret, message))
    }

    /// Returns when the caller is revoked.
    pub(crate) async fn revoked(&self, caller: &Caller) {
        while self.reauthorize(caller).is_ok() {
            sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Ends a streamed response when its caller is revoked.
    fn until_revoked(self, caller: Caller, response: Response) -> Response {
        if !response.status().is_success() {
            return response;
        }
        let revoked = async move { self.revoked(&caller).await };
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(revoked)))
    }
}
