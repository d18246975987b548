//! What streams and queues must hold and deliver.

use std::collections::{BTreeMap, BTreeSet};

use store_memory::Image;
use store_model::{Answer, Family, Read, Reader, WallClock, stream_name};
use wire_message::{Instant, Qos};

use super::TOPICS;
use crate::history::{ClientNumber, PublishId};
use crate::violation::{Checked, ensure};

/// The retention of the stream `short`.
pub(super) const SHORT_MESSAGES: u64 = 3;

#[derive(Default)]
pub(super) struct StreamOracle {
    /// The messages, with publisher and QoS. A message's position here is its number, which selects its topic.
    pub(super) published: Vec<(PublishId, ClientNumber, Qos)>,
    pub(super) acknowledged: BTreeSet<usize>,
    /// By stream and offset: the message, and when it was first delivered.
    seen: BTreeMap<(&'static str, u64), (usize, Instant)>,
    /// When a worker first acknowledged each offset of the queue.
    pub(super) settled: BTreeMap<u64, Instant>,
}

/// Whether all workers refuse a message.
pub(super) const fn is_poison(message: usize) -> bool {
    message % 10 == 7
}

impl StreamOracle {
    pub(super) fn number(&self, id: PublishId) -> usize {
        let found = self.published.binary_search_by_key(&id, |it| it.0);
        found.expect("no other message has the topic of a stream")
    }

    /// The offsets and messages that were delivered from a stream.
    pub(super) fn log(&self, name: &'static str) -> impl Iterator<Item = (u64, usize)> {
        self.seen
            .range((name, 0)..(name, u64::MAX))
            .map(|((_, offset), (message, _))| (*offset, *message))
    }

    pub(super) fn delivered(
        &mut self,
        name: &'static str,
        offset: u64,
        message: usize,
        now: Instant,
    ) -> Checked {
        let (known, _) = *self.seen.entry((name, offset)).or_insert((message, now));
        ensure(known == message, "stream", || {
            format!("{name} has s{known} and s{message} at {offset}")
        })?;
        let may_repeat = name == "dead" || self.published[message].2 == Qos::AtLeastOnce;
        ensure(
            may_repeat || self.log(name).filter(|it| it.1 == message).count() == 1,
            "stream",
            || format!("{name} has the QoS 2 message s{message} twice"),
        )
    }

    /// Checks that a reader, whose next offset is `next`, is at the end.
    pub(super) fn check_reader(&self, name: &'static str, next: u64) -> Checked {
        let least = if name == "dead" {
            0
        } else {
            self.acknowledged.len() as u64
        };
        ensure(
            next >= least && self.log(name).all(|(offset, _)| offset < next),
            "reader",
            || format!("a reader of {name} stays at {next}"),
        )?;
        // Retention explains a gap only before the messages that it keeps.
        let is_seen = |offset| self.seen.contains_key(&(name, offset));
        let has_tail = name != "short" || (next.saturating_sub(SHORT_MESSAGES)..next).all(is_seen);
        let has_topic = |it: &usize| {
            self.log(name)
                .any(|(_, other)| other % TOPICS.len() == it % TOPICS.len())
        };
        let has_topics = name != "last" || self.acknowledged.iter().all(has_topic);
        ensure(has_tail && has_topics, "reader", || {
            format!("a reader of {name} has skipped what the stream must keep")
        })?;
        if name != "all" {
            return Ok(());
        }
        let mut latest = BTreeMap::new();
        for message in &self.acknowledged {
            let first = self.log(name).find(|it| it.1 == *message);
            let before = latest.insert(self.published[*message].1, first).flatten();
            ensure(first > before, "stream", || {
                format!("s{message} is lost or out of order: {first:?} after {before:?}")
            })?;
        }
        Ok(())
    }

    pub(super) fn check_queue(&self) -> Checked {
        let dead: BTreeSet<_> = self.log("dead").map(|(_, message)| message).collect();
        let (mut done, mut free_at) = (dead.clone(), [Instant::ZERO; TOPICS.len()]);
        for (offset, message) in self.log("jobs") {
            let key = &mut free_at[message % TOPICS.len()];
            ensure(self.seen[&("jobs", offset)].1 >= *key, "queue", || {
                format!("offset {offset} is delivered before its key is free")
            })?;
            if !dead.contains(&message)
                && let Some(at) = self.settled.get(&offset)
            {
                *key = *at;
                done.insert(message);
            }
        }
        let lost = self.acknowledged.difference(&done).next();
        ensure(lost.is_none(), "queue", || {
            format!("{lost:?} is neither settled nor a dead letter")
        })
    }
}

/// Checks that the stored counts are exact and within the limits.
pub(super) fn check_retention(image: &Image) -> Checked {
    let read = Read::Sessions {
        after: None,
        until: None,
    };
    let Ok(Answer::Sessions(chunk)) = Reader::new(image, WallClock::default()).answer(&read) else {
        unreachable!("an image is always readable");
    };
    for session in chunk.sessions {
        let Some((name, head)) = stream_name(session.client.as_str()).zip(session.stream) else {
            continue;
        };
        let prefix = [&session.number.0.to_be_bytes()[..], &[0]].concat();
        let count = image.prefixed(Family::Streams, &prefix).count() as u64;
        let expected = match name {
            "jobs" => 0..=0,
            "last" => head.next.min(1)..=TOPICS.len() as u64,
            "short" => head.next.min(SHORT_MESSAGES)..=SHORT_MESSAGES,
            _ => head.next..=head.next,
        };
        ensure(
            count == head.messages && expected.contains(&count),
            "retention",
            || format!("{name} has {count} messages: {head:?}"),
        )?;
    }
    Ok(())
}
