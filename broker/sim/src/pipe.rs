//! One direction of a transport, with random delay and fragmentation.

use core::time::Duration;
use std::collections::VecDeque;

use store_memory::Rng;
use wire_message::Instant;

/// A bounded, ordered byte stream.
#[derive(Debug)]
pub(crate) struct Pipe {
    pieces: VecDeque<(Instant, Vec<u8>)>,
    buffered: usize,
    capacity: usize,
    longest_delay: Duration,
    last_arrival: Instant,
    ends_at: Option<Instant>,
    reader_gone: bool,
}

impl Pipe {
    /// A pipe that holds `capacity` bytes and delays each piece by up to `longest_delay`.
    pub(crate) const fn new(capacity: usize, longest_delay: Duration) -> Self {
        Self {
            pieces: VecDeque::new(),
            buffered: 0,
            capacity,
            longest_delay,
            last_arrival: Instant::ZERO,
            ends_at: None,
            reader_gone: false,
        }
    }

    /// Writes a prefix of `bytes`, sometimes shorter than would fit, and returns its length.
    ///
    /// After the reader has closed, writes still succeed, as before a kernel notices the close.
    pub(crate) fn write(&mut self, bytes: &[u8], now: Instant, rng: &mut Rng) -> usize {
        let room = if self.reader_gone {
            usize::MAX
        } else {
            self.capacity - self.buffered
        };
        let mut size = bytes.len().min(room);
        if size > 1 && rng.chance(250) {
            size = 1 + rng.below(size);
        }
        if self.reader_gone || size == 0 {
            return size;
        }
        self.last_arrival = self.last_arrival.max(now + rng.delay(self.longest_delay));
        self.pieces
            .push_back((self.last_arrival, bytes[..size].to_vec()));
        self.buffered += size;
        size
    }

    /// Appends up to `limit` arrived bytes to `target`, and returns their number.
    pub(crate) fn read(&mut self, target: &mut Vec<u8>, limit: usize, now: Instant) -> usize {
        let mut moved = 0;
        while let Some((arrival, piece)) = self.pieces.front_mut() {
            let size = piece.len().min(limit - moved);
            if *arrival > now || size == 0 {
                break;
            }
            target.extend(piece.drain(..size));
            moved += size;
            if piece.is_empty() {
                self.pieces.pop_front();
            }
        }
        self.buffered -= moved;
        moved
    }

    /// The writer ends the stream; what it wrote still arrives.
    pub(crate) fn end(&mut self, now: Instant, rng: &mut Rng) {
        let arrival = self.last_arrival.max(now + rng.delay(self.longest_delay));
        self.ends_at.get_or_insert(arrival);
    }

    /// Discards the bytes in transit and signals end of stream.
    pub(crate) fn abort(&mut self, now: Instant) {
        self.close_reader();
        self.ends_at = Some(now);
    }

    /// Closes the reading end; further bytes are discarded.
    pub(crate) fn close_reader(&mut self) {
        self.pieces.clear();
        self.buffered = 0;
        self.reader_gone = true;
    }

    /// Whether the reader has read everything and the stream has ended.
    pub(crate) fn is_at_end(&self, now: Instant) -> bool {
        self.pieces.is_empty() && self.ends_at.is_some_and(|end| end <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_arrive_in_order_and_the_end_after_them() {
        let mut rng = Rng::new(1);
        let mut pipe = Pipe::new(7, Duration::from_millis(3));
        let sent: Vec<u8> = (0..200).collect();
        let (mut position, mut got, mut now) = (0, Vec::new(), Instant::ZERO);
        while got.len() < sent.len() {
            position += pipe.write(&sent[position..], now, &mut rng);
            assert!(pipe.buffered <= 7, "more than the capacity is held");
            let limit = 1 + rng.below(5);
            pipe.read(&mut got, limit, now);
            now = now + Duration::from_micros(500);
        }
        assert_eq!(got, sent);
        pipe.end(now, &mut rng);
        assert!(pipe.is_at_end(now + Duration::from_millis(3)));
    }

    #[test]
    fn aborting_discards_the_bytes_in_transit() {
        let mut rng = Rng::new(1);
        let mut pipe = Pipe::new(100, Duration::from_millis(3));
        assert!(pipe.write(b"abc", Instant::ZERO, &mut rng) > 0);
        pipe.abort(Instant::ZERO);
        let mut got = Vec::new();
        assert!(pipe.write(b"def", Instant::ZERO, &mut rng) > 0);
        assert_eq!(pipe.read(&mut got, 10, Instant::from_secs(1)), 0);
        assert!(pipe.is_at_end(Instant::ZERO));
    }
}
