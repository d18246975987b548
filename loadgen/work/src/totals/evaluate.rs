//! Derives the correctness checks of a run from its totals.
//!
//! A *stream* is the messages of one publisher. An *entry* of the [`Audience`] is a filter with its
//! subscribers.

use core::ops::Range;

use loadgen_plan::{Allow, Audience, EntryId, Plan};
use loadgen_report::Checks;

use super::{EntryCount, StreamCount, Totals};
use crate::Uncertain;

/// Running totals over all streams.
#[derive(Debug, Default)]
struct Sums {
    expected: u64,
    delivered: u64,
    lost: u64,
    /// Duplicates between members of a shared group in different pools.
    duplicates: u64,
    duplicates_allowed: u64,
    example: Option<String>,
}

impl Totals {
    /// Evaluates the merged totals of all pools, which must have been built with `uncertain`.
    ///
    /// A message is lost if it certainly reached the broker, the subscriber was online or had a
    /// persistent session, and it did not arrive. A corrupt message cannot be identified, so it
    /// also counts as lost.
    #[must_use]
    pub fn evaluate(&self, plan: &Plan, audience: &Audience, uncertain: &Uncertain) -> Checks {
        let mut sums = Sums::default();
        for count in &self.streams {
            sums.add_stream(count, plan, audience);
        }
        self.add_entries(&mut sums, plan, audience, uncertain);
        sums.add_births(self.births_due, self.births);
        let faults = &self.faults;
        let mut checks = Checks {
            expected: sums.expected,
            delivered: sums.delivered,
            lost: sums.lost,
            duplicates: faults.duplicates + sums.duplicates,
            duplicates_allowed: faults.duplicates_allowed + sums.duplicates_allowed,
            reordered: faults.reordered,
            corrupt: faults.corrupt,
            stray: faults.stray,
            downgraded: faults.downgraded,
            disconnected: faults.disconnected,
            refused: faults.refused,
            denied: faults.denied,
            unready: self.unready,
            wills: self.wills,
            wills_lost: self.wills_due.saturating_sub(self.wills),
            violations: Vec::new(),
        };
        checks.violations = violations(&checks, plan.allow);
        if !checks.violations.is_empty() {
            checks.violations.extend(sums.example);
            checks.violations.extend(faults.examples.iter().cloned());
        }
        checks
    }

    /// Adds the unordered entries: shared subscriptions and retained messages.
    fn add_entries(
        &self,
        sums: &mut Sums,
        plan: &Plan,
        audience: &Audience,
        uncertain: &Uncertain,
    ) {
        for (id, entry) in (0..).map(EntryId).zip(audience.entries()) {
            if !entry.shared && !entry.retained {
                continue;
            }
            let copies = if entry.shared {
                1
            } else {
                entry.clients.len().into()
            };
            let is_best_effort = self.best_effort_entries.binary_search(&id.0).is_ok();
            for stream in entry.streams.iter() {
                let key = (id.0, stream);
                let found = self
                    .entries
                    .binary_search_by_key(&key, |count| (count.entry, count.stream));
                let none = EntryCount {
                    entry: id.0,
                    stream,
                    ..EntryCount::default()
                };
                let count = found.map_or(&none, |at| &self.entries[at]);
                let exempted = if entry.shared {
                    uncertain
                        .of(stream)
                        .map(|range| count.count_missing(range))
                        .sum()
                } else {
                    count.exempted
                };
                let required = copies * self.stream(stream).sent;
                sums.add_entry(
                    count,
                    required.saturating_sub(exempted),
                    is_best_effort,
                    plan,
                );
            }
        }
    }

    fn stream(&self, stream: u32) -> StreamCount {
        let found = self
            .streams
            .binary_search_by_key(&stream, |count| count.stream);
        found.map_or(StreamCount::default(), |at| self.streams[at])
    }
}

impl EntryCount {
    /// Counts the messages in `range` that no member of the shared group received.
    fn count_missing(&self, range: Range<u32>) -> u64 {
        let has = |sequence: u32| {
            let word = self.words.get(sequence as usize / 64);
            word.is_some_and(|word| word >> (sequence % 64) & 1 == 1)
        };
        range.filter(|sequence| !has(*sequence)).count() as u64
    }
}

