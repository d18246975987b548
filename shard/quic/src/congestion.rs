//! Congestion control: the algorithms of `quinn-proto`, with a floor and a ceiling on their window.

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn_proto::RttEstimator;
use quinn_proto::congestion::{
    BbrConfig, Controller, ControllerFactory, CubicConfig, NewRenoConfig,
};

/// Ten datagrams (RFC 9002 section 7.2).
const INITIAL_WINDOW_BYTES: u64 = 12_000;

/// The round-trip time from which [`CongestionControl::Auto`] selects BBR. On shorter paths `NewReno`
/// recovers quickly from a loss, and BBR's pauses to measure the round-trip time only add latency.
const BBR_FROM_RTT: Duration = Duration::from_millis(20);

/// Queueing delay above which the ceiling halves in each round trip. It is well above the jitter of a
/// mobile network.
const QUEUE_DELAY_TARGET: Duration = Duration::from_millis(500);

/// One lost byte for this many acknowledged ones counts as random loss, which the ceiling ignores.
const ACKNOWLEDGED_PER_RANDOM_LOSS: u64 = 16;

/// Round trips after an overflow in which the ceiling grows slowly.
const SLOW_GROWTH_ROUND_TRIPS: u32 = 16;

thread_local! {
    /// Set within [`without_window`]. `quinn-proto` gives no mutable access to a connection's controller.
    static IS_UNLIMITED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `transmit` without congestion control. While stream data waits, `quinn-proto` holds back `CONNECTION_CLOSE` too, and a
/// closed connection's window never opens again.
pub(crate) fn without_window<T>(transmit: impl FnOnce() -> T) -> T {
    IS_UNLIMITED.set(true);
    let result = transmit();
    IS_UNLIMITED.set(false);
    result
}

/// A congestion control algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CongestionControl {
    /// `NewReno` until the first loss, and then BBR except on a local network.
    Auto,
    /// BBR version 1, which tolerates random loss.
    Bbr,
    /// CUBIC (RFC 8312).
    Cubic,
    /// `NewReno` (RFC 9002 section 7).
    NewReno,
}

impl CongestionControl {
    fn start(self, window: u64, rtt: &RttEstimator, now: Instant, mtu: u16) -> Box<dyn Controller> {
        match self {
            Self::Bbr => {
                let mut config = BbrConfig::default();
                // The default of 200 datagrams would occupy a 2G link for most of a minute.
                config.initial_window(window);
                let mut bbr = Arc::new(config).build(now, mtu);
                // Its first ACK starts 200 ms of ProbeRTT. The round-trip time is already known, so
                // an empty ACK puts that pause in the past.
                let past = now.checked_sub(Duration::from_millis(200)).unwrap_or(now);
                bbr.on_ack(past, past, 0, false, rtt);
                bbr.on_end_acks(past, 0, false, None);
                bbr
            }
            Self::Cubic => Arc::new(CubicConfig::default()).build(now, mtu),
            Self::Auto | Self::NewReno => Arc::new(NewRenoConfig::default()).build(now, mtu),
        }
    }
}

impl ControllerFactory for CongestionControl {
    fn build(self: Arc<Self>, _now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(BoundedController {
            algorithm: *self,
            running: None,
            selected: *self,
            has_lost: false,
            base_rtt: Duration::MAX,
            ceiling_bytes: INITIAL_WINDOW_BYTES,
            excess_loss_bytes: 0,
            overflowed_at: None,
            mtu,
            floor_suspended: false,
        })
    }
}

/// The congestion controller of one path.
///
/// The initial window is a floor, which a client could also get by reconnecting. MQTT traffic is
/// mostly application-limited, so occasional loss would otherwise pin the window at two datagrams.
struct BoundedController {
    algorithm: CongestionControl,
    /// `None` until the sender first fills the window, so that quiet connections stay small.
    running: Option<Box<dyn Controller>>,
    /// The algorithm of `running`.
    selected: CongestionControl,
    /// Whether a packet was lost since the sender first filled the window.
    has_lost: bool,
    /// The round-trip time without a queue. Unlike [`RttEstimator::min`], it can rise.
    base_rtt: Duration,
    /// A ceiling that keeps the link's buffer short. Without it, all algorithms fill a deep buffer, in
    /// which urgent packets cannot overtake, and BBR keeps overflowing a shallow one.
    ceiling_bytes: u64,
    /// A leaky bucket of the bytes lost beyond random loss. It fills when the link's buffer overflows.
    excess_loss_bytes: u64,
    /// When an overflow or ECN mark last lowered the ceiling, which happens once per round trip.
    overflowed_at: Option<Instant>,
    mtu: u16,
    /// Set from persistent congestion (RFC 9002 section 7.6) or a long queue until the window has recovered.
    floor_suspended: bool,
}

