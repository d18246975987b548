//! Batches consecutive deliveries of one stream, so that lookups and accounting happen once.
//!
//! A *stream* is the messages of one publisher, and a *stamp* is the payload header that identifies a
//! message.

use wire_message::{Instant, Qos};

use super::ClientPool;
use super::acknowledge::PUBACK;
use super::deliver::Delivery;
use super::group::Source;
use super::header::packet_id_at;
use crate::Out;
use crate::stamp::{Series, Stamp};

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
    fn is_continued_by(&self, delivery: &Delivery<'_>, stamp: &Stamp) -> bool {
        stamp.sequence == self.next
            && stamp.stream == self.stamp.stream
            && stamp.intended == self.stamp.intended
            && stamp.sent == self.stamp.sent
            && stamp.run == self.stamp.run
            && delivery.qos == self.qos
            && delivery.topic == self.topic
    }

    /// Counts the leading packets of `bytes` that continue `series` and whose header is accepted.
    fn count_successors(
        &self,
        series: &Series<'_>,
        bytes: &[u8],
        (header_bytes, packet_bytes): (usize, usize),
        accepts: impl Fn(&[u8]) -> bool,
    ) -> u32 {
        let mut count = 0;
        for packet in bytes.chunks_exact(packet_bytes) {
            let (header, payload) = packet.split_at(header_bytes);
            if !series.matches(payload, self.next.wrapping_add(count)) || !accepts(header) {
                break;
            }
            count += 1;
        }
        count
    }
}

/// Compares two headers of equal length, avoiding `memcmp` for typical lengths.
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
    pub(super) fn extend_batch(
        &mut self,
        batch: &mut Batch<'_>,
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> bool {
        let Some(state) = &mut batch.0 else {
            return false;
        };
        let origin = &state.origin;
        let continues = state.is_continued_by(delivery, stamp)
            && self
                .checker
                .try_advance(origin.at, stamp.sequence, origin.epoch);
        if continues {
            state.next = state.next.wrapping_add(1);
            state.messages += 1;
            state.bytes += u64::from(delivery.bytes);
        }
        continues
    }

    /// Extends the batch with the leading packets of `bytes`, acknowledges them, and returns the bytes
    /// consumed.
    ///
    /// `packet` was just delivered with QoS 0 or 1, and ends with `payload`. Its successors are
    /// compared with their expected bytes instead of being decoded.
    pub(super) fn extend_batch_from_bytes(
        &mut self,
        batch: &mut Batch<'_>,
        (packet, payload): (&[u8], &[u8]),
        bytes: &[u8],
        out: &mut Out,
    ) -> usize {
        let Some(state) = batch.0.as_mut().filter(|_| bytes.len() >= packet.len()) else {
            return 0;
        };
        let header = &packet[..packet.len() - payload.len()];
        let sizes = (header.len(), packet.len());
        let series = self.filler.series(payload.len(), &state.stamp);
        let id_at = (state.qos != Qos::AtMostOnce).then(|| packet_id_at(packet, state.topic));
        let messages = match id_at {
            None => state.count_successors(&series, bytes, sizes, |next| are_same(next, header)),
            Some(at) => state.count_successors(&series, bytes, sizes, |next| {
                are_same(&next[..at], &header[..at])
                    && next[at..at + 2] != [0, 0]
                    && next[at + 2..].iter().eq(&header[at + 2..])
            }),
        };
        let Origin { at, epoch, .. } = state.origin;
        if !self.checker.try_advance_by(at, state.next, messages, epoch) {
            return 0;
        }
        let taken = messages as usize * packet.len();
        if let Some(at) = id_at.filter(|_| !self.plan.target.raw) {
            for next in bytes[..taken].chunks_exact(packet.len()) {
                out.bytes
                    .extend_from_slice(&[PUBACK, 2, next[at], next[at + 1]]);
            }
        }
        state.next = state.next.wrapping_add(messages);
        state.messages += messages;
        state.bytes += taken as u64;
        taken
    }

    /// Ends the batch and accounts for its messages.
    pub(super) fn end_batch(&mut self, batch: &mut Batch<'_>, now: Instant) {
        let Some(state) = batch.0.take() else {
            return;
        };
        if state.messages == 0 {
            return;
        }
        let counts = &mut self.counters.tally.messages;
        counts.delivered += u64::from(state.messages);
        counts.delivered_bytes += state.bytes;
        let first = Stamp {
            sequence: state.next - state.messages,
            ..state.stamp
        };
        self.arrived(&state.origin, &first, state.messages, now);
    }

    /// Counts, measures and confirms `messages` unique deliveries that start at `first` and share
    /// its timestamps.
    pub(super) fn arrived(&mut self, origin: &Origin, first: &Stamp, messages: u32, now: Instant) {
        self.counters.delivered += u64::from(messages);
        self.measure(origin, first, messages.into(), now);
        if origin.source.is_closed_loop {
            let sequences = first.sequence..first.sequence.saturating_add(messages);
            self.confirm_deliveries(origin, first.stream, sequences, now);
        }
    }

    /// Records the latencies of `messages` with the times of `stamp`.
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
