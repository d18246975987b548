//! Waiting asynchronously on the eventfd through which shards wake other threads.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd, RawFd};

use shard_runtime::Notifier;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Adapts the eventfd for [`AsyncFd`].
#[derive(Debug)]
pub struct Notified(Notifier);

impl AsRawFd for Notified {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl Notified {
    /// Registers the eventfd with the current tokio runtime.
    ///
    /// Only for readability: interest in writability would cause a spurious wake-up after every reset.
    ///
    /// # Errors
    ///
    /// If the kernel refuses the registration.
    #[expect(
        deprecated,
        reason = "sound here: the notifier owns its descriptor and never changes it"
    )]
    pub fn watch(notifier: Notifier) -> io::Result<AsyncFd<Self>> {
        AsyncFd::with_interest(Self(notifier), Interest::READABLE)
    }

    /// Waits for a notification, and resets the eventfd.
    pub(crate) async fn wait(notifier: &AsyncFd<Self>) -> io::Result<()> {
        let mut ready = notifier.readable().await?;
        ready.get_inner().0.reset();
        ready.clear_ready();
        Ok(())
    }
}
