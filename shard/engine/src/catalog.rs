//! The declared streams and queues, and the subscriptions that name them.
//!
//! A reader is a shared subscription whose interest is not announced. So mount points, the ACL and its rechecks see its
//! topic filter like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_topics::{FilterSet, group_hash};
use store_model::{StreamPosition, StreamStart, UnixMillis};
use wire_message::{FilterRef, FilterTarget, Seed};

use crate::settings::StreamDefinition;

/// The start of the group name of a stream's readers.
const GROUP_PREFIX: &str = "$stream:";

/// September 2001 in Unix seconds, milliseconds and microseconds.
const FIRST_TIME_S: u64 = 1_000_000_000;
const FIRST_TIME_MS: u64 = FIRST_TIME_S * 1_000;
const FIRST_TIME_US: u64 = FIRST_TIME_MS * 1_000;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    by_name: BTreeMap<Arc<str>, Arc<StreamDefinition>>,
    /// The queues, by the hash of the shared subscription with their name and filter.
    queues: BTreeMap<u64, Arc<str>>,
    /// The filters of all streams and queues; `None` if there are none.
    topics: Option<Arc<FilterSet>>,
}

impl Catalog {
    pub(crate) fn new(definitions: &[StreamDefinition], seed: Seed) -> Self {
        let dead_letters = definitions
            .iter()
            .filter_map(StreamDefinition::dead_letters);
        let all = definitions.iter().cloned().chain(dead_letters);
        let queues = definitions.iter().filter(|it| it.queue.is_some());
        let mut topics = FilterSet::default();
        for definition in definitions {
            topics.insert(definition.filter.as_ref(), 0);
        }
        Self {
            topics: (!topics.is_empty()).then(|| Arc::new(topics)),
            by_name: all.map(|it| (Arc::clone(&it.name), Arc::new(it))).collect(),
            queues: queues
                .map(|it| (hash_of(it, seed), Arc::clone(&it.name)))
                .collect(),
        }
    }

    /// The topics that any stream or queue stores.
    pub(crate) const fn topics(&self) -> Option<&Arc<FilterSet>> {
        self.topics.as_ref()
    }

    /// The queue that has the name and filter of a shared subscription.
    pub(crate) fn queue_of(&self, group: u64) -> Option<&Arc<str>> {
        self.queues.get(&group)
    }

