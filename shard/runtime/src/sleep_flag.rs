//! A flag that prevents lost wakeups between a ring's producer and its sleeping consumer.
//!
//! ```text
//! sleeper                         waker
//! 1 flag := true                  1 push to the ring
//! 2 fence                         2 fence
//! 3 poll the rings                3 flag? -> flag := false, wake
//! 4 nothing: sleep
//! ```
//!
//! The fences are totally ordered. If the sleeper's is first, the waker sees the flag; if it is the
//! waker's, the sleeper sees what is in the ring. In both cases the item is handled.
//!
//! Another shard also sets its bit in a doorbell word, so that the sleeper polls only the rings that are in use. The sleeper
//! takes the bits before step 1. In step 3 it polls their rings, and checks that no bit has been set again.

use crate::atomic::{AtomicBool, AtomicU64, Ordering, fence};

/// Whether a thread sleeps, or is about to. Aligned to avoid false sharing.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct SleepFlag {
    is_sleeping: AtomicBool,
    doorbell: AtomicU64,
}

impl SleepFlag {
    pub(crate) fn new() -> Self {
        Self {
            is_sleeping: AtomicBool::new(false),
            doorbell: AtomicU64::new(0),
        }
    }

    /// Sets the flag. The caller must poll its rings again before it sleeps.
    pub(crate) fn announce(&self) {
        self.is_sleeping.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Clears the flag after waking.
    pub(crate) fn clear(&self) {
        self.is_sleeping.store(false, Ordering::Relaxed);
    }

    /// Sets a producer's bit. Call it after pushing, and before [`Self::take`].
    pub(crate) fn ring_doorbell(&self, bit: u64) {
        fence(Ordering::SeqCst);
        // A busy consumer leaves the bits set, so its producers only read this cache line.
        if self.doorbell() & bit == 0 {
            self.doorbell.fetch_or(bit, Ordering::AcqRel);
        }
    }

    /// The bits of the producers that have pushed since [`Self::take_doorbell`].
    pub(crate) fn doorbell(&self) -> u64 {
        self.doorbell.load(Ordering::Acquire)
    }

    /// Returns and clears those bits. Call it before [`Self::announce`].
    pub(crate) fn take_doorbell(&self) -> u64 {
        self.doorbell.swap(0, Ordering::AcqRel)
    }

    /// Call after pushing to a ring. If the flag is set, returns `true` to exactly one caller, which must wake the
    /// sleeper.
    pub(crate) fn take(&self) -> bool {
        fence(Ordering::SeqCst);
        self.is_sleeping.load(Ordering::Relaxed) && self.is_sleeping.swap(false, Ordering::AcqRel)
    }
}
