//! Fingerprints of the peers' non-shared filters of the form `prefix/#`, of which a fleet has one per device.
//!
//! They arrive as texts, like other patterns. A fingerprint keeps the bucket of the prefix and the part of the text, so
//! a repair finds the entries of a stream as it does for exact filters.

use wire_message::TopicRef;

use super::exact::{ExactTable, Fingerprint};
use super::limits::PARTS;
use super::message::{PERSISTENT_GROUP, Pattern, digest};
use super::remote::Wanted;
use super::scope::{PRECISIONS, Scope};

/// The bits of a hash that select its part.
const PART_BITS: u64 = (PARTS as u64 - 1) << 32;

#[derive(Debug)]
pub(super) struct Subtrees {
    pub(super) scope: Scope,
    pub(super) table: ExactTable,
    /// Bit `n` is set if a prefix with `n` separators was ever added.
    depths: u64,
}

impl Subtrees {
    pub(super) fn new(scope: Scope) -> Self {
        // A false positive forwards a whole subtree, so it must be much rarer than for one topic.
        let precision = *PRECISIONS.end();
        let scope = Scope { precision, ..scope };
        Self {
            scope,
            table: ExactTable::new(scope.bits()),
            depths: 0,
        }
    }

    /// The fingerprint of a pattern, or `None` if it must be kept as a text.
    pub(super) fn fingerprint(&self, pattern: &Pattern) -> Option<Fingerprint> {
        let (prefix, _) = prefix_of(pattern)?;
        let hash = self.scope.seed.hash(prefix.as_bytes());
        self.scope.owns(hash).then(|| {
            let mut text = Vec::with_capacity(pattern.filter.len() + 2);
            pattern.write(&mut text);
            self.combine(hash, &text)
        })
    }

    /// Makes lookups probe the depth of a pattern that is added to the table.
    pub(super) fn add_depth(&mut self, pattern: &Pattern) {
        self.depths |= prefix_of(pattern).map_or(0, |(_, depth)| depth);
    }

    /// Adds the peers that want a topic, and their persistence marks.
    pub(super) fn lookup(&self, topic: TopicRef<'_>, wanted: &mut Wanted) {
        let topic = topic.as_str().as_bytes();
        let (mut depths, mut end) = (self.depths, 0);
        // The whole topic is a prefix too: `a/#` matches `a`.
        while depths != 0
            && let Some(rest) = topic.get(end..)
        {
            end += rest.iter().position(|it| *it == b'/').unwrap_or(rest.len());
            if depths & 1 == 1 {
                self.lookup_prefix(&topic[..end], wanted);
            }
            (depths, end) = (depths >> 1, end + 1);
        }
    }

    /// Adds the peers that subscribe to `prefix/#`, and their persistence marks.
    pub(super) fn lookup_prefix(&self, prefix: &[u8], wanted: &mut Wanted) {
        let hash = self.scope.seed.hash(prefix);
        if !self.scope.owns(hash) {
            return;
        }
        let mark = [prefix, b"/#\0", PERSISTENT_GROUP.as_bytes()].concat();
        let plain = &mark[..mark.len() - PERSISTENT_GROUP.len()];
        self.table
            .lookup(self.combine(hash, plain), &mut wanted.peers);
        self.table
            .lookup(self.combine(hash, &mark), &mut wanted.persistent);
    }

    /// The fingerprint from a prefix's hash and the text of [`Pattern::write`]. The digest alone would let clients
    /// construct collisions, because its seed is public.
    fn combine(&self, hash: u64, text: &[u8]) -> Fingerprint {
        self.scope
            .fingerprint((hash & !PART_BITS) ^ (digest(text) >> 32 << 32))
    }
}

/// The prefix of a non-shared `prefix/#` or of its persistence mark, and the bit of its depth. `None` above 64 levels.
fn prefix_of(pattern: &Pattern) -> Option<(&str, u64)> {
    let prefix = pattern.filter.strip_suffix("/#")?;
    if !matches!(&*pattern.group, "" | PERSISTENT_GROUP) || prefix.contains(['+', '#']) {
        return None;
    }
    let separators = u32::try_from(prefix.matches('/').count()).ok()?;
    Some((prefix, 1_u64.checked_shl(separators)?))
}
