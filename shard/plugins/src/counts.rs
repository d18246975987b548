//! The metrics of a plugin.

use core::sync::atomic::{AtomicU64, Ordering};

/// What a plugin has done since it was loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Calls of hooks and functions.
    pub calls: u64,
    /// Those that trapped, exceeded a limit or gave an invalid answer.
    pub failures: u64,
    /// The plugin's own counters, in the order of [`crate::PluginSettings::counters`].
    pub own: Vec<u64>,
}

/// The counts of one instance, on cache lines of their own.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct Counters {
    pub(crate) calls: Counter,
    pub(crate) failures: Counter,
    pub(crate) own: Box<[Counter]>,
}

/// A counter that only the holder of its instance writes.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, amount: u64) {
        let sum = self.value().saturating_add(amount);
        self.0.store(sum, Ordering::Relaxed);
    }

    fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Counters {
    pub(crate) fn new(own: usize) -> Self {
        Self {
            calls: Counter::default(),
            failures: Counter::default(),
            own: (0..own).map(|_| Counter::default()).collect(),
        }
    }

    pub(crate) fn add_to(&self, counts: &mut Counts) {
        counts.calls += self.calls.value();
        counts.failures += self.failures.value();
        counts.own.resize(self.own.len(), 0);
        for (sum, counter) in counts.own.iter_mut().zip(&self.own) {
            *sum = sum.saturating_add(counter.value());
        }
    }
}
