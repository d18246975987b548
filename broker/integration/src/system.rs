//! Locks, the clock, randomness and blocking calls.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// A poisoned lock is used as it is: no critical section here can leave its data half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The Unix time in nanoseconds.
pub(crate) fn now_ns() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(i64::MAX)
}

/// A seed for the random functions of rules.
pub(crate) fn seed() -> [u8; 32] {
    broker_control::random_bytes().expect("the system had randomness when the broker started")
}

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.to_string())?
}
