//! Congestion control with a minimum window.
//!
//! A congestion window shrinks on loss and grows only while it is full, which a low-rate client
//! never achieves. After a few losses its messages would wait for acknowledgements, unlike over
//! TCP, and distort the measurement of the broker.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use quinn_proto::RttEstimator;
use quinn_proto::congestion::{Controller, ControllerFactory, NewReno, NewRenoConfig};

/// Creates the congestion controller of each connection.
#[derive(Default)]
pub(super) struct MinimumWindowFactory(Arc<NewRenoConfig>);

impl ControllerFactory for MinimumWindowFactory {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(MinimumWindow {
            reno: NewReno::new(Arc::clone(&self.0), now, current_mtu),
            is_recovering: false,
        })
    }
}

/// `NewReno` (RFC 9002 section 7) with the initial window as a floor, except after persistent
/// congestion (section 7.6).
#[derive(Clone)]
struct MinimumWindow {
    reno: NewReno,
    /// Set from persistent congestion until the window regains its initial size.
    is_recovering: bool,
}

impl Controller for MinimumWindow {
    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.reno.on_ack(now, sent, bytes, app_limited, rtt);
        self.is_recovering &= self.reno.window() < self.initial_window();
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        self.reno
            .on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
        self.is_recovering |= is_persistent_congestion;
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.reno.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        let least = if self.is_recovering {
            0
        } else {
            self.initial_window()
        };
        self.reno.window().max(least)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.reno.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_persistent_congestion_shrinks_the_initial_window() {
        let start = crate::clock::start();
        let at = |second| start + Duration::from_secs(second);
        let mut window = Arc::new(MinimumWindowFactory::default()).build(start, 1200);
        let first = window.window();
        for second in 1..=10 {
            window.on_congestion_event(at(second), at(second), false, 1200);
        }
        assert_eq!(window.window(), first);
        window.on_congestion_event(at(11), at(11), true, 1200);
        assert_eq!(window.window(), 2400);
    }
}
