//! A flag that prevents lost wakeups between a ring's producer and its sleeping consumer.
//!
//! ```text
//! sleeper                         waker
//! 1 flag := true                  1 push to the ring
//! 2 fence                         2 fence
//! 3 poll all the rings            3 flag? -> flag := false, wake
//! 4 nothing: sleep
//! ```
//!
//! The fences are totally ordered. If the sleeper's is first, the waker sees the flag; if it is the
//! waker's, the sleeper sees what is in the ring. In both cases the item is handled.

use crate::atomic::{AtomicBool, Ordering, fence};

/// Whether a thread sleeps, or is about to.
#[derive(Debug)]
pub(crate) struct SleepFlag(AtomicBool);

impl SleepFlag {
    pub(crate) fn new() -> Self {
        Self(AtomicBool::new(false))
    }

    /// Sets the flag. The caller must poll its rings again before it sleeps.
    pub(crate) fn announce(&self) {
        self.0.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Clears the flag after waking.
    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Relaxed);
    }

    /// Call after pushing to a ring. If the flag is set, returns `true` to exactly one caller, which must wake the
    /// sleeper.
    pub(crate) fn take(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.load(Ordering::Relaxed) && self.0.swap(false, Ordering::AcqRel)
    }
}
