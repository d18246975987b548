//! Deduplication of QoS 2 messages that are retransmitted after a restart.
//!
//! An *origin* identifies a message, usually by its publisher's session and its packet ID.

use wire_message::Seed;

use crate::StoredReceipt;

/// Whether these dedup records of one origin show a fully stored message, so that a retransmission is a duplicate.
///
/// That needs one record from each shard that stores the message (a *part*), all with the same shard count. If attempts
/// disagree on the number of parts, the largest applies.
#[must_use]
pub fn is_fully_stored(receipts: &[StoredReceipt]) -> bool {
    receipts.iter().any(|one| {
        let shards = one.key.part.shards();
        let same = receipts
            .iter()
            .filter(|other| other.key.part.shards() == shards);
        let parts = same.clone().map(|other| other.receipt.parts).max();
        parts.is_some_and(|parts| same.count() >= usize::from(parts))
    })
}

/// Whether these dedup records of one origin show that the session of `client` already received the message.
#[must_use]
pub fn has_message(receipts: &[StoredReceipt], client: &str, seed: Seed) -> bool {
    receipts.iter().any(|one| one.key.part.is_of(client, seed))
}

#[cfg(test)]
mod tests {
    use wire_message::ShardId;

    use super::*;
    use crate::{Home, Number, Receipt, ReceiptKey, UnixMillis};

    fn receipt(shard: u8, shards: usize, parts: u16) -> StoredReceipt {
        StoredReceipt {
            key: ReceiptKey {
                origin: Number(1),
                packet_id: None,
                part: Home::new(ShardId(shard), shards).expect("the shard is in range"),
            },
            receipt: Receipt {
                parts,
                taken_at: UnixMillis(0),
                ticket: None,
                groups: 0,
            },
        }
    }

    #[test]
    fn all_parts_of_one_shard_count_complete_a_message() {
        assert!(!is_fully_stored(&[]));
        assert!(is_fully_stored(&[receipt(0, 1, 1)]));
        let (one, other) = (receipt(0, 4, 2), receipt(3, 4, 2));
        assert!(!is_fully_stored(&[one]));
        assert!(is_fully_stored(&[one, other]));
        let of_another_run = receipt(2, 3, 2);
        assert!(!is_fully_stored(&[one, of_another_run]));
        assert!(is_fully_stored(&[one, of_another_run, receipt(1, 3, 2)]));
    }

    #[test]
    fn the_largest_part_count_applies() {
        let (first, repeated) = (receipt(2, 4, 3), receipt(0, 4, 2));
        assert!(!is_fully_stored(&[first, repeated]));
        assert!(is_fully_stored(&[first, repeated, receipt(1, 4, 2)]));
    }
}