/// Describes each fault that `allow` does not permit, likely root causes first.
fn violations(of: &Checks, allow: Allow) -> Vec<String> {
    let messages = ["message was", "messages were"];
    let rows = [
        (
            allow.disconnects,
            of.disconnected,
            ["connection was", "connections were"],
            "closed unexpectedly",
        ),
        (
            allow.refusals,
            of.refused,
            ["subscription was", "subscriptions were"],
            "refused",
        ),
        (
            allow.refusals,
            of.unready,
            ["client", "clients"],
            "never became ready: refused, failed or timed out",
        ),
        (allow.loss, of.lost, messages, "lost"),
        (
            allow.loss,
            of.wills_lost,
            ["will", "wills"],
            "did not arrive after an abrupt disconnect",
        ),
        (
            allow.duplicates,
            of.duplicates,
            messages,
            "delivered more than once",
        ),
        (allow.reordering, of.reordered, messages, "out of order"),
        (false, of.corrupt, messages, "corrupt"),
        (false, of.stray, messages, "stray"),
        (
            false,
            of.downgraded,
            messages,
            "downgraded or upgraded in QoS (subscriptions included)",
        ),
    ];
    let found = rows
        .into_iter()
        .filter(|(allowed, count, ..)| !allowed && *count > 0);
    let descriptions = found.map(|(_, count, [one, several], what)| {
        let noun = if count == 1 { one } else { several };
        format!("{count} {noun} {what}")
    });
    descriptions.collect()
}

impl Sums {
    /// Adds the birth messages, which are only counted.
    fn add_births(&mut self, due: u64, received: u64) {
        self.expected += due.max(received);
        self.delivered += received;
        self.lost += due.saturating_sub(received);
        if received < due && self.example.is_none() {
            self.example = Some("birth messages are missing".to_owned());
        }
    }

    /// Adds the ordered deliveries and the responses of a stream.
    fn add_stream(&mut self, count: &StreamCount, plan: &Plan, audience: &Audience) {
        let ids = audience.of_stream(count.stream).iter();
        let ordered = ids.map(|id| audience.entry(*id));
        let ordered = ordered.filter(|entry| !entry.shared && !entry.retained);
        let clients = ordered
            .map(|entry| u64::from(entry.clients.len()))
            .sum::<u64>();
        let strict = clients.saturating_sub(count.best_effort_clients.into());
        let required = (strict * count.sent).saturating_sub(count.exempted);
        let mut lost = required.saturating_sub(count.received) + count.best_effort_missed;
        self.delivered += count.received + count.best_effort_received;
        self.expected += required.max(count.received);
        self.expected += count.best_effort_received + count.best_effort_missed;
        if sends_requests(plan, count.stream) {
            let responses = u64::from(audience.copies(count.stream)) * count.sent;
            let required = responses.saturating_sub(count.unanswered);
            lost += required.saturating_sub(count.responses);
            self.expected += required.max(count.responses);
            self.delivered += count.responses;
        }
        self.lost += lost;
        if lost > 0 && self.example.is_none() {
            let text = match count.example {
                Some((client, sequence)) => {
                    format!(
                        "message {sequence} of stream {} is missing at client {client}",
                        count.stream
                    )
                }
                None => format!("the last messages of stream {} are missing", count.stream),
            };
            self.example = Some(text);
        }
    }

    /// Adds the deliveries of one stream to an unordered entry.
    fn add_entry(&mut self, count: &EntryCount, required: u64, is_best_effort: bool, plan: &Plan) {
        self.delivered += count.received;
        let duplicates = count.duplicates;
        let mut missing = required.saturating_sub(count.received);
        if is_best_effort {
            missing = 0;
        }
        self.expected += count
            .received
            .max(if is_best_effort { 0 } else { required });
        self.lost += missing;
        if missing > 0 && self.example.is_none() {
            let text = format!(
                "messages of stream {} are missing at a shared or retained subscription",
                count.stream
            );
            self.example = Some(text);
        }
        let publishing = plan.find_stream(count.stream);
        let group = publishing.and_then(|(group, _)| plan.groups.get(usize::from(group)));
        let qos = group
            .and_then(|group| group.publish.as_ref())
            .map(|publish| publish.qos);
        if qos == Some(wire_message::Qos::AtLeastOnce) {
            self.duplicates_allowed += duplicates;
        } else {
            self.duplicates += duplicates;
        }
    }
}

/// Whether the messages of `stream` are requests.
fn sends_requests(plan: &Plan, stream: u32) -> bool {
    let group = plan
        .find_stream(stream)
        .and_then(|(at, _)| plan.groups.get(usize::from(at)));
    let publishing = group.and_then(|group| group.publish.as_ref());
    publishing.is_some_and(|publishing| publishing.response.is_some())
}
