//! Congestion control with a minimum window.
//!
//! MQTT traffic is mostly application-limited, so the congestion window shrinks on each loss but
//! hardly grows. On a slightly lossy link it would stay at two datagrams, and messages would wait
//! for acknowledgements.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use quinn_proto::RttEstimator;
use quinn_proto::congestion::{
    Controller, ControllerFactory, ControllerMetrics, NewReno, NewRenoConfig,
};

/// `NewReno` (RFC 9002 section 7) with the initial window as a floor, which a client could also get
/// by reconnecting. Persistent congestion (section 7.6) suspends the floor until the window has
/// recovered.
#[derive(Clone)]
struct FlooredNewReno {
    reno: NewReno,
    floor_suspended: bool,
}

/// Creates a controller for each connection.
#[derive(Debug, Default)]
pub(crate) struct FlooredNewRenoFactory(Arc<NewRenoConfig>);

impl ControllerFactory for FlooredNewRenoFactory {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(FlooredNewReno {
            reno: NewReno::new(Arc::clone(&self.0), now, current_mtu),
            floor_suspended: false,
        })
    }
}

impl Controller for FlooredNewReno {
    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.reno.on_ack(now, sent, bytes, app_limited, rtt);
        self.floor_suspended &= self.reno.window() < self.reno.initial_window();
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
        self.floor_suspended |= is_persistent_congestion;
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.reno.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        if self.floor_suspended {
            self.reno.window()
        } else {
            self.reno.window().max(self.reno.initial_window())
        }
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = self.reno.metrics();
        metrics.congestion_window = self.window();
        metrics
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
