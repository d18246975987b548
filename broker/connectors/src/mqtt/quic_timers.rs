//! The timers of a QUIC connection, which follow the MQTT keep-alive.
//!
//! QUIC's idle timeout notices a dead link quickly only at the price of frequent pings. The bridge
//! has none, and limits how long sent data may stay unacknowledged, like `TCP_USER_TIMEOUT`.

use core::pin::Pin;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::task::Context;
use core::time::Duration;
use std::sync::Arc;

use quinn::{Connection, ConnectionError, MtuDiscoveryConfig, TransportConfig};
use tokio::time::{Instant, Sleep, sleep};

/// Leaves time for retransmissions, however short the keep-alive is.
const SHORTEST_ACK_TIMEOUT: Duration = Duration::from_secs(5);

/// The shortest idle timeout that a broker is assumed to have.
const SHORTEST_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a [`Watchdog`] reads the connection's counters.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Time between searches for a larger MTU, whose probes are full-sized packets.
const MTU_SEARCH_INTERVAL: Duration = Duration::from_hours(24);

/// The timer settings that a connector's connections share.
#[derive(Clone)]
pub(super) struct QuicTimers {
    ack_timeout: Duration,
    /// The broker's idle timeout, or 0 until it has ended a connection: quinn does not expose it.
    idle_timeout_ms: Arc<AtomicU64>,
}

impl QuicTimers {
    pub(super) fn new(keep_alive: Duration) -> Self {
        Self {
            ack_timeout: (keep_alive / 2).max(SHORTEST_ACK_TIMEOUT),
            idle_timeout_ms: Arc::default(),
        }
    }

    pub(super) fn config(&self) -> TransportConfig {
        let idle_timeout = Duration::from_millis(self.idle_timeout_ms.load(Relaxed));
        let mut mtu_discovery = MtuDiscoveryConfig::default();
        mtu_discovery.interval(MTU_SEARCH_INTERVAL);
        let mut config = TransportConfig::default();
        config
            .max_idle_timeout(None)
            .keep_alive_interval((!idle_timeout.is_zero()).then_some(idle_timeout / 3))
            .mtu_discovery_config(Some(mtu_discovery));
        config
    }

    pub(super) fn watch(&self, connection: Connection) -> Watchdog {
        let now = Instant::now();
        Watchdog {
            timers: self.clone(),
            connection,
            next_sample: Box::pin(sleep(SAMPLE_INTERVAL)),
            frames_sent: 0,
            stream_frames_sent: 0,
            stream_sent_at: now,
            stream_acks: 0,
            acks_received: 0,
            acknowledged_at: now,
            waiting_since: None,
        }
    }
}

/// Notices that the broker no longer acknowledges packets. It sends nothing itself.
pub(super) struct Watchdog {
    timers: QuicTimers,
    connection: Connection,
    next_sample: Pin<Box<Sleep>>,
    frames_sent: u64,
    stream_frames_sent: u64,
    stream_sent_at: Instant,
    /// The number of samples that saw acknowledgements while the stream was sending.
    stream_acks: u64,
    acks_received: u64,
    acknowledged_at: Instant,
    waiting_since: Option<Instant>,
}

impl Watchdog {
    /// Fails if the link counts as dead. `context` is woken for the next check.
    pub(super) fn check(&mut self, context: &mut Context<'_>) -> Result<(), String> {
        while self.next_sample.as_mut().poll(context).is_ready() {
            let (now, limit) = (Instant::now(), self.timers.ack_timeout);
            self.sample(now);
            if self.waiting_since.is_some_and(|since| now >= since + limit) {
                return Err(format!(
                    "connection lost: no acknowledgement within {limit:?}"
                ));
            }
            self.next_sample.as_mut().reset(now + SAMPLE_INTERVAL);
        }
        Ok(())
    }

    /// A counter that grows while the broker acknowledges stream data, and whether it has acknowledged all.
    pub(super) fn acknowledged(&mut self) -> (u64, bool) {
        let now = Instant::now();
        self.sample(now);
        let is_all = !self.is_sending(now) && self.waiting_since.is_none();
        (self.stream_acks, is_all)
    }

    /// quinn does not expose a stream's unacknowledged bytes, but it sends them until there are none.
    fn is_sending(&self, now: Instant) -> bool {
        now < self.stream_sent_at + SHORTEST_ACK_TIMEOUT
    }

    fn sample(&mut self, now: Instant) {
        let stats = self.connection.stats();
        let (sent, acks) = (
            stats.frame_tx.stream + stats.frame_tx.ping,
            stats.frame_rx.acks,
        );
        if stats.frame_tx.stream != self.stream_frames_sent {
            (self.stream_frames_sent, self.stream_sent_at) = (stats.frame_tx.stream, now);
        }
        if acks != self.acks_received {
            self.stream_acks += u64::from(self.is_sending(now));
            // If data is still outstanding, its retransmission starts the wait again.
            (self.acknowledged_at, self.waiting_since) = (now, None);
        } else if sent != self.frames_sent {
            self.waiting_since.get_or_insert(now);
        }
        (self.frames_sent, self.acks_received) = (sent, acks);
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if self.connection.close_reason() == Some(ConnectionError::TimedOut) {
            let idle = self.acknowledged_at.elapsed().max(SHORTEST_IDLE_TIMEOUT);
            let idle_ms = idle.as_millis().try_into().unwrap_or_default();
            // A connection that only receives overestimates it, so the shortest estimate counts.
            let shorter = |known| (known == 0 || idle_ms < known).then_some(idle_ms);
            _ = self
                .timers
                .idle_timeout_ms
                .try_update(Relaxed, Relaxed, shorter);
        }
    }
}
