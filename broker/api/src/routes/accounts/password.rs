//! Hashing and checking the passwords of users, off the control thread.

use core::net::IpAddr;
use core::ops::RangeInclusive;

use broker_access::{Password, hash_password};
use tokio::sync::Semaphore;

use crate::auth::{Caller, login_key, random};
use crate::middleware::ApiAuth;
use crate::request::{ErrorCode, Problem, run_blocking};

/// Allowed length of a new password.
const CHARACTERS: RangeInclusive<usize> = 8..=256;

/// Limits concurrent hashing. Full: the next request waits; the server's connection limit bounds the waiters.
static HASHING: Semaphore = Semaphore::const_new(1);

/// The Argon2id hash of a new password, which is in the body's `field`.
pub(super) async fn hashed(field: &str, password: String) -> Result<String, Problem> {
    if !CHARACTERS.contains(&password.chars().count()) {
        let (least, most) = CHARACTERS.into_inner();
        return Err(Problem::bad_request(format!(
            "`{field}` must have {least} to {most} characters"
        )));
    }
    let salt = random::<16>()?;
    let hash = run_hashing(move || hash_password(password.as_bytes(), &salt)).await?;
    hash.map_err(|error| Problem::bad_request(format!("`{field}`: {error}")))
}

/// The user with this name and password. An unknown name takes as long, and is locked out alike.
pub(crate) async fn authenticate(
    auth: &ApiAuth,
    address: Option<IpAddr>,
    name: &str,
    password: String,
) -> Result<Option<Caller>, Problem> {
    let accounts = auth.live.accounts();
    let (user, login_key) = (accounts.users.get(name), login_key(name, address));
    if !auth.lockout.attempt(
        login_key,
        user.is_some(),
        accounts.lockout,
        auth.limiter.now(),
    ) {
        let seconds = accounts.lockout.duration.as_secs();
        let message = format!("too many failed logins: locked out for up to {seconds} seconds");
        return Err(Problem::new(ErrorCode::TooManyRequests, message));
    }
    let stored = user.and_then(|user| Password::new(&user.password_hash).ok());
    let is_correct = run_hashing(move || {
        let Some(stored) = stored else {
            _ = hash_password(password.as_bytes(), &[0; 16]);
            return false;
        };
        stored.verify(password.as_bytes())
    });
    let is_correct = is_correct.await?;
    if is_correct {
        auth.lockout.succeed(login_key);
    }
    let caller = user.filter(|_| is_correct).map(|user| user.caller(name));
    // The password may have changed while it was checked.
    Ok(caller.and_then(|caller| auth.live.accounts().revalidate(&caller)))
}

async fn run_hashing<T: Send + 'static>(
    hash: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let permit = HASHING.acquire().await;
    run_blocking(move || {
        // Hold the permit until hashing ends, even if the client disconnects.
        let _permit = permit;
        Ok(hash())
    })
    .await
}
