//! How a task waits for a shard's bell.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd, RawFd};

use shard_runtime::Bell;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A bell as tokio wants it.
pub(crate) struct Notified(Bell);

impl AsRawFd for Notified {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl Notified {
    /// Has the current tokio runtime look after a bell.
    ///
    /// That it can be rung is of no interest here, and would wake the thread once more each time when it has been silenced.
    #[expect(
        deprecated,
        reason = "sound here: the bell owns its descriptor and never changes it"
    )]
    pub(crate) fn watch(notifier: Bell) -> io::Result<AsyncFd<Self>> {
        AsyncFd::with_interest(Self(notifier), Interest::READABLE)
    }

    /// Waits until somebody rings, and silences the bell.
    pub(crate) async fn wait(notifier: &AsyncFd<Self>) -> io::Result<()> {
        let mut ready = notifier.readable().await?;
        ready.get_inner().0.silence();
        ready.clear_ready();
        Ok(())
    }
}
