//! Detects lost, duplicated and reordered deliveries.
//!
//! A *stream* is the messages of one publisher, and a *lane* is an independently ordered part of it, such as
//! one QUIC stream. A client's *epoch* counts its connects since publishing started.

mod bitmap;
mod missing;
mod outcome;

use loadgen_plan::{Audience, EntryId};
use wire_message::Qos;

use crate::{ClientNumber, Faults};
use bitmap::Bitmap;
use missing::Missing;
#[cfg(test)]
use outcome::Received;

/// Locates the checker's state for one subscription of one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tracker {
    /// Start of the contiguous range of matching streams. If `len` is zero, use the audience
    /// instead.
    start: u32,
    len: u32,
    /// Index of the first stream's record or bitmap.
    pub(crate) base: u32,
    pub(crate) entry: EntryId,
    /// Records per stream: one for each lane, because order holds only within a lane.
    lanes: u32,
    /// Whether deliveries are tracked in a bitmap, without an order check.
    pub(crate) is_unordered: bool,
    /// Whether this is a shared subscription.
    pub(crate) is_shared: bool,
    /// Requested QoS; for a shared group, the minimum over its members.
    pub(crate) qos: Qos,
}

/// Sequence tracking for one stream at one client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Record {
    /// The sequence number that comes next.
    next: u32,
    /// Messages before `next` that the broker was not required to deliver.
    exempted: u32,
    /// Missing messages before `next` that did not fit in the gap table.
    untracked: u32,
    /// Connection epoch of the last delivery.
    epoch: u16,
}

/// A delivery with the context needed to classify it.
#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent and occur in all combinations"
)]
pub(crate) struct Observation {
    pub(crate) client: ClientNumber,
    pub(crate) stream: u32,
    pub(crate) sequence: u32,
    /// Sequence number within the lane.
    pub(crate) number: u32,
    /// The subscriber's connection epoch.
    pub(crate) epoch: u16,
    /// Whether a duplicate is legal: the QoS allows it, and DUP is set or a connection was lost.
    pub(crate) may_repeat: bool,
    /// The DUP flag.
    pub(crate) dup: bool,
    /// Whether the broker must preserve order.
    pub(crate) ordered: bool,
    /// Whether a gap across a reconnect is legal.
    pub(crate) may_skip: bool,
}

/// Delivery tracking for all clients of a pool.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// Records for each stream besides the first one.
    extra_lanes: u32,
    records: Vec<Record>,
    bitmaps: Vec<Bitmap>,
    missing: Missing,
    pub(crate) faults: Faults,
}

impl Tracker {
    /// Maps `sequence` to a record index and a per-lane sequence number; `at` is the stream's first
    /// record.
    pub(crate) const fn locate(&self, at: u32, sequence: u32) -> (u32, u32) {
        // Avoid the division in the common case.
        if self.lanes == 1 {
            return (at, sequence);
        }
        (at + sequence % self.lanes, sequence / self.lanes)
    }

    /// Whether consecutive messages use the same record.
    pub(crate) const fn has_single_record(&self) -> bool {
        !self.is_unordered && self.lanes == 1
    }
}

impl Checker {
    /// Creates a checker for streams split over `lanes` lanes, which must be at least 1.
    pub(crate) fn new(lanes: u32) -> Self {
        Self {
            extra_lanes: lanes - 1,
            ..Self::default()
        }
    }

    /// Allocates tracking state for a subscription.
    pub(crate) fn track(&mut self, audience: &Audience, id: EntryId, bitmap_base: u32) -> Tracker {
        let entry = audience.entry(id);
        let (start, len) = entry.streams.single_range().unwrap_or((0, 0));
        let is_unordered = entry.shared || entry.retained;
        let (mut base, mut lanes) = (bitmap_base, 1);
        if is_unordered && !entry.shared {
            // Every subscriber receives all retained messages, so each needs its own bitmaps.
            base = self.allocate_bitmaps(entry.streams.len());
        }
        if !is_unordered {
            base = to_index(self.records.len());
            lanes = 1 + self.extra_lanes;
            let end = self.records.len() + entry.streams.len() as usize * lanes as usize;
            self.records.resize(end, Record::default());
        }
        Tracker {
            start,
            len,
            base,
            entry: id,
            lanes,
            is_unordered,
            is_shared: entry.shared,
            qos: entry.qos,
        }
    }

    /// Allocates `streams` bitmaps and returns the index of the first.
    pub(crate) fn allocate_bitmaps(&mut self, streams: u32) -> u32 {
        let base = to_index(self.bitmaps.len());
        let end = self.bitmaps.len() + streams as usize;
        self.bitmaps.resize(end, Bitmap::default());
        base
    }

