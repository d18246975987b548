//! Finds the connected readers of a new message by its topic, and remembers where each has unread messages.

use core::ops::Range;

use shard_table::{Key, Slab};
use shard_topics::{FilterId, Index, SessionIndex, Subscription, SubscriptionId, TopicKey};
use wire_message::{FilterRef, FilterTarget, Seed, TopicRef};

use super::Requester;

#[derive(Debug)]
pub(super) struct Matches {
    seed: Seed,
    index: Index,
    readers: Slab<Unread>,
    scratch: Vec<FilterId>,
}

/// A reader's place in [`Matches`].
pub(super) type MatchKey = (Key<Unread>, SubscriptionId);

/// From the offset `since` on, all messages that match a reader's filter lie within `offsets`.
#[derive(Debug)]
pub(super) struct Unread {
    reader: Requester,
    since: u64,
    offsets: Range<u64>,
}

impl Matches {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            seed,
            index: Index::uncached(seed),
            readers: Slab::new(),
            scratch: Vec::new(),
        }
    }

    /// Adds a reader. `next` is the offset of the next message.
    pub(super) fn insert(
        &mut self,
        reader: Requester,
        filter: FilterRef<'_>,
        next: u64,
    ) -> MatchKey {
        let key = self.readers.insert(Unread {
            reader,
            since: next,
            offsets: next..next,
        });
        let (target, session) = (FilterTarget::Plain(filter), SessionIndex(key.index()));
        (
            key,
            self.index
                .subscribe(target, session, Subscription::default())
                .id,
        )
    }

    pub(super) fn remove(&mut self, (key, id): MatchKey) {
        self.readers.remove(key);
        self.index.unsubscribe(id, SessionIndex(key.index()));
    }

    /// Notes a new message, and passes the readers that had nothing to read to `wake`.
    pub(super) fn append(
        &mut self,
        offset: u64,
        topic: TopicRef<'_>,
        mut wake: impl FnMut(Requester),
    ) {
        self.scratch.clear();
        self.index
            .lookup(TopicKey::new(topic, self.seed), &mut self.scratch);
        for filter in &self.scratch {
            self.index.filter(*filter).for_each_subscriber(|it| {
                if let Some((_, unread)) = self.readers.at_mut(it.session.0) {
                    if unread.offsets.is_empty() {
                        unread.offsets.start = offset;
                        wake(unread.reader);
                    }
                    unread.offsets.end = offset + 1;
                }
            });
        }
    }

    /// The offsets from `first` on that may match a reader's filter. After `None`, the next match wakes the reader.
    pub(super) fn unread(&mut self, (key, _): MatchKey, first: u64) -> Option<Range<u64>> {
        let Some(unread) = self.readers.get_mut(key).filter(|it| it.since <= first) else {
            return Some(first..u64::MAX);
        };
        let Range { start, end } = unread.offsets;
        if first < end {
            return Some(start.max(first)..end);
        }
        (unread.since, unread.offsets) = (end, end..end);
        None
    }
}

#[cfg(test)]
mod tests {
    use wire_message::ShardId;

    use super::*;

    fn insert(matches: &mut Matches, id: u64, filter: &str) -> MatchKey {
        let reader = Requester {
            channel: None,
            shard: ShardId(0),
            id,
        };
        matches.insert(reader, FilterRef::new(filter).unwrap(), 10)
    }

    fn append(matches: &mut Matches, offset: u64, topic: &str) -> Vec<u64> {
        let mut woken = Vec::new();
        matches.append(offset, TopicRef::new(topic).unwrap(), |it| {
            woken.push(it.id);
        });
        woken.sort_unstable();
        woken
    }

    #[test]
    fn a_message_wakes_only_the_idle_readers_of_its_topic() {
        let matches = &mut Matches::new(Seed(1));
        let keys: Vec<_> = (0..1000)
            .map(|id| insert(matches, id, &format!("t/{id}")))
            .collect();
        insert(matches, 1000, "+/7/#");
        assert_eq!(append(matches, 10, "t/7"), [7, 1000]);
        assert!(append(matches, 11, "t/7").is_empty());
        assert_eq!(matches.unread(keys[7], 12), None);
        assert_eq!(append(matches, 12, "t/7"), [7]);
        matches.remove(keys[8]);
        assert!(append(matches, 13, "t/8").is_empty());
    }

    #[test]
    fn a_reader_skips_only_what_is_known_not_to_match() {
        let matches = &mut Matches::new(Seed(1));
        let key = insert(matches, 1, "t");
        for offset in [20, 30] {
            append(matches, offset, "t");
        }
        assert_eq!(matches.unread(key, 9), Some(9..u64::MAX));
        assert_eq!(matches.unread(key, 10), Some(20..31));
        assert_eq!(matches.unread(key, 25), Some(25..31));
        assert_eq!(matches.unread(key, 40), None);
        // It has dropped its pages, and reads them again.
        assert_eq!(matches.unread(key, 20), Some(20..u64::MAX));
    }
}
