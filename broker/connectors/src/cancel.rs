//! Ends a request on the server when its future is dropped.
//!
//! A database goes on with a request whose connection is closed. Each retry would add a session and, later, a copy of
//! the messages, which may also overwrite newer ones.

use core::ops::{Deref, DerefMut};
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use core::time::Duration;
use std::thread;

use async_trait::async_trait;
use broker_net::CANCEL_TIMEOUT;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

/// The guards and cancellations of this process.
static UNFINISHED: AtomicUsize = AtomicUsize::new(0);

/// What identifies a request on the server: its session or its ID.
#[async_trait]
pub(crate) trait Cancel: Send + 'static {
    /// Ends the request if it still runs, and returns when it has ended or the server is unreachable.
    async fn cancel(self);
}

/// The cancellations that are in progress. Each holds a receiver.
#[derive(Debug, Default)]
pub(crate) struct Cancellations(watch::Sender<()>);

impl Cancellations {
    /// Waits until the requests that were given up have ended, for at most [`CANCEL_TIMEOUT`] each.
    pub(crate) async fn wait(&self) {
        self.0.closed().await;
    }

    /// Cancels `request` when the result is dropped before [`Guard::finish`].
    pub(crate) fn guard<T: Cancel>(&self, request: T) -> Guard<'_, T> {
        UNFINISHED.fetch_add(1, Relaxed);
        Guard {
            request: Some((request, Unfinished)),
            cancellations: self,
        }
    }
}

/// A request that may be running.
pub(crate) struct Guard<'a, T: Cancel> {
    request: Option<(T, Unfinished)>,
    cancellations: &'a Cancellations,
}

impl<T: Cancel> Guard<'_, T> {
    /// The server has answered.
    pub(crate) fn finish(mut self) -> T {
        self.request.take().expect("it is taken only once").0
    }
}

impl<T: Cancel> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.request.as_ref().expect("it is not finished").0
    }
}

impl<T: Cancel> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.request.as_mut().expect("it is not finished").0
    }
}

impl<T: Cancel> Drop for Guard<'_, T> {
    fn drop(&mut self) {
        if let Some((request, unfinished)) = self.request.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let in_progress = self.cancellations.0.subscribe();
            runtime.spawn(async move {
                _ = timeout(CANCEL_TIMEOUT, request.cancel()).await;
                drop((in_progress, unfinished));
            });
        }
    }
}

/// Counts in [`UNFINISHED`].
struct Unfinished;

impl Drop for Unfinished {
    fn drop(&mut self) {
        UNFINISHED.fetch_sub(1, Relaxed);
    }
}

/// Blocks until all requests have ended, for at most a second. The process is about to exit.
pub(crate) fn wait_before_exit() {
    for _ in 0..100 {
        if UNFINISHED.load(Relaxed) == 0 {
            return;
        }
        thread::sleep(Duration::from_millis(10));
    }
}
