//! End-of-run totals of sent and received messages and of faults.

mod evaluate;

use serde::{Deserialize, Serialize};

use crate::Faults;

/// Send and receive totals for a whole run, mergeable across pools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Totals {
    /// Totals per stream, omitting streams that this pool neither sent nor received.
    pub streams: Vec<StreamCount>,
    /// Totals for shared subscriptions and for subscribers to retained messages.
    pub entries: Vec<EntryCount>,
    /// Audience entries exempt from the loss check because a subscriber was offline or slow.
    pub best_effort_entries: Vec<u32>,
    /// Detected faults.
    pub faults: Faults,
    /// Clients that never became ready because they were refused, failed or timed out.
    pub unready: u64,
    /// Expected will deliveries to online subscribers, caused by abrupt disconnects.
    pub wills_due: u64,
    /// Wills that arrived.
    pub wills: u64,
    /// Expected deliveries of acknowledged birth messages to online subscribers.
    pub births_due: u64,
    /// Birth messages that arrived.
    pub births: u64,
}

/// Totals for one stream, that is, for the messages of one publisher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct StreamCount {
    /// The publisher's stream number.
    pub stream: u32,
    /// Messages that its publisher sent.
    pub sent: u64,
    /// Responses received, if the publisher sends requests.
    pub responses: u64,
    /// Missing responses to requests that may not have reached the broker.
    pub unanswered: u64,
    /// Unique deliveries to ordered subscriptions that must receive the whole stream.
    pub received: u64,
    /// Deliveries missing at those subscriptions for messages that may not have reached the broker.
    pub exempted: u64,
    /// Best-effort subscribers: offline without a session, slow, or never connected.
    pub best_effort_clients: u32,
    /// Unique deliveries to best-effort subscribers.
    pub best_effort_received: u64,
    /// Messages that reached the broker but were skipped while a best-effort subscriber was online.
    pub best_effort_missed: u64,
    /// Client number and sequence number of one missing delivery.
    pub example: Option<(u32, u32)>,
}

/// Delivery totals for one stream and one audience entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct EntryCount {
    /// The entry's id.
    pub entry: u32,
    /// The publisher's stream number.
    pub stream: u32,
    /// Unique deliveries, counted per shared group or per subscriber to retained messages.
    pub received: u64,
    /// Missing retained deliveries of messages that may not have reached the broker.
    pub exempted: u64,
    /// Duplicates between members of a shared group in different pools.
    pub duplicates: u64,
    /// Bitmap of the sequence numbers that a shared group received.
    pub words: Vec<u64>,
}

impl Totals {
    /// Adds the totals of another pool.
    pub fn merge(&mut self, other: &Self) {
        self.streams.extend_from_slice(&other.streams);
        self.entries.extend_from_slice(&other.entries);
        self.best_effort_entries
            .extend_from_slice(&other.best_effort_entries);
        self.faults.merge(&other.faults);
        self.unready += other.unready;
        self.wills_due += other.wills_due;
        self.wills += other.wills;
        self.births_due += other.births_due;
        self.births += other.births;
        self.normalize();
    }

    /// Excludes pending connects and in-flight wills from the checks, for an interrupted run.
    pub fn mark_interrupted(&mut self) {
        self.unready = 0;
        self.wills_due = 0;
        self.births_due = 0;
    }

    /// Sorts the totals and merges those with equal keys.
    pub(crate) fn normalize(&mut self) {
        self.streams.sort_by_key(|count| count.stream);
        self.streams.dedup_by(|next, count| {
            let same = next.stream == count.stream;
            if same {
                count.add(next);
            }
            same
        });
        self.entries
            .sort_by_key(|count| (count.entry, count.stream));
        self.entries.dedup_by(|next, count| {
            let same = (next.entry, next.stream) == (count.entry, count.stream);
            if same {
                count.add(next);
            }
            same
        });
        self.best_effort_entries.sort_unstable();
        self.best_effort_entries.dedup();
    }
}

impl StreamCount {
    fn add(&mut self, other: &Self) {
        self.sent += other.sent;
        self.responses += other.responses;
        self.unanswered += other.unanswered;
        self.received += other.received;
        self.exempted += other.exempted;
        self.best_effort_clients += other.best_effort_clients;
        self.best_effort_received += other.best_effort_received;
        self.best_effort_missed += other.best_effort_missed;
        self.example = self.example.or(other.example);
    }
}

impl EntryCount {
    fn add(&mut self, other: &Self) {
        let mut both = 0;
        let words = self.words.iter_mut().zip(&other.words);
        for (word, other) in words {
            both += u64::from((*word & other).count_ones());
            *word |= other;
        }
        if let Some(tail) = other.words.get(self.words.len()..) {
            self.words.extend_from_slice(tail);
        }
        self.received += other.received - both;
        self.exempted += other.exempted;
        self.duplicates += other.duplicates + both;
    }
}

#[cfg(test)]
mod tests;