impl BoundedController {
    /// The algorithm that suits the path now.
    fn select(&self, rtt: &RttEstimator) -> CongestionControl {
        // BBR sizes its window by `rtt.min()`, which is useless once the path has become longer.
        let is_current = self.base_rtt <= rtt.min() + QUEUE_DELAY_TARGET;
        // BBR pauses for 200 ms every 10 s, even after idling, so it only pays off with loss.
        let suits_bbr = self.has_lost && is_current && rtt.min() >= BBR_FROM_RTT;
        if self.algorithm == CongestionControl::Auto && suits_bbr {
            CongestionControl::Bbr
        } else {
            self.algorithm
        }
    }

    fn minimum_window(&self) -> u64 {
        2 * u64::from(self.mtu)
    }

    fn floor(&self) -> u64 {
        let minimum = self.minimum_window();
        if self.floor_suspended {
            minimum
        } else {
            minimum.max(INITIAL_WINDOW_BYTES)
        }
    }
}

impl Controller for BoundedController {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        if let Some(running) = &mut self.running {
            running.on_sent(now, bytes, last_packet_number);
        }
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        let sample = now.saturating_duration_since(sent);
        self.base_rtt = self.base_rtt.min(sample);
        let selected = self.select(rtt);
        if !app_limited && (self.running.is_none() || selected != self.selected) {
            // `NewReno` does not grow for packets that were sent before it started.
            let start = sent.checked_sub(Duration::from_nanos(1)).unwrap_or(sent);
            self.running = Some(selected.start(self.window(), rtt, start, self.mtu));
            self.selected = selected;
        }
        let Some(running) = &mut self.running else {
            return;
        };
        running.on_ack(now, sent, bytes, app_limited, rtt);
        let tolerated = bytes / ACKNOWLEDGED_PER_RANDOM_LOSS;
        self.excess_loss_bytes = self.excess_loss_bytes.saturating_sub(tolerated);
        self.overflowed_at
            .take_if(|at| sent > *at + rtt.get() * SLOW_GROWTH_ROUND_TRIPS);
        if sample > self.base_rtt + QUEUE_DELAY_TARGET {
            if self.floor_suspended && self.ceiling_bytes <= self.minimum_window() {
                // Two datagrams make no queue, so the delay is the path's own.
                self.base_rtt = sample;
            }
            self.ceiling_bytes = self.window().saturating_sub(bytes / 2);
            self.floor_suspended |= !app_limited;
        } else if !app_limited {
            // Double in each round trip, or after an overflow grow by 6 %.
            let growth = self.overflowed_at.map_or(bytes, |_| bytes / 16);
            self.ceiling_bytes = self.ceiling_bytes.max(self.floor()) + growth;
        }
        self.floor_suspended = self.floor_suspended && self.window() < INITIAL_WINDOW_BYTES;
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_acknowledged: Option<u64>,
    ) {
        if let Some(running) = &mut self.running {
            running.on_end_acks(now, in_flight, app_limited, largest_acknowledged);
        }
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        if self.running.is_some() && self.overflowed_at.is_none_or(|at| sent > at) {
            self.excess_loss_bytes += lost_bytes;
            let is_ecn_mark = lost_bytes == 0;
            self.has_lost |= !is_ecn_mark;
            if is_ecn_mark || self.excess_loss_bytes > INITIAL_WINDOW_BYTES {
                self.excess_loss_bytes = 0;
                self.overflowed_at = Some(now);
                self.ceiling_bytes = self.window() * 7 / 10;
            }
        }
        if let Some(running) = &mut self.running {
            running.on_congestion_event(now, sent, is_persistent_congestion, lost_bytes);
        }
        if is_persistent_congestion {
            self.floor_suspended = true;
            self.overflowed_at = None;
            self.ceiling_bytes = self.floor();
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        if let Some(running) = &mut self.running {
            running.on_mtu_update(mtu);
        }
    }

    fn window(&self) -> u64 {
        if IS_UNLIMITED.get() {
            // Above `u32::MAX`, pacing is off too.
            return 1 << 32;
        }
        let window = self.running.as_ref().map_or(0, |running| running.window());
        window.min(self.ceiling_bytes).max(self.floor())
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            running: self.running.as_ref().map(|running| running.clone_box()),
            ..*self
        })
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW_BYTES
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
