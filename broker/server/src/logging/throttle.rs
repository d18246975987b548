//! Rate limits log records per call site.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, Filter};

/// Records per call site and [`WINDOW`]. More: dropped and counted.
const RECORDS_MAX: u32 = 200;

const WINDOW: Duration = Duration::from_secs(10);

/// A filter that limits records at INFO and above; DEBUG and TRACE always pass. Clones share state.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Keyed by file and line, so bounded by the number of call sites.
    all: BTreeMap<(&'static str, u32), Window>,
    dropped: u64,
}

/// The current window of one call site.
#[derive(Debug)]
struct Window {
    since: Instant,
    count: u32,
}

impl Throttle {
    /// Records dropped since startup.
    pub(super) fn dropped(&self) -> u64 {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.dropped
    }

    /// Counts a record, and returns whether it is within the limit.
    fn admits(&self, call_site: (&'static str, u32), now: Instant) -> bool {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = || Window {
            since: now,
            count: 0,
        };
        let window = state.all.entry(call_site).or_insert_with(fresh);
        if now.duration_since(window.since) >= WINDOW {
            *window = fresh();
        }
        window.count = window.count.saturating_add(1);
        let passes = window.count <= RECORDS_MAX;
        state.dropped += u64::from(!passes);
        passes
    }
}

impl<S> Filter<S> for Throttle {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO {
            return true;
        }
        let location = (metadata.file(), metadata.line());
        let (Some(file), Some(line)) = location else {
            return true;
        };
        self.admits((file, line), Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_site_is_muted_until_its_window_ends() {
        let throttle = Throttle::default();
        let start = Instant::now();
        let passed = (0..RECORDS_MAX + 7).filter(|_| throttle.admits(("a.rs", 1), start));
        assert_eq!(passed.count(), RECORDS_MAX as usize);
        assert!(throttle.admits(("a.rs", 2), start));
        assert_eq!(throttle.dropped(), 7);
        assert!(throttle.admits(("a.rs", 1), start + WINDOW));
    }
}
