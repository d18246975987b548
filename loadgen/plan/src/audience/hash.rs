//! A fast topic hash.

/// A nonzero hash of a topic.
///
/// It detects misrouted messages and is not cryptographic.
#[must_use]
pub fn topic_hash(topic: &[u8]) -> u32 {
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut sum = topic.len() as u64;
    let mut rest = topic;
    while let Some((word, tail)) = rest.split_first_chunk::<8>()
        && !tail.is_empty()
    {
        sum = (sum ^ u64::from_le_bytes(*word)).wrapping_mul(FACTOR);
        rest = tail;
    }
    sum = (sum ^ last_word(topic)).wrapping_mul(FACTOR);
    (sum >> 32) as u32 | 1
}

/// The last eight bytes, or all of them if there are fewer.
fn last_word(topic: &[u8]) -> u64 {
    if let Some(last) = topic.last_chunk::<8>() {
        return u64::from_le_bytes(*last);
    }
    if let (Some(first), Some(last)) = (topic.first_chunk::<4>(), topic.last_chunk::<4>()) {
        return u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last));
    }
    topic
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn similar_topics_have_different_hashes() {
        for topic in [
            "",
            "a",
            "p2p/3",
            "fan-out/0000abcd/17",
            "a/topic/of/many/levels/and/letters",
        ] {
            let mut hashes = BTreeSet::from([topic_hash(topic.as_bytes())]);
            for at in 0..topic.len() {
                let mut other = topic.as_bytes().to_vec();
                other[at] ^= 1;
                assert!(hashes.insert(topic_hash(&other)), "{topic} {at}");
                assert!(
                    hashes.insert(topic_hash(&topic.as_bytes()[..at])),
                    "{topic} {at}"
                );
            }
        }
    }

    #[test]
    fn the_topics_of_a_run_hardly_collide() {
        let topics = (0..100_000).map(|index| format!("p2p/0000abcd/{index}"));
        let hashes = topics.map(|topic| topic_hash(topic.as_bytes()));
        let hashes = hashes.collect::<BTreeSet<_>>();
        assert!(hashes.len() > 99_990, "{}", hashes.len());
    }
}
