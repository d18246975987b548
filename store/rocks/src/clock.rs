//! The wall clock offset last reported by a shard.

use arc_swap::ArcSwap;
use store_model::WallClock;

/// The clock with which the store's threads convert timestamps.
#[derive(Debug)]
pub(crate) struct SharedClock(ArcSwap<WallClock>);

impl SharedClock {
    pub(crate) fn new(clock: WallClock) -> Self {
        Self(ArcSwap::from_pointee(clock))
    }

    pub(crate) fn now(&self) -> WallClock {
        **self.0.load()
    }

    pub(crate) fn set(&self, clock: WallClock) {
        self.0.store(clock.into());
    }
}
