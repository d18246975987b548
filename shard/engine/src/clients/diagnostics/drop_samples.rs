//! Examples of drops that are too frequent to record one by one.

use store_model::WallClock;
use wire_message::{ClientId, Instant, MessageRef, PublisherId, Qos};

use super::truncated;
use crate::clients::Clients;
use crate::interface::{DropSample, SampledDrop};
use crate::limits::{DROP_EXAMPLES_MAX, DROP_SAMPLE_INTERVAL};

/// The samples of each [`SampledDrop`]. Between two samples, a drop costs one comparison.
#[derive(Debug, Default)]
pub(super) struct DropSamples {
    /// When the next sample is due, by reason.
    due: [Instant; SampledDrop::COUNT],
    /// The oldest first.
    samples: Vec<Sample>,
}

#[derive(Debug)]
struct Sample {
    reason: SampledDrop,
    client: Option<ClientId>,
    topic: Box<str>,
    at: Instant,
}

impl DropSamples {
    pub(super) fn is_due(&self, reason: SampledDrop, now: Instant) -> bool {
        self.due[reason as usize] <= now
    }

    /// Adds a sample, which replaces an equal one or else the oldest beyond the limit.
    pub(super) fn add(
        &mut self,
        reason: SampledDrop,
        client: Option<ClientId>,
        topic: &str,
        at: Instant,
    ) {
        self.due[reason as usize] = at + DROP_SAMPLE_INTERVAL;
        let topic: Box<str> = truncated(topic).into();
        let samples = &mut self.samples;
        samples.retain(|it| it.reason != reason || it.client != client || it.topic != topic);
        if samples.iter().filter(|it| it.reason == reason).count() >= DROP_EXAMPLES_MAX
            && let Some(oldest) = samples.iter().position(|it| it.reason == reason)
        {
            samples.remove(oldest);
        }
        samples.push(Sample {
            reason,
            client,
            topic,
            at,
        });
    }
}

impl Clients {
    /// Keeps a drop as an example, if a sample is due.
    pub(crate) fn sample_drop(&mut self, reason: SampledDrop, client: PublisherId, topic: &[u8]) {
        if self.diagnostics.recent.samples.is_due(reason, self.now) {
            self.add_drop_sample(reason, client, topic);
        }
    }

    fn add_drop_sample(&mut self, reason: SampledDrop, client: PublisherId, topic: &[u8]) {
        // A publisher ID is the hash of the client ID with its lowest bit set.
        let key = self.find_hashed(client.0);
        let key = key.or_else(|| self.find_hashed(client.0 & !1));
        let client = key.and_then(|key| Some(self.sessions.get(key)?.client.clone()));
        let samples = &mut self.diagnostics.recent.samples;
        samples.add(reason, client, &String::from_utf8_lossy(topic), self.now);
    }

    /// The samples of all reasons.
    pub(crate) fn drop_samples(&self, clock: WallClock) -> Vec<DropSample> {
        let view = |sample: &Sample| DropSample {
            reason: sample.reason,
            client: sample.client.clone(),
            topic: sample.topic.clone(),
            at: clock.at(sample.at),
        };
        let all = &self.diagnostics.recent.samples;
        all.samples.iter().map(view).collect()
    }

    /// Counts a publish. `any` is whether it had a subscriber; if not, [`Self::note_unmatched`] follows the rules.
    pub(crate) fn count_published(&mut self, message: &MessageRef<'_>, any: bool) {
        if !any && message.qos != Qos::AtMostOnce {
            self.gaps.count_for_topic(message.topic);
        }
        self.count_routed(any);
    }

    /// The same for a publish that other subscriptions are not meant to get.
    pub(crate) fn count_routed(&mut self, any: bool) {
        let counters = &mut self.counters;
        counters.messages_publish += 1;
        if !any {
            counters.messages_dropped += 1;
            counters.messages_dropped_no_subscribers += 1;
        }
    }

    /// Counts a message without subscribers that a rule consumed or that is retained, or else offers it as an example of a drop.
    pub(crate) fn note_unmatched(&mut self, message: &MessageRef<'_>, is_consumed: bool) {
        if is_consumed {
            self.counters.messages_consumed_by_rules += 1;
        } else if message.retain {
            self.counters.messages_retained_unmatched += 1;
        } else {
            let topic = message.topic.as_str().as_bytes();
            self.sample_drop(SampledDrop::NoSubscribers, message.publisher, topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_delays_the_next_of_its_own_reason_only() {
        let (mut all, now) = (DropSamples::default(), Instant::ZERO);
        all.add(SampledDrop::Qos0Offline, None, "a", now);
        assert!(!all.is_due(SampledDrop::Qos0Offline, now));
        assert!(all.is_due(SampledDrop::Qos0Offline, now + DROP_SAMPLE_INTERVAL));
        assert!(all.is_due(SampledDrop::BacklogFull, now));
    }

    #[test]
    fn each_reason_keeps_its_newest_distinct_samples() {
        let mut all = DropSamples::default();
        all.add(SampledDrop::NoLocal, None, "own", Instant::ZERO);
        for topic in ["a", "b", "c", "d", "e", "f", "d", "d"] {
            all.add(SampledDrop::NoSubscribers, None, topic, Instant::ZERO);
        }
        let topics: Vec<_> = all.samples.iter().map(|it| &*it.topic).collect();
        assert_eq!(topics, ["own", "b", "c", "e", "f", "d"]);
    }
}
