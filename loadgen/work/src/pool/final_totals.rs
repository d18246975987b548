//! Builds the end-of-run totals of a pool.

use std::collections::BTreeMap;

use loadgen_plan::{EntryId, Reading};
use wire_message::{Instant, Qos};

use super::ClientPool;
use super::member::{Flags, Member};
use crate::checker::Tracker;
use crate::limits::READY_TIME;
use crate::{StreamCount, Totals, Uncertain};

impl ClientPool {
    /// Messages published by this pool that may not have reached the broker.
    #[must_use]
    pub fn uncertain(&self) -> Uncertain {
        let publishers = self.publishers.iter();
        Uncertain::new(publishers.map(|publisher| (publisher.stream, &publisher.uncertain)))
    }

    /// Returns the totals for a run that ends at `now`. `uncertain` must be merged from all pools.
    #[must_use]
    pub fn totals(&self, uncertain: &Uncertain, now: Instant) -> Totals {
        let mut totals = Totals {
            faults: self.checker.faults.clone(),
            unready: self.unready(now),
            wills_due: self.counters.wills_due,
            wills: self.counters.wills,
            births_due: self.counters.births_due,
            births: self.counters.births,
            ..Totals::default()
        };
        let mut streams = self.sent(uncertain);
        let mut start = 0;
        for (local, member) in (0..).zip(&self.members) {
            let end = member.trackers_end as usize;
            for tracker in &self.trackers[start..end] {
                if tracker.is_unordered && !tracker.is_shared {
                    let id = tracker.entry;
                    let counted = self
                        .checker
                        .counted(id, tracker.base, &self.audience, uncertain);
                    totals.entries.extend(counted);
                }
                if tracker.is_unordered {
                    if self.is_best_effort(member, *tracker) {
                        totals.best_effort_entries.push(tracker.entry.0);
                    }
                } else {
                    self.add_received(local, member, *tracker, uncertain, &mut streams);
                }
            }
            start = end;
        }
        totals.streams = streams.into_values().collect();
        for (id, base) in (0..).map(EntryId).zip(&self.bitmap_bases) {
            let entry = self.audience.entry(id);
            if entry.shared {
                let counted = self.checker.counted(id, *base, &self.audience, uncertain);
                totals.entries.extend(counted);
            }
        }
        totals.normalize();
        totals
    }

    /// Counts the clients that had enough time to become ready but never did.
    fn unready(&self, now: Instant) -> u64 {
        let is_unready = |member: &&Member| {
            let flags = member.flags;
            let had_time =
                !member.phase.is_transitional() || now.since(member.requested_at) >= READY_TIME;
            member.requested_at > Instant::ZERO
                && !flags.has(Flags::WAS_READY)
                && !flags.has(Flags::CANCELLED)
                && had_time
        };
        self.members.iter().filter(is_unready).count() as u64
    }

    /// What the pool's publishers sent, by stream.
    fn sent(&self, uncertain: &Uncertain) -> BTreeMap<u32, StreamCount> {
        let streams = self.publishers.iter().map(|publisher| {
            let stream = publisher.stream;
            let (responses, unanswered) = if let Some(at) = publisher.response_record {
                let ranges = uncertain.of(stream);
                let unanswered = self.checker.unanswered(at, ranges);
                (self.checker.messages(at), unanswered)
            } else {
                // The missing responses cannot be identified.
                let all = u64::from(publisher.copies) * uncertain.count(stream);
                (publisher.responses, all)
            };
            let count = StreamCount {
                stream,
                sent: publisher.sequence.into(),
                responses,
                unanswered,
                ..StreamCount::default()
            };
            (stream, count)
        });
        streams.collect()
    }

    fn is_slow(&self, member: &Member) -> bool {
        self.plan.groups[usize::from(member.group)].reading != Reading::Full
    }

    /// Whether a member has reconnected since publishing started.
    fn was_offline(member: &Member) -> bool {
        // The first connect of a late joiner also increments the epoch.
        member.epoch > u16::from(member.flags.has(Flags::LATE))
    }

    /// Whether an unordered subscription of this member is exempt from the loss check.
    fn is_best_effort(&self, member: &Member, tracker: Tracker) -> bool {
        let flags = member.flags;
        let fetches = self.audience.entry(tracker.entry).retained;
        flags.has(Flags::LEFT_EARLY)
            || Self::was_offline(member)
            || self.is_slow(member)
            || (fetches && !flags.has(Flags::WAS_READY))
    }

    /// Adds the deliveries of one ordered subscription to each publisher's totals in `streams`.
    fn add_received(
        &self,
        local: u32,
        member: &Member,
        tracker: Tracker,
        uncertain: &Uncertain,
        streams: &mut BTreeMap<u32, StreamCount>,
    ) {
        let entry = self.audience.entry(tracker.entry);
        let group = &self.groups[usize::from(member.group)];
        let (slow, was_offline) = (self.is_slow(member), Self::was_offline(member));
        let exempt = member.flags.has(Flags::LATE) || !member.flags.has(Flags::WAS_READY) || slow;
        let (client, _) = self.number(local);
        for received in self.checker.received(tracker, &self.audience, uncertain) {
            let source = self.source(received.stream);
            let settings = source
                .and_then(|(source, _)| self.groups[usize::from(source.group)].settings.as_ref());
            let published = settings.map_or(Qos::AtMostOnce, |settings| settings.qos);
            let is_queued_offline =
                group.keeps_session && published.min(entry.qos) != Qos::AtMostOnce;
            let absent = was_offline || member.flags.has(Flags::LEFT_EARLY);
            let count = streams
                .entry(received.stream)
                .or_insert_with(|| StreamCount {
                    stream: received.stream,
                    ..StreamCount::default()
                });
            if exempt || (absent && !is_queued_offline) {
                count.best_effort_clients += 1;
                count.best_effort_received += received.messages;
                count.best_effort_missed += if slow { 0 } else { received.missed };
            } else {
                count.received += received.messages;
                count.exempted += received.exempted;
            }
            if let (None, Some(first)) = (count.example, received.first_missed) {
                count.example = Some((client.0, first));
            }
        }
    }
}
