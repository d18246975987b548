//! Messages of the interest replication protocol.

use rkyv::{Archive, Deserialize, Serialize};
use wire_message::Seed;

use super::limits::PARTS;

/// The group of a pattern's persistence mark. No valid share name contains a wildcard.
pub(super) const PERSISTENT_GROUP: &str = "+";

/// The bits in which an exact filter's persistence mark differs from its hash. Bit 38 changes the fingerprint, but
/// neither bucket nor part. Bit 16 is zero in announced hashes, so a mark never equals another filter.
const PERSISTENT_BITS: u64 = 1 << 38 | 1 << 16;

/// A filter with wildcards, or that of a shared subscription.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// The filter.
    pub filter: Box<str>,
    /// The share name; empty for an ordinary subscription.
    pub group: Box<str>,
}

/// A filter that a node subscribes to.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InterestEntry {
    /// A filter without wildcards, by the hash of its text: [`Seed::hash`] with a seed that all nodes
    /// of the cluster share.
    Exact(u64),
    /// A wildcard filter or a shared subscription.
    Pattern(Pattern),
}

/// The changes to a stream since the previous delta.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    /// The number of this delta in its stream: the first is 1.
    pub version: u64,
    /// Filters added (true) or removed (false), in order.
    pub changes: Vec<(bool, InterestEntry)>,
}

/// A repair request, with the receiver's state of a stream.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RepairRequest {
    /// The latest version received.
    pub version: u64,
    /// Bit mask of the parts that are not in sync at that version.
    pub unknown: u64,
    /// The checksum of each part.
    pub digests: Box<[u64; PARTS]>,
}

/// The reply to a [`RepairRequest`].
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The stream version of the checksums and filters.
    pub version: u64,
    /// The checksum of each part.
    pub digests: Box<[u64; PARTS]>,
    /// All filters of some parts.
    pub parts: Vec<(u8, Vec<InterestEntry>)>,
}

impl Pattern {
    /// Appends the filter and the share name, separated by a zero byte, which neither can contain.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.filter.as_bytes());
        out.push(0);
        out.extend(self.group.as_bytes());
    }
}

impl InterestEntry {
    /// The entry that is announced beside this non-shared filter while a persistent session subscribes to it.
    #[must_use]
    pub fn persistence_mark(self) -> Self {
        match self {
            Self::Exact(hash) => Self::Exact(hash ^ PERSISTENT_BITS),
            Self::Pattern(pattern) => Self::Pattern(Pattern {
                filter: pattern.filter,
                group: PERSISTENT_GROUP.into(),
            }),
        }
    }

    /// The filter's contribution to its part's checksum, identical on every node.
    pub(super) fn digest(&self) -> u64 {
        match self {
            Self::Exact(hash) => *hash,
            Self::Pattern(pattern) => {
                let mut text = Vec::new();
                pattern.write(&mut text);
                digest(&text)
            }
        }
    }
}

/// The digest of a pattern as [`Pattern::write`] writes it.
pub(super) fn digest(text: &[u8]) -> u64 {
    Seed(0).hash(text)
}

/// The part to which a filter belongs.
pub(super) fn part(digest: u64) -> usize {
    usize::try_from((digest >> 32) % PARTS as u64).expect("less than the number of parts")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions compare these hashes. If this fails, the protocol needs its own stable hash.
    #[test]
    fn hashes_are_the_same_in_all_versions() {
        let pattern = Pattern {
            filter: "a/+".into(),
            group: "g".into(),
        };
        let topic = b"fleet/7/site/12/device/4711/state";
        let hashes = [
            InterestEntry::Pattern(pattern).digest(),
            Seed(7).hash(topic),
        ];
        assert_eq!(
            hashes,
            [3_734_015_582_224_749_400, 5_022_842_744_823_659_969]
        );
    }
}