    /// The hash by which [`Self::queue_of`] finds the queue that a subscription consumes.
    pub(crate) fn queue_hash(&self, target: FilterTarget<'_>, seed: Seed) -> Option<u64> {
        let (name, _) = self.source(target).filter(|(_, is_queue)| *is_queue)?;
        Some(hash_of(self.find(&name)?, seed))
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Arc<StreamDefinition>> {
        self.by_name.get(name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// Turns `$stream/<name>[@<start>][/<filter>]` and `$queue/<name>[/<filter>]` into shared subscriptions.
    pub(crate) fn canonical(&self, text: &str, mount: &str) -> Option<String> {
        let mut parts = text.strip_prefix('$')?.splitn(3, '/');
        let (prefix, name) = match (parts.next()?, parts.next()?) {
            ("stream", name) => (GROUP_PREFIX, name.split('@').next()?),
            ("queue", name) if self.find(name)?.queue.is_some() => ("", name),
            _ => return None,
        };
        let own = || unmounted(self.find(name)?.filter.as_str(), mount);
        let filter = parts.next().or_else(own).unwrap_or("#");
        if prefix.is_empty() {
            // With a filter outside the queue, it remains the ordinary `$queue/<filter>`.
            let (stored, mounted) = (&self.find(name)?.filter, [mount, filter].concat());
            if !overlap(stored.as_ref(), FilterRef::new(&mounted).ok()?) {
                return None;
            }
        }
        Some(format!("$share/{prefix}{name}/{filter}"))
    }

    /// Where a subscription starts, given its filter as sent and its user property. `None` if it must be refused.
    pub(crate) fn start(
        &self,
        text: &str,
        property: Option<&str>,
        now: UnixMillis,
    ) -> Option<StreamStart> {
        let listed = || text.strip_prefix("$share/")?.strip_prefix(GROUP_PREFIX);
        let Some(rest) = text.strip_prefix("$stream/").or_else(listed) else {
            return (!self.is_nested(text)).then_some(StreamStart::Latest);
        };
        let mut parts = rest.split('/').next()?.splitn(2, '@');
        self.find(parts.next()?)?;
        parts
            .next()
            .or(property)
            .map_or(Some(StreamStart::Latest), |start| {
                StreamStart::parse(start, now)
            })
    }

    /// Whether a stream or queue is named behind another prefix, as in `$share/g/$stream/s`.
    fn is_nested(&self, text: &str) -> bool {
        if !text.starts_with('$') {
            return false;
        }
        let Ok(FilterTarget::Shared(_, inner) | FilterTarget::Exclusive(inner)) =
            FilterTarget::parse(text)
        else {
            return false;
        };
        let mut levels = inner.levels();
        match (levels.next(), levels.next()) {
            (Some("$stream"), Some(_)) => true,
            (Some("$queue"), Some(name)) => self.find(name).is_some(),
            _ => false,
        }
    }

    /// Whether a subscription reads a stream that stores none of its topics.
    pub(crate) fn is_outside(&self, group: &str, filter: FilterRef<'_>) -> bool {
        group.strip_prefix(GROUP_PREFIX).is_some_and(|name| {
            self.find(name)
                .is_none_or(|it| !overlap(it.filter.as_ref(), filter))
        })
    }

    /// Whether a subscription reads a stream that is no longer declared.
    pub(crate) fn is_deleted(&self, target: FilterTarget<'_>) -> bool {
        self.source(target)
            .is_some_and(|(name, _)| self.find(&name).is_none())
    }

    /// The topic by which ACL rules name the stream or queue that a subscription reads.
    pub(crate) fn acl_name(&self, target: FilterTarget<'_>) -> Option<String> {
        let (name, is_queue) = self.source(target)?;
        Some([if is_queue { "$queue/" } else { "$stream/" }, &*name].concat())
    }

    /// The name that a subscription reads, and whether it consumes a queue.
    pub(crate) fn source(&self, target: FilterTarget<'_>) -> Option<(Arc<str>, bool)> {
        let FilterTarget::Shared(group, filter) = target else {
            return None;
        };
        if let Some(name) = group.as_str().strip_prefix(GROUP_PREFIX) {
            return Some((name.into(), false));
        }
        let found = self.find(group.as_str())?;
        (found.queue.is_some() && overlap(found.filter.as_ref(), filter))
            .then(|| (Arc::clone(&found.name), true))
    }
}

fn hash_of(queue: &StreamDefinition, seed: Seed) -> u64 {
    group_hash(&queue.name, queue.filter.as_str(), seed)
}

pub(crate) fn is_stream_group(group: &str) -> bool {
    group.starts_with(GROUP_PREFIX)
}

/// The group and the filter in `$stream/...` or `$queue/...`, whether or not the name is declared.
pub(crate) fn named_group(text: &str) -> Option<(String, Option<&str>)> {
    let mut parts = text.splitn(3, '/');
    let group = match (parts.next()?, parts.next()?) {
        ("$stream", name) => [GROUP_PREFIX, name.split('@').next()?].concat(),
        ("$queue", name) => name.to_owned(),
        _ => return None,
    };
    Some((group, parts.next()))
}

/// The levels of a filter below a mount point.
fn unmounted<'a>(mut filter: &'a str, mount: &str) -> Option<&'a str> {
    for level in mount.split_inclusive('/') {
        filter = filter
            .strip_prefix(level)
            .or_else(|| filter.strip_prefix("+/"))?;
    }
    Some(filter)
}

/// Whether a topic can match both filters.
fn overlap(one: FilterRef<'_>, other: FilterRef<'_>) -> bool {
    let (mut one, mut other) = (one.levels(), other.levels());
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(left), Some(right)) if left == right || left == "+" || right == "+" => {}
            _ => return false,
        }
    }
}

/// Recognizes a new reader's start in Unix seconds, milliseconds or nanoseconds. A number up to `next` is an offset.
pub(crate) fn resolve_start(position: &mut StreamPosition, next: u64) {
    let time_ms = match (position.id, position.start) {
        (0, StreamStart::Offset(ms @ FIRST_TIME_MS..)) if ms > next => ms,
        (0, StreamStart::Offset(seconds @ FIRST_TIME_S..)) if seconds > next => seconds * 1_000,
        (0, StreamStart::Time(UnixMillis(us @ FIRST_TIME_US..))) => us / 1_000,
        _ => return,
    };
    position.start = StreamStart::Time(UnixMillis(time_ms));
}
