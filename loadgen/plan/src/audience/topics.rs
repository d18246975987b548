//! A sorted topic index, so that a filter scans only the topics with its literal prefix.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use wire_message::{FilterRef, TopicName};

use super::{RangeSet, topic_hash};
use crate::{Plan, PlanError, RunId};

/// Topics and the streams that use them. A *stream* is the messages of one publisher.
#[derive(Default)]
pub(super) struct Topics {
    /// By tenant and topic.
    streams: BTreeMap<String, BTreeMap<Box<str>, (TopicName, RangeSet)>>,
    /// Topic hash per stream; zero if the topic contains the sequence number.
    hashes: Vec<u32>,
}

impl Topics {
    pub(super) fn new(plan: &Plan, run: RunId) -> Result<Self, PlanError> {
        let mut topics = Self::default();
        let mut stream = 0;
        for group in &plan.groups {
            let Some(publishing) = &group.publish else {
                continue;
            };
            for variables in group.template_contexts(run, plan.seed) {
                let text = publishing.topic.text(&variables);
                let has_fixed_topic = !publishing.topic.has_sequence();
                topics.hashes.push(if has_fixed_topic {
                    topic_hash(text.as_bytes())
                } else {
                    0
                });
                topics.add(group.tenant_of(&variables), text, stream)?;
                stream += 1;
            }
        }
        Ok(topics)
    }

    /// Indexes the will topics, using client numbers as stream numbers.
    pub(super) fn of_wills(plan: &Plan, run: RunId) -> Result<Self, PlanError> {
        let mut topics = Self::default();
        for group in &plan.groups {
            // A delayed will is cancelled if its client reconnects in time.
            let will = group.connect.will.as_ref().filter(|will| will.delay_s == 0);
            let Some(will) = will else {
                continue;
            };
            for variables in group.template_contexts(run, plan.seed) {
                let (tenant, topic) = (group.tenant_of(&variables), will.topic.text(&variables));
                topics.add(tenant, topic, variables.number)?;
            }
        }
        Ok(topics)
    }

    /// Adds the topic of `stream`. Streams must be added in ascending order.
    fn add(&mut self, tenant: String, text: String, stream: u32) -> Result<(), PlanError> {
        let topic = TopicName::try_from(text.as_str()).map_err(|error| PlanError::Topic {
            topic: text.clone(),
            error,
        })?;
        let entry = self.streams.entry(tenant).or_default().entry(text.into());
        let (_, set) = entry.or_insert_with(|| (topic, RangeSet::default()));
        assert!(set.push(stream, 1), "streams are visited in order");
        Ok(())
    }

    /// The topic hash of each stream.
    pub(super) fn into_hashes(self) -> Vec<u32> {
        self.hashes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// The streams of `tenant` whose topics match `filter`.
    ///
    /// Topics with `${s}` are indexed with sequence number 0, so filters must not depend on it.
    pub(super) fn matching(&self, tenant: &str, filter: FilterRef<'_>) -> RangeSet {
        let Some(streams) = self.streams.get(tenant) else {
            return RangeSet::default();
        };
        if !filter.is_wildcard() {
            let found = streams.get(filter.as_str());
            return found.map_or_default(|(_, set)| set.clone());
        }
        let (prefix, _) = filter.literal_prefix();
        let from = streams.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let candidates = from.take_while(|(topic, _)| topic.starts_with(prefix));
        let matching = candidates.filter(|(_, (topic, _))| filter.matches(topic.as_ref()));
        // Topic order differs from stream order, so sort the runs.
        let runs = matching.flat_map(|(_, (_, set))| set.runs());
        let mut all = RangeSet::default();
        for (start, len) in runs.collect::<BTreeSet<_>>() {
            assert!(all.push(start, len), "a stream has one topic");
        }
        all
    }
}