    /// Finds the subscription that matches `stream` and the index of its record or bitmap.
    pub(crate) fn find(
        trackers: &[Tracker],
        stream: u32,
        audience: &Audience,
    ) -> Option<(Tracker, u32)> {
        for tracker in trackers {
            let mut rank = stream.wrapping_sub(tracker.start);
            if rank >= tracker.len {
                if tracker.len > 0 {
                    continue;
                }
                match audience.entry(tracker.entry).streams.rank(stream) {
                    Some(found) => rank = found,
                    None => continue,
                }
            }
            return Some((*tracker, tracker.base + rank * tracker.lanes));
        }
        None
    }

    /// Records an unordered delivery. Returns `false` for a duplicate.
    pub(crate) fn count(&mut self, at: u32, sequence: u32) -> bool {
        self.bitmaps[at as usize].insert(sequence)
    }

    /// Fast path: advances the record and returns `true` if `sequence` is the expected one.
    pub(crate) fn try_advance(&mut self, at: u32, sequence: u32, epoch: u16) -> bool {
        self.try_advance_by(at, sequence, 1, epoch)
    }

    /// Advances the record by `messages` and returns `true` if `sequence` is the expected one.
    pub(crate) fn try_advance_by(
        &mut self,
        at: u32,
        sequence: u32,
        messages: u32,
        epoch: u16,
    ) -> bool {
        let record = &mut self.records[at as usize];
        let is_next = record.next == sequence && record.epoch == epoch;
        record.next += if is_next { messages } else { 0 };
        is_next
    }

    /// Classifies an out-of-sequence delivery. Returns `false` for a duplicate.
    pub(crate) fn check_out_of_sequence(&mut self, at: u32, observation: &Observation) -> bool {
        let record = &mut self.records[at as usize];
        let sequence = observation.number;
        if sequence >= record.next {
            let gap = sequence - record.next;
            if observation.may_skip && record.epoch != observation.epoch {
                record.exempted += gap;
            } else if gap > 0 && !self.missing.insert(at, record.next, sequence) {
                record.untracked += gap;
            }
            record.next = sequence.saturating_add(1);
            record.epoch = observation.epoch;
            return true;
        }
        if self.missing.take(at, sequence) {
            // [v5 4.6.0-1] orders first deliveries only.
            if !observation.dup && observation.ordered {
                self.faults.reordered += 1;
                self.example(observation, "arrived out of order");
            }
            return true;
        }
        self.record_duplicate(observation);
        false
    }

    /// Records a duplicate delivery.
    pub(crate) fn record_duplicate(&mut self, observation: &Observation) {
        if observation.may_repeat {
            self.faults.duplicates_allowed += 1;
        } else {
            self.faults.duplicates += 1;
            self.example(observation, "was duplicated");
        }
    }

    /// Records a QoS 2 PUBLISH that was retransmitted before PUBREL.
    pub(crate) fn record_retransmission(&mut self, client: ClientNumber, may_repeat: bool) {
        if may_repeat {
            self.faults.duplicates_allowed += 1;
        } else {
            self.faults.duplicates += 1;
            let client = client.0;
            let text = format!("client {client} got a packet of QoS 2 again on one connection");
            self.faults.example(text);
        }
    }

    /// Records a message that this client should not have received.
    pub(crate) fn stray(&mut self, client: ClientNumber, what: &str) {
        self.faults.stray += 1;
        self.faults
            .example(format!("client {} got {what}", client.0));
    }

    /// Records `count` deliveries or subscriptions with an unexpected QoS.
    pub(crate) fn downgraded(&mut self, client: ClientNumber, what: &str, count: u64) {
        self.faults.downgraded += count;
        self.faults
            .example(format!("client {} got {what}", client.0));
    }

    /// Records a corrupt message.
    pub(crate) fn corrupt(&mut self, client: ClientNumber, bytes: usize) {
        self.faults.corrupt += 1;
        let text = format!(
            "client {} got {bytes} bytes with a corrupt payload",
            client.0
        );
        self.faults.example(text);
    }

    /// Records an unplanned disconnect.
    pub(crate) fn disconnected(&mut self, client: ClientNumber) {
        self.faults.disconnected += 1;
        let text = format!("the connection of client {} was lost", client.0);
        self.faults.example(text);
    }

    /// Stores a description of a faulty delivery for the report.
    fn example(&mut self, observation: &Observation, what: &str) {
        let Observation {
            client,
            stream,
            sequence,
            ..
        } = observation;
        let text = format!(
            "message {sequence} of stream {stream} {what} at client {}",
            client.0
        );
        self.faults.example(text);
    }

    /// Allocates a record for a publisher's responses and returns its index.
    pub(crate) fn responses(&mut self) -> u32 {
        let at = to_index(self.records.len());
        self.records.push(Record::default());
        at
    }
}

fn to_index(index: usize) -> u32 {
    u32::try_from(index).expect("a plan's pairs are limited")
}

#[cfg(test)]
mod tests;
