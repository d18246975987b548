//! The partitions of a topic, and which of them a record goes to.

use std::sync::Arc;

/// The partitions of a topic.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) topic: Arc<str>,
    /// At least one.
    pub(super) partitions: i32,
    /// Those that have a leader.
    pub(super) available: Vec<i32>,
}

impl Layout {
    /// The partition that the Java client chooses for `key`.
    pub(super) fn partition_of(&self, key: &[u8]) -> i32 {
        (murmur2(key) & 0x7fff_ffff).cast_signed() % self.partitions
    }

    /// The partition for a record that may go anywhere: round robin by `turn`, among the healthy ones if there are any.
    pub(super) fn any_partition(&self, turn: usize, is_stalled: impl Fn(i32) -> bool) -> i32 {
        let start = turn.checked_rem(self.available.len()).unwrap_or(0);
        let (before, after) = self.available.split_at(start);
        let mut candidates = after.iter().chain(before).copied();
        candidates.find(|&it| !is_stalled(it)).unwrap_or(0)
    }
}

/// Kafka's hash of a key.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ u32::try_from(key.len()).unwrap_or(u32::MAX);
    for chunk in key.chunks(4) {
        let mut bytes = [0; 4];
        bytes[..chunk.len()].copy_from_slice(chunk);
        let word = u32::from_le_bytes(bytes);
        hash = if chunk.len() == 4 {
            let word = word.wrapping_mul(FACTOR);
            hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR)
        } else {
            (hash ^ word).wrapping_mul(FACTOR)
        };
    }
    let hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_the_hash_of_the_java_client() {
        for (key, hash) in [
            ("", 0x106e_08d9),
            ("4", 0x5a4b_5ca1),
            ("34", 0x8739_30da),
            ("234", 0xe7c0_09ca),
            ("1234", 0x9fc9_7b14),
            ("giberish123456789", 0x8f55_2b0c),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn a_record_without_a_key_avoids_partitions_that_are_stalled_or_have_no_leader() {
        let layout = Layout {
            topic: "t".into(),
            partitions: 4,
            available: vec![1, 2, 3],
        };
        let chosen = [0, 1, 2, 3].map(|turn| layout.any_partition(turn, |it| it == 2));
        assert_eq!(chosen, [1, 3, 3, 1]);
    }
}
