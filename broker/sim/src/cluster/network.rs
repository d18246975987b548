//! The network between nodes: datagram loss, delay and partitions.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use store_memory::Rng;
use wire_message::Instant;

/// Source, destination and payload.
type Datagram = (usize, usize, Vec<u8>);

#[derive(Debug)]
pub(super) struct Network {
    /// Blocked directions.
    cuts: BTreeSet<(usize, usize)>,
    /// By the time of their arrival.
    datagrams: BTreeMap<(Instant, u64), Datagram>,
    count: u64,
    lost: u32,
    longest_delay: Duration,
}

impl Network {
    pub(super) const fn new(lost: u32, longest_delay: Duration) -> Self {
        Self {
            cuts: BTreeSet::new(),
            datagrams: BTreeMap::new(),
            count: 0,
            lost,
            longest_delay,
        }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.cuts.insert((from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Whether what one node sends reaches the other.
    pub(super) fn is_open(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&(from, to))
    }

    /// Draws the arrival time of data sent now.
    pub(super) fn arrival(&self, now: Instant, rng: &mut Rng) -> Instant {
        now + rng.delay(self.longest_delay)
    }

    pub(super) fn post(&mut self, datagram: Datagram, now: Instant, rng: &mut Rng) {
        if self.is_open(datagram.0, datagram.1) && !rng.chance(self.lost) {
            self.count += 1;
            let arrival = self.arrival(now, rng);
            self.datagrams.insert((arrival, self.count), datagram);
        }
    }

    /// The next datagram that has arrived.
    pub(super) fn arrived(&mut self, now: Instant) -> Option<Datagram> {
        let first = self.datagrams.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }
}
