//! Waking a driver from another thread.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::sys::eventfd::EventFd;

/// Wakes a blocked driver from any thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Waker {
    pub(crate) descriptor: Arc<EventFd>,
    /// A duplicate of the driver's ring descriptor, for ring messages. `None` with epoll.
    pub(crate) ring: Option<Arc<OwnedFd>>,
}

impl Waker {
    /// Wakes the driver; one system call. The driver reports [`crate::Event::Woken`], once or more.
    ///
    /// Has no effect if the driver has been dropped.
    pub fn wake(&self) {
        // Fails only if the eventfd counter overflows, after 2^64 wake-ups.
        _ = self.descriptor.write(1);
    }
}
