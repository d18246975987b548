//! A pool of connections that are opened on demand.

use core::num::NonZeroU8;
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
}

/// A session in use. Unless it is [released](Lease::release), its request is cancelled and it is closed.
pub(crate) struct Lease<'a, T: Cancel> {
    /// It is dropped before the permit, so the next user waits for the cancellation.
    pub(crate) session: Guard<'a, T>,
    pool: &'a Pool<T>,
    _permit: SemaphorePermit<'a>,
}

impl<T> Pool<T> {
    pub(crate) fn new(size: NonZeroU8) -> Self {
        Self(Arc::new(Shared {
            idle: Mutex::default(),
            permits: Semaphore::new(size.get().into()),
            cancellations: Cancellations::default(),
        }))
    }

    /// Closes the idle sessions, and returns a pool that shares the limit with this one.
    pub(crate) fn reopen(&self) -> Self {
        self.idle().clear();
        Self(Arc::clone(&self.0))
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
