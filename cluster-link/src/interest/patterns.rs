//! A sorted index of the wildcard filters and shared subscriptions of peers, except for those in `subtrees.rs`.
//!
//! An entry is the bytes `filter 0 group 0 peer shard`. Matching proceeds level by level, and each step seeks the first
//! entry with a given prefix.

use std::collections::BTreeSet;
use std::ops::Bound;

use wire_message::{ShardId, TopicRef};

use super::members::Members;
use super::message::{PERSISTENT_GROUP, Pattern};
use super::remote::Wanted;
use crate::{Peer, PeerSet};

/// A shared subscription that matches a topic, and the peers that have members of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The share name.
    pub group: Box<str>,
    /// The filter. The same share name with another filter is a different group.
    pub filter: Box<str>,
    /// Peers with members.
    pub peers: PeerSet,
}

#[derive(Debug, Default)]
pub(super) struct Patterns {
    entries: BTreeSet<Box<[u8]>>,
}

/// The remote shard that announced a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) peer: Peer,
    pub(super) shard: ShardId,
}

impl Patterns {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// True if it was not there.
    pub(super) fn insert(&mut self, pattern: &Pattern, source: Source) -> bool {
        self.entries.insert(entry(pattern, source))
    }

    /// True if it was there.
    pub(super) fn remove(&mut self, pattern: &Pattern, source: Source) -> bool {
        self.entries.remove(&entry(pattern, source))
    }

