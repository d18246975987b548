//! What a shard's loop counts about itself.

mod times;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use shard_gateway::Counter;
use times::Tallies;
pub use times::TurnTimes;

use crate::GatewayFigures;
use crate::limits::GATEWAYS_MAX;

/// Turns of one shard's loop, and how many of them ended asleep; a shard that turns much more often
/// than it sleeps is busy.
///
/// Written by that shard alone, in cache lines of its own; anybody may read.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct Turns {
    taken: AtomicU64,
    sleeps: AtomicU64,
    handshakes: AtomicU64,
    handshakes_refused: AtomicU64,
    quic: QuicTallies,
    gateways: [[AtomicU64; Counter::ALL.len()]; GATEWAYS_MAX],
    times: Tallies,
    is_overloaded: AtomicBool,
}

/// What the QUIC listeners of a shard did besides keeping connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuicFigures {
    /// Handshakes begun.
    pub handshakes: u64,
    /// Handshakes that failed or took too long.
    pub handshakes_failed: u64,
    /// New clients turned away, because there were too many of them or too many handshakes.
    pub handshakes_refused: u64,
    /// New clients that had to prove their address first.
    pub retries: u64,
    /// Datagrams dropped on their way to another shard. Clients send them again.
    pub datagrams_dropped: u64,
}

#[derive(Debug, Default)]
struct QuicTallies {
    handshakes: AtomicU64,
    handshakes_failed: AtomicU64,
    handshakes_refused: AtomicU64,
    retries: AtomicU64,
    datagrams_dropped: AtomicU64,
}

impl Turns {
    /// What gateways have counted.
    #[must_use]
    pub fn gateways(&self) -> GatewayFigures {
        let read = |tally: &AtomicU64| tally.load(Ordering::Relaxed);
        GatewayFigures(self.gateways.each_ref().map(|row| row.each_ref().map(read)))
    }

    pub(crate) fn count_gateway(&self, gateway: usize, counter: Counter, more: usize) {
        add(&self.gateways[gateway][counter as usize], more as u64);
    }

    /// Turns since the start.
    #[must_use]
    pub fn turns(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    /// Times that the shard had nothing left to do and waited in the kernel.
    #[must_use]
    pub fn sleeps(&self) -> u64 {
        self.sleeps.load(Ordering::Relaxed)
    }

    /// How long turns took, which is how long clients wait until they are looked at.
    #[must_use]
    pub fn times(&self) -> TurnTimes {
        self.times.read()
    }

    /// Whether the shard takes no new clients because it can't keep up.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.is_overloaded.load(Ordering::Relaxed)
    }

    /// TLS handshakes that were answered.
    #[must_use]
    pub fn handshakes(&self) -> u64 {
        self.handshakes.load(Ordering::Relaxed)
    }

    /// TLS handshakes that were refused because too many waited.
    #[must_use]
    pub fn handshakes_refused(&self) -> u64 {
        self.handshakes_refused.load(Ordering::Relaxed)
    }

    /// What QUIC listeners count.
    #[must_use]
    pub fn quic(&self) -> QuicFigures {
        let read = |tally: &AtomicU64| tally.load(Ordering::Relaxed);
        QuicFigures {
            handshakes: read(&self.quic.handshakes),
            handshakes_failed: read(&self.quic.handshakes_failed),
            handshakes_refused: read(&self.quic.handshakes_refused),
            retries: read(&self.quic.retries),
            datagrams_dropped: read(&self.quic.datagrams_dropped),
        }
    }

    /// Sets all that QUIC listeners count but dropped datagrams.
    pub(crate) fn note_quic(&self, figures: QuicFigures) {
        let set = |tally: &AtomicU64, figure| tally.store(figure, Ordering::Relaxed);
        set(&self.quic.handshakes, figures.handshakes);
        set(&self.quic.handshakes_failed, figures.handshakes_failed);
        set(&self.quic.handshakes_refused, figures.handshakes_refused);
        set(&self.quic.retries, figures.retries);
    }

    pub(crate) fn count_dropped_datagram(&self) {
        add_one(&self.quic.datagrams_dropped);
    }

    pub(crate) fn count_handshake(&self) {
        add_one(&self.handshakes);
    }

    pub(crate) fn count_refused_handshake(&self) {
        add_one(&self.handshakes_refused);
    }

    /// Counts a turn that begins, and what the one before it took.
    pub(crate) fn count_turn(&self, former: Duration) {
        add_one(&self.taken);
        self.times.count(former);
    }

    pub(crate) fn note_overload(&self, is_overloaded: bool) {
        self.is_overloaded.store(is_overloaded, Ordering::Relaxed);
    }

    pub(crate) fn count_sleep(&self) {
        add_one(&self.sleeps);
    }
}

fn add_one(counter: &AtomicU64) {
    add(counter, 1);
}

/// Cheaper than an atomic addition, and right because there is one writer.
fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Ordering::Relaxed) + more, Ordering::Relaxed);
}
