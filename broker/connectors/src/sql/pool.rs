//! A pool of connections that are opened on demand.

use core::num::NonZeroU8;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, SemaphorePermit};

/// A user takes a connection out and puts it back only if it is known to be usable. So a
/// cancelled request closes its connection, and the server rolls its transaction back.
#[derive(Debug)]
pub(crate) struct Pool<T> {
    idle: Mutex<Vec<T>>,
    size: usize,
    permits: Semaphore,
}

impl<T> Pool<T> {
    pub(crate) fn new(size: NonZeroU8) -> Self {
        Self {
            idle: Mutex::default(),
            size: size.get().into(),
            permits: Semaphore::new(size.get().into()),
        }
    }

    /// Waits until fewer than `size` batches run. Health checks do not wait.
    pub(crate) async fn admit(&self) -> SemaphorePermit<'_> {
        let permit = self.permits.acquire().await;
        permit.expect("the semaphore is never closed")
    }

    pub(crate) fn take(&self) -> Option<T> {
        self.idle().pop()
    }

    pub(crate) fn put(&self, connection: T) {
        let mut idle = self.idle();
        if idle.len() < self.size {
            idle.push(connection);
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<T>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
