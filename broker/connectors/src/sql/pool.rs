//! A pool of connections that are opened on demand.

use core::num::NonZeroU8;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::cancel::{Cancel, Cancellations, Guard};

/// At most `size` sessions exist on the server, including those of health checks and of requests that were given up.
///
/// Dropping it closes the idle ones.
pub(crate) struct Pool<T>(Arc<Shared<T>>);

struct Shared<T> {
    idle: Mutex<Vec<T>>,
    permits: Semaphore,
    cancellations: Cancellations,
    /// Whether the last lease that has ended was released, and no health check has begun since.
    is_answering: AtomicBool,
}

/// A session in use. Unless it is [released](Lease::release), its request is cancelled and it is closed.
pub(crate) struct Lease<'a, T: Cancel> {
    /// It is dropped before the permit, so the next user waits for the cancellation.
    pub(crate) session: Guard<'a, T>,
    pool: &'a Pool<T>,
    unanswered: Unanswered<'a>,
    _permit: SemaphorePermit<'a>,
}

/// Clears [`Shared::is_answering`] when it is dropped.
struct Unanswered<'a>(&'a AtomicBool);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.store(false, Relaxed);
    }
}

impl<T> Pool<T> {
    pub(crate) fn new(size: NonZeroU8) -> Self {
        Self(Arc::new(Shared {
            idle: Mutex::default(),
            permits: Semaphore::new(size.get().into()),
            cancellations: Cancellations::default(),
            is_answering: AtomicBool::new(false),
        }))
    }

    /// Closes the idle sessions, and returns a pool that shares the limit with this one.
    pub(crate) fn reopen(&self) -> Self {
        self.idle().clear();
        Self(Arc::clone(&self.0))
    }

    /// Whether a health check passes without a session: requests use all of them, and the last one got its response.
    ///
    /// Otherwise the caller takes a lease. Checks wait for each other.
    pub(crate) fn skips_check(&self) -> bool {
        let is_busy = self.0.permits.available_permits() == 0;
        self.0.is_answering.fetch_and(is_busy, Relaxed) && is_busy
    }

    fn idle(&self) -> MutexGuard<'_, Vec<T>> {
        self.0.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Cancel> Pool<T> {
    /// Waits for its turn, and takes an idle session that `is_open`, or else a new one from `open`.
    pub(crate) async fn lease<E>(
        &self,
        is_open: fn(&T) -> bool,
        open: impl Future<Output = Result<T, E>>,
    ) -> Result<Lease<'_, T>, E> {
        let permit = self.0.permits.acquire().await;
        let permit = permit.expect("the semaphore is never closed");
        let unanswered = Unanswered(&self.0.is_answering);
        self.0.cancellations.wait().await;
        self.idle().retain(is_open);
        let idle = self.idle().pop();
        let session = match idle {
            Some(session) => session,
            None => open.await?,
        };
        Ok(Lease {
            session: self.0.cancellations.guard(session),
            pool: self,
            unanswered,
            _permit: permit,
        })
    }
}

impl<T> Drop for Pool<T> {
    fn drop(&mut self) {
        self.idle().clear();
    }
}

impl<T: Cancel> Lease<'_, T> {
    /// Returns a session that is known to be usable.
    pub(crate) fn release(self) {
        self.pool.idle().push(self.session.finish());
        drop(self.unanswered);
        self.pool.0.is_answering.store(true, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use core::future::ready;

    use async_trait::async_trait;
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// A session whose request ends when the sender is dropped.
    struct Session(oneshot::Receiver<()>);

    #[async_trait]
    impl Cancel for Session {
        async fn cancel(self) {
            _ = self.0.await;
        }
    }

    #[tokio::test]
    async fn a_health_check_waits_for_no_request_until_one_is_given_up() {
        let pool = Pool::new(NonZeroU8::MIN);
        let lease = || pool.lease(|_| true, ready(Ok::<_, ()>(Session(oneshot::channel().1))));
        assert!(!pool.skips_check());
        let check = lease().await.unwrap();
        assert!(!pool.skips_check());
        check.release();
        let request = lease().await.unwrap();
        assert!(pool.skips_check());
        drop(request);
        let _retry = lease().await.unwrap();
        assert!(!pool.skips_check());
    }

    #[tokio::test]
    async fn a_request_that_was_given_up_keeps_its_place_until_it_ends() {
        let first = Pool::new(NonZeroU8::MIN);
        let (running, end) = oneshot::channel();
        let lease = first.lease(|_| true, ready(Ok::<_, ()>(Session(end))));
        let lease = lease.await.unwrap();
        let second = first.reopen();
        let next = || second.lease(|_| true, ready(Ok::<_, ()>(Session(oneshot::channel().1))));
        assert!(next().now_or_never().is_none());
        drop(lease);
        tokio::task::yield_now().await;
        assert!(next().now_or_never().is_none());
        drop(running);
        next().await.unwrap().release();
        assert!(second.lease(|_| true, ready(Err(()))).await.is_ok());
    }
}
