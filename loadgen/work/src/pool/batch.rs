//! Batches consecutive deliveries of one stream, so that lookups and accounting happen once.

use wire_message::{Instant, Qos};

use super::ClientPool;
use super::deliver::Delivery;
use super::group::Source;
use crate::stamp::{self, Stamp};

/// The current batch within one read, if any.
#[derive(Debug, Default)]
pub(super) struct Batch<'a>(Option<BatchState<'a>>);

/// The shared properties and pending counts of a batch.
#[derive(Debug)]
struct BatchState<'a> {
    topic: &'a [u8],
    qos: Qos,
    stamp: Stamp,
    origin: Origin,
    /// The sequence number that comes next.
    next: u32,
    /// Messages before `next` that are not yet counted; `bytes` is their total size.
    messages: u32,
    bytes: u64,
}

/// The publisher of a delivery and the record that tracks it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) source: Source,
    /// Index of the publisher in its group.
    pub(super) index: u32,
    /// The record of the stream at the client.
    pub(super) at: u32,
    /// The subscriber's connection epoch.
    pub(super) epoch: u16,
    /// Earliest start of a latency; `None` if the client is not measured.
    pub(super) requested_at: Option<Instant>,
}

impl<'a> Batch<'a> {
    /// Starts a batch after an in-order message that is already counted.
    pub(super) fn begin(&mut self, delivery: &Delivery<'a>, stamp: &Stamp, origin: Origin) {
        self.0 = Some(BatchState {
            topic: delivery.topic,
            qos: delivery.qos,
            stamp: *stamp,
            origin,
            next: stamp.sequence.wrapping_add(1),
            messages: 0,
            bytes: 0,
        });
    }
}

impl BatchState<'_> {
    /// Whether a message is the next one and differs in nothing else.
    #[inline]
    fn is_continued_by(&self, delivery: &Delivery<'_>, stamp: &Stamp) -> bool {
        stamp.sequence == self.next
            && stamp.stream == self.stamp.stream
            && stamp.intended == self.stamp.intended
            && stamp.sent == self.stamp.sent
            && stamp.run == self.stamp.run
            && delivery.qos == self.qos
            && delivery.topic == self.topic
    }
}

/// Compares two headers of equal length, avoiding `memcmp` for typical lengths.
#[inline]
fn are_same(one: &[u8], other: &[u8]) -> bool {
    const HALF: usize = 16;
    if !(HALF..=2 * HALF).contains(&one.len()) {
        return one == other;
    }
    one.first_chunk::<HALF>() == other.first_chunk()
        && one.last_chunk::<HALF>() == other.last_chunk()
}

impl ClientPool {
    /// Adds a message to the batch. Returns `false` if it does not belong there.
    #[inline]
    pub(super) fn extend_batch(
        &mut self,
        batch: &mut Batch<'_>,
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> bool {
        let Some(known) = &mut batch.0 else {
            return false;
        };
        let origin = &known.origin;
        let continues = known.is_continued_by(delivery, stamp)
            && self
                .checker
                .try_advance(origin.at, stamp.sequence, origin.epoch);
        if continues {
            known.next = known.next.wrapping_add(1);
            known.messages += 1;
            known.bytes += u64::from(delivery.bytes);
        }
        continues
    }

    /// Extends the batch with the leading packets of `bytes` and returns the bytes consumed.
    ///
    /// `packet` is the last QoS 0 packet and ends with `payload`. Its successors are compared with
    /// their expected bytes instead of being decoded.
    #[inline]
    pub(super) fn extend_batch_from_bytes(
        &mut self,
        batch: &mut Batch<'_>,
        (packet, payload): (&[u8], &[u8]),
        bytes: &[u8],
    ) -> usize {
        let (size, front) = (packet.len(), packet.len() - payload.len());
        let (Some(known), Some(next)) = (&mut batch.0, bytes.get(..size)) else {
            return 0;
        };
        // Open-loop messages have distinct timestamps, so stop early.
        if stamp::times(&next[front..]) != stamp::times(payload) {
            return 0;
        }
        let Some(series) = self.filler.series(payload.len(), &known.stamp) else {
            return 0;
        };
        let mut messages = 0;
        for next in bytes.chunks_exact(size) {
            let (own, payload) = next.split_at(front);
            let sequence = known.next.wrapping_add(messages);
            if !series.is(payload, sequence) || !are_same(own, &packet[..front]) {
                break;
            }
            messages += 1;
        }
        let origin = &known.origin;
        if !self
            .checker
            .try_advance_by(origin.at, known.next, messages, origin.epoch)
        {
            return 0;
        }
        let taken = messages as usize * size;
        known.next = known.next.wrapping_add(messages);
        known.messages += messages;
        known.bytes += taken as u64;
        taken
    }

    /// Ends the batch and accounts for its messages.
    #[inline]
    pub(super) fn end_batch(&mut self, batch: &mut Batch<'_>, now: Instant) {
        let Some(known) = batch.0.take() else {
            return;
        };
        if known.messages == 0 {
            return;
        }
        let counts = &mut self.counters.tally.messages;
        counts.delivered += u64::from(known.messages);
        counts.delivered_bytes += known.bytes;
        let first = Stamp {
            sequence: known.next - known.messages,
            ..known.stamp
        };
        self.arrived(&known.origin, &first, known.messages, now);
    }

    /// Counts, measures and confirms `messages` unique deliveries that start at `first` and share
    /// its timestamps.
    #[inline]
    pub(super) fn arrived(&mut self, origin: &Origin, first: &Stamp, messages: u32, now: Instant) {
        self.counters.delivered += u64::from(messages);
        self.measure(origin, first, messages.into(), now);
        if origin.source.is_closed_loop {
            let sequences = first.sequence..first.sequence.saturating_add(messages);
            self.confirm_copies(origin, first.stream, sequences, now);
        }
    }

    /// Records the latencies of `messages` with the times of `stamp`.
    #[inline]
    fn measure(&mut self, origin: &Origin, stamp: &Stamp, messages: u64, now: Instant) {
        let Some(requested_at) = origin.requested_at else {
            return;
        };
        // Latency starts no earlier than the connect or subscribe request.
        let since = |time: Instant| {
            now.as_nanos()
                .saturating_sub(time.max(requested_at).as_nanos())
        };
        let tally = self.counters.tally_of(stamp.intended.max(requested_at));
        if origin.source.is_closed_loop {
            let sent = stamp.sent.unwrap_or(stamp.intended);
            tally.sent.saturating_record_n(since(sent), messages);
        } else {
            let intended = since(stamp.intended);
            tally.intended.saturating_record_n(intended, messages);
            if let Some(sent) = stamp.sent {
                tally.sent.saturating_record_n(since(sent), messages);
            }
        }
    }
}
