//! Detects a path on which connections open but do not last, such as one that loses all large packets.

use core::time::Duration;

use crate::map::Incarnation;

/// The number of successive losses from which a path is flapping.
const LOSSES_MIN: u8 = 3;

/// For how many timeouts a loss makes a path lossy. That outlasts the longest exclusion, during which the path is mostly idle.
const LOSSY_TIMEOUTS: u32 = 256;

/// The recently lost connections to one node. Times are measured from any fixed instant.
#[derive(Clone, Copy, Debug)]
pub struct FlapDetector {
    timeout: Duration,
    incarnation: Option<Incarnation>,
    losses: u8,
    lost_at: Duration,
    /// Whether all connections have been open since the last loss.
    was_connected: bool,
}

impl FlapDetector {
    /// `timeout` is the time after which a hung connection is closed.
    #[must_use]
    pub const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            incarnation: None,
            losses: 0,
            lost_at: Duration::ZERO,
            was_connected: false,
        }
    }

    /// Forgets the losses if the node has restarted.
    pub fn set_incarnation(&mut self, incarnation: Incarnation) {
        if self.incarnation.replace(incarnation) != Some(incarnation) {
            self.losses = 0;
        }
    }

    /// Records that all connections to the node are open, which ends an outage.
    pub const fn record_connected(&mut self) {
        self.was_connected = true;
    }

    /// Records a lost connection. An outage counts once, however many it breaks, and so do outages at about the same time.
    pub fn record_loss(&mut self, now: Duration) {
        if !core::mem::take(&mut self.was_connected) {
            return;
        }
        // A connection hangs only from its next large packet, so the losses can be more than two timeouts apart.
        let recent = self.losses_within(3, now);
        if recent == 0 || now >= self.lost_at + self.timeout * 4 / 5 {
            (self.losses, self.lost_at) = (recent.saturating_add(1), now);
        }
    }

    /// Whether the node counts as unreachable even while all connections are open.
    #[must_use]
    pub fn is_flapping(&self, now: Duration) -> bool {
        self.losses_within(2, now) >= LOSSES_MIN
    }

    /// Whether a connection to the node's current process was lost recently.
    #[must_use]
    pub fn is_lossy(&self, now: Duration) -> bool {
        self.losses > 0 && now < self.lost_at + self.timeout * LOSSY_TIMEOUTS
    }

    fn losses_within(&self, timeouts: u32, now: Duration) -> u8 {
        if now < self.lost_at + self.timeout * timeouts {
            self.losses
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(losses_s: &[u64]) -> FlapDetector {
        let mut detector = FlapDetector::new(Duration::from_secs(3));
        detector.set_incarnation(Incarnation(1));
        for at in losses_s {
            detector.record_connected();
            detector.record_loss(Duration::from_secs(*at));
        }
        detector
    }

    #[test]
    fn one_loss_makes_a_path_lossy_for_longer_than_any_exclusion() {
        assert!(!after(&[]).is_lossy(Duration::ZERO));
        assert!(after(&[0]).is_lossy(Duration::from_secs(3 * 129)));
        assert!(!after(&[0]).is_lossy(Duration::from_hours(1)));
    }

    #[test]
    fn the_losses_of_one_outage_count_once() {
        let mut detector = after(&[12]);
        for at in [15, 18] {
            detector.record_loss(Duration::from_secs(at));
        }
        assert!(!detector.is_flapping(Duration::from_secs(20)));
    }

    #[test]
    fn only_successive_losses_of_one_process_are_flapping() {
        let now = Duration::from_secs(20);
        assert!(!after(&[19, 19, 20, 20]).is_flapping(now));
        assert!(!after(&[5, 17, 20]).is_flapping(now));
        assert!(!after(&[8, 11, 14]).is_flapping(now));
        assert!(after(&[9, 16, 19]).is_flapping(now));
        let mut detector = after(&[12, 15, 18]);
        detector.set_incarnation(Incarnation(1));
        assert!(detector.is_flapping(now));
        detector.set_incarnation(Incarnation(2));
        assert!(!detector.is_flapping(now));
    }
}
