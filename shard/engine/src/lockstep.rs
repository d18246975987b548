//! Recognizes publishers that may be waiting for each acknowledgement.

use core::sync::atomic::{AtomicU64, Ordering};

use wire_message::Instant;

use crate::limits::RECENT_PUBLISHERS_MAX;

/// From this many messages in quick succession on, a publisher counts as in lockstep.
const STREAK: u16 = 4;

/// The messages of one read arrive a nanosecond apart. Without these bits of their times, they usually count as one.
const BURST_BITS: u32 = 12;

/// A direct-mapped cache of the publishers of recently stored messages.
///
/// All shards of a process share it, because each message of a publisher may be stored by another one. An update can be lost
/// in a race, which only changes when a batch is committed.
#[derive(Debug)]
pub struct LockstepDetector {
    streaks: Box<[AtomicU64]>,
}

/// Identifies a message, so that it counts once however many shards store it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageOrigin {
    /// A hash of the client ID.
    pub(crate) publisher: u64,
    pub(crate) received_at: Instant,
}

/// A publisher's messages in quick succession. Only 16 bits of each value are kept.
struct Streak {
    publisher: u16,
    last_message: u16,
    last_interval: u16,
    length: u16,
}

impl LockstepDetector {
    /// An empty detector for a process with this many shards.
    #[must_use]
    pub fn new(shards: usize) -> Self {
        let slots = 0..shards.max(1) * RECENT_PUBLISHERS_MAX;
        Self {
            streaks: slots.map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Records a message in the commit interval with this number, and returns whether its publisher is in lockstep.
    /// A pause of more than `gap_max` intervals ends a streak.
    pub(crate) fn record(&self, origin: MessageOrigin, interval: u64, gap_max: u16) -> bool {
        // The lowest bit is set for all clients.
        let [_, low, middle, high, ..] = origin.publisher.to_le_bytes();
        let slot =
            &self.streaks[u32::from_le_bytes([low, middle, high, 0]) as usize % self.streaks.len()];
        let before = Streak::from_bits(slot.load(Ordering::Relaxed));
        let mut streak = Streak {
            publisher: fingerprint(origin.publisher),
            last_message: fingerprint(origin.received_at.as_nanos() >> BURST_BITS),
            last_interval: words(interval)[0],
            length: 1,
        };
        // Negative if another shard has begun its turn later than this one.
        let gap = streak
            .last_interval
            .wrapping_sub(before.last_interval)
            .cast_signed();
        if before.length > 0 && gap.unsigned_abs() <= gap_max {
            // The slot is kept until its streak ends, or a busy fleet would keep restarting the count.
            if streak.publisher != before.publisher {
                return false;
            }
            let is_new = streak.last_message != before.last_message;
            streak.length = before.length.saturating_add(is_new.into());
        }
        slot.store(streak.to_bits(), Ordering::Relaxed);
        streak.length >= STREAK
    }
}

impl Streak {
    fn from_bits(bits: u64) -> Self {
        let [publisher, last_message, last_interval, length] = words(bits);
        Self {
            publisher,
            last_message,
            last_interval,
            length,
        }
    }

    fn to_bits(&self) -> u64 {
        let words = [
            self.publisher,
            self.last_message,
            self.last_interval,
            self.length,
        ];
        words
            .into_iter()
            .rfold(0, |bits, word| bits << 16 | u64::from(word))
    }
}

/// The 16-bit words of a value, the lowest first.
fn words(value: u64) -> [u16; 4] {
    [0, 16, 32, 48].map(|shift| (value >> shift & 0xFFFF) as u16)
}

fn fingerprint(value: u64) -> u16 {
    words(value).into_iter().fold(0, |all, word| all ^ word)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The position of the first of the messages, each a time in milliseconds and an interval, that counts as in lockstep.
    fn recognized(messages: &[(u64, u64)]) -> Option<usize> {
        let detector = LockstepDetector::new(2);
        messages.iter().position(|&(millis, interval)| {
            let origin = MessageOrigin {
                publisher: 0x1234_5678_9abc,
                received_at: Instant::from_millis(millis),
            };
            detector.record(origin, interval, 8)
        })
    }

    #[test]
    fn four_messages_without_a_pause_are_a_streak() {
        assert_eq!(recognized(&[(1, 0), (2, 8), (3, 7), (4, 15)]), Some(3));
        assert_eq!(
            recognized(&[(1, 65_534), (2, 65_535), (3, 65_536), (4, 65_537)]),
            Some(3)
        );
        assert_eq!(
            recognized(&[(1, 0), (2, 8), (3, 17), (4, 18), (5, 18), (6, 18)]),
            Some(5)
        );
    }

    #[test]
    fn another_publisher_gets_a_slot_only_when_its_streak_has_ended() {
        let detector = LockstepDetector::new(1);
        // Only bits 8 to 31 select the slot.
        let record = |publisher: u64, interval| {
            let origin = MessageOrigin {
                publisher: publisher << 32,
                received_at: Instant::from_millis(interval),
            };
            detector.record(origin, interval, 8)
        };
        for interval in 0..20 {
            assert_eq!(record(1, interval), interval >= 3);
            assert!(!record(2, interval));
        }
        assert_eq!((20..40).find(|it| record(2, *it)), Some(31));
    }

    #[test]
    fn a_burst_counts_once() {
        let detector = LockstepDetector::new(1);
        let origin = |nanos| MessageOrigin {
            publisher: 0x1234_5678_9abc,
            received_at: Instant::from_nanos(nanos),
        };
        assert!((1_000_000..1_000_100).all(|nanos| !detector.record(origin(nanos), 0, 8)));
    }

    #[test]
    fn a_message_that_many_shards_store_counts_once() {
        assert_eq!(recognized(&[(1, 0); 64]), None);
    }
}
