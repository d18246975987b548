//! The window of a closed loop.

use core::ops::Range;

use wire_message::Instant;

/// Sliding window over the unconfirmed messages of one publisher.
///
/// Each delivery is one confirmation, as is the broker's acknowledgement for QoS 1 and 2. A slot is
/// released when its message and all earlier ones are fully confirmed.
#[derive(Debug)]
pub(crate) struct Window {
    /// Confirmation counts from `base` on, in a power-of-two ring indexed by sequence number.
    counts: Box<[u32]>,
    /// Maximum number of outstanding messages.
    size: u32,
    /// Confirmations that each message needs.
    needed: u32,
    /// The oldest message that is not confirmed.
    base: u32,
    /// The next sequence number to send.
    next: u32,
    /// Whether any message may be partially confirmed.
    has_partial: bool,
    /// When the window last moved.
    moved_at: Instant,
}

impl Window {
    pub(crate) fn new(messages: u32, needed: u32) -> Self {
        Self {
            counts: vec![0; messages.next_power_of_two() as usize].into_boxed_slice(),
            size: messages,
            needed,
            base: 0,
            next: 0,
            has_partial: false,
            moved_at: Instant::ZERO,
        }
    }

    /// Whether another message fits.
    pub(crate) fn has_room(&self) -> bool {
        self.room() > 0
    }

    /// How many messages fit.
    pub(crate) fn room(&self) -> u32 {
        self.size - (self.next - self.base)
    }

    /// Whether any message is outstanding.
    pub(crate) fn has_outstanding(&self) -> bool {
        self.base < self.next
    }

    /// Notes that the next `messages` were sent.
    pub(crate) fn sent(&mut self, messages: u32, now: Instant) {
        if self.base == self.next {
            self.moved_at = now;
        }
        self.next += messages;
    }

    /// Adds `count` confirmations to each of `sequences`. Returns whether slots were released.
    pub(crate) fn confirm(&mut self, sequences: Range<u32>, count: u32, now: Instant) -> bool {
        // Ignore late confirmations from before a reset.
        let first = sequences.start.max(self.base);
        let end = sequences.end.min(self.next);
        if first >= end {
            return false;
        }
        self.moved_at = now;
        let mask = self.counts.len() - 1;
        let before = self.base;
        if !self.has_partial && first == before && count >= self.needed {
            // Fast path: fully confirmed and in order.
            self.base = end;
            return true;
        }
        self.has_partial = true;
        for sequence in first..end {
            self.counts[sequence as usize & mask] += count;
        }
        while self.base < self.next {
            let oldest = &mut self.counts[self.base as usize & mask];
            if *oldest < self.needed {
                break;
            }
            *oldest = 0;
            self.base += 1;
        }
        self.has_partial = self.base < self.next;
        self.base > before
    }

    /// Whether messages are outstanding without progress since `earlier`.
    pub(crate) fn is_stalled_since(&self, earlier: Instant) -> bool {
        self.has_outstanding() && self.moved_at <= earlier
    }

    /// Abandons the outstanding messages.
    pub(crate) fn reset(&mut self) {
        self.counts.fill(0);
        self.has_partial = false;
        self.base = self.next;
    }

    /// Whether messages need no confirmation, so that only write completion paces the publisher.
    pub(crate) fn needs_no_confirmation(&self) -> bool {
        self.needed == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_secs(9);

    #[test]
    fn a_slot_is_released_when_the_oldest_message_is_confirmed() {
        let mut window = Window::new(2, 3);
        window.sent(1, NOW);
        window.sent(1, NOW);
        assert!(!window.has_room());
        assert!(!window.confirm(1..2, 3, NOW) && !window.has_room());
        assert!(!window.confirm(0..1, 2, NOW) && !window.has_room());
        assert!(window.confirm(0..1, 1, NOW));
        assert!(window.has_room() && !window.has_outstanding());
        // Released slots start without confirmations.
        window.sent(1, NOW);
        assert!(!window.confirm(2..3, 2, NOW) && window.confirm(2..3, 1, NOW));
    }

    #[test]
    fn a_window_has_its_size_whether_or_not_that_is_a_power_of_two() {
        for size in 1..20 {
            let mut window = Window::new(size, 1);
            for sequence in 0..100 {
                let mut sent = 0;
                while window.has_room() {
                    window.sent(1, NOW);
                    sent += 1;
                }
                assert_eq!(sent, if sequence == 0 { size } else { 1 });
                assert!(window.confirm(sequence..sequence + 1, 1, NOW));
            }
        }
    }

    #[test]
    fn only_outstanding_messages_are_confirmed() {
        let mut window = Window::new(4, 2);
        window.sent(4, NOW);
        assert!(!window.confirm(0..4, 1, NOW) && !window.has_room());
        assert!(window.confirm(0..3, 1, NOW) && window.room() == 3);
        window.sent(1, NOW);
        // Messages 0 to 2 are already confirmed, and 5 and 6 are unsent.
        assert!(window.confirm(0..7, 1, NOW) && window.room() == 3);
        assert!(window.confirm(4..5, 1, NOW) && !window.has_outstanding());
    }

    #[test]
    fn a_reset_window_ignores_late_confirmations() {
        let mut window = Window::new(1, 1);
        window.sent(1, NOW);
        assert!(window.is_stalled_since(NOW) && !window.is_stalled_since(Instant::from_secs(8)));
        window.reset();
        assert!(window.has_room() && !window.is_stalled_since(NOW));
        window.sent(1, NOW);
        assert!(!window.confirm(0..1, 1, NOW) && !window.has_room());
        assert!(!window.confirm(7..8, 1, NOW));
        assert!(window.confirm(1..2, 1, NOW));
    }
}