    /// Visits up to `count` entries after `after` and retains those that `keep` accepts. Returns a cursor if more may
    /// follow.
    pub(super) fn sweep(
        &mut self,
        after: Option<&[u8]>,
        count: usize,
        keep: impl Fn(&[u8], Source) -> bool,
    ) -> Option<Box<[u8]>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let seen = self.entries.range::<[u8], _>((from, Bound::Unbounded));
        let (mut last, mut drop, mut left) = (None, Vec::new(), count);
        for entry in seen.take(count) {
            let (text, source) = split(entry);
            if !keep(text, source) {
                drop.push(entry.clone());
            }
            (last, left) = (Some(entry.clone()), left - 1);
        }
        for entry in drop {
            self.entries.remove(&entry);
        }
        last.filter(|_| left == 0)
    }

    /// Adds the peers and groups that want a topic.
    pub(super) fn lookup(&self, topic: TopicRef<'_>, wanted: &mut Wanted) {
        let Some(first) = self.entries.first() else {
            return;
        };
        let topic_text = topic.as_str().as_bytes();
        // A candidate prefix: the first entry that has it, its length, and the remaining topic levels.
        let mut candidate = Some((&**first, 0, topic_text));
        // Usually there is only one candidate, so this does not allocate.
        let mut others = Vec::new();
        let mut text = Vec::with_capacity(topic_text.len() + 4);
        while let Some((first, length, rest)) = candidate.take().or_else(|| others.pop()) {
            text.clear();
            text.extend(&first[..length]);
            let end = rest.iter().position(|byte| *byte == b'/');
            let level = &rest[..end.unwrap_or(rest.len())];
            // Entries are sorted: if the first sorts after a wildcard here, none has that wildcard.
            let next = first
                .get(length)
                .filter(|_| length > 0 || !topic.is_dollar());
            let may_have = |wildcard| next.is_some_and(|next| *next <= wildcard);
            if may_have(b'#') {
                self.collect_matches(&mut text, b"#", first, wanted);
            }
            for level in [Some(level), may_have(b'+').then_some(&b"+"[..])] {
                let Some(level) = level else { continue };
                if end.is_none() {
                    self.collect_matches(&mut text, level, first, wanted);
                }
                text.extend(level);
                text.push(b'/');
                if let Some(end) = end {
                    let first = self.first(&text, first);
                    let longer = first.map(|first| (first, text.len(), &rest[end + 1..]));
                    if candidate.is_none() {
                        candidate = longer;
                    } else {
                        others.extend(longer);
                    }
                } else {
                    // `a/#` matches `a`, too.
                    self.collect_matches(&mut text, b"#", first, wanted);
                }
                text.truncate(length);
            }
        }
    }

    /// Adds the peers and groups that subscribe to exactly this filter.
    pub(super) fn lookup_filter(&self, filter: &str, wanted: &mut Wanted) {
        self.collect_matches(&mut Vec::new(), filter.as_bytes(), &[], wanted);
    }

    /// The distinct filters that start with `start`.
    pub(super) fn filters_starting_with<'a>(
        &'a self,
        start: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let first_from = move |from: &[u8]| {
            let entry = self.entries_from(from).next()?;
            let filter = text(entry.split(|byte| *byte == 0).next()?);
            filter.starts_with(start).then_some(filter)
        };
        core::iter::successors(first_from(start.as_bytes()), move |last| {
            first_from(&[last.as_bytes(), &[1]].concat())
        })
    }

    /// Adds the peers that announced exactly this filter and group.
    pub(super) fn subscribed_peers(&self, pattern: &Pattern, peers: &mut PeerSet) {
        let mut text = Vec::new();
        pattern.write(&mut text);
        text.push(0);
        let same = self
            .entries_from(&text)
            .take_while(|entry| entry.starts_with(&text));
        same.for_each(|entry| peers.insert(split(entry).1.peer));
    }

    /// The announced member counts of a group. Peers with the default count are absent.
    pub(super) fn members(&self, filter: &str, group: &str) -> Vec<(Peer, Members)> {
        let prefix = Members::prefix(filter, group);
        let announced = self.entries_from(&prefix);
        let announced = announced.map_while(|entry| entry.strip_prefix(&*prefix));
        let announced = announced.filter_map(|rest| {
            let (count, source) = split(rest);
            Some((source.peer, Members::parse(count)?))
        });
        announced.collect()
    }

    /// Whether any filter begins with a wildcard.
    pub(super) fn has_leading_wildcard(&self) -> bool {
        let Some(first) = self.entries.first() else {
            return false;
        };
        let mut prefixes = [&b"#\0"[..], b"+"].into_iter();
        prefixes.any(|candidate| self.first(candidate, first).is_some())
    }

    /// The first entry that starts with `prefix`. `known` is a lower bound, which often saves the search.
    fn first<'a>(&'a self, prefix: &[u8], known: &'a [u8]) -> Option<&'a [u8]> {
        let first = if known < prefix {
            self.entries_from(prefix).next()?
        } else {
            known
        };
        first.starts_with(prefix).then_some(first)
    }

    /// Adds the subscribers of the filter `prefix` followed by `level`. For `known`, see [`Self::first`].
    fn collect_matches(
        &self,
        prefix: &mut Vec<u8>,
        level: &[u8],
        known: &[u8],
        wanted: &mut Wanted,
    ) {
        let length = prefix.len();
        prefix.extend(level);
        prefix.push(0);
        if self.first(prefix, known).is_none() {
            prefix.truncate(length);
            return;
        }
        for entry in self.entries_from(prefix) {
            let Some(rest) = entry.strip_prefix(&**prefix) else {
                break;
            };
            let (name, Source { peer, .. }) = split(rest);
            if name.is_empty() {
                wanted.peers.insert(peer);
                continue;
            }
            if name == PERSISTENT_GROUP.as_bytes() {
                wanted.persistent.insert(peer);
                continue;
            }
            let (name, filter) = (text(name), text(&prefix[..prefix.len() - 1]));
            match wanted.groups.last_mut() {
                Some(last) if *last.group == *name && *last.filter == *filter => {
                    last.peers.insert(peer);
                }
                _ => {
                    let mut peers = PeerSet::EMPTY;
                    peers.insert(peer);
                    wanted.groups.push(Group {
                        group: name.into(),
                        filter: filter.into(),
                        peers,
                    });
                }
            }
        }
        prefix.truncate(length);
    }

    fn entries_from(&self, start: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        let entries = self
            .entries
            .range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        entries.map(|entry| &**entry)
    }
}

fn entry(pattern: &Pattern, Source { peer, shard }: Source) -> Box<[u8]> {
    let mut bytes = Vec::with_capacity(pattern.filter.len() + pattern.group.len() + 4);
    pattern.write(&mut bytes);
    bytes.extend([0, peer.0, shard.0]);
    bytes.into()
}

/// Splits an entry, or a suffix of one, into its text and its source.
fn split(entry: &[u8]) -> (&[u8], Source) {
    let Some((text, [0, peer, shard])) = entry.split_last_chunk() else {
        unreachable!("every entry ends with its source");
    };
    let source = Source {
        peer: Peer(*peer),
        shard: ShardId(*shard),
    };
    (text, source)
}

fn text(bytes: &[u8]) -> &str {
    core::str::from_utf8(bytes).expect("entries are built from UTF-8 strings")
}
