//! Which sessions and groups stored a QoS 2 message before a crash, according to its dedup records.

use shard_topics::GroupRoute;
use store_model::{Home, StoredReceipt};

use super::Clients;
use crate::key::SessionKey;
use crate::limits::GROUPS_SEARCHED_MAX;

impl Clients {
    /// Whether a session already has the message that is being delivered.
    pub(crate) fn is_already_stored(&self, key: SessionKey) -> bool {
        let Some(session) = self.sessions.get(key) else {
            return false;
        };
        let (id, placement) = (session.client.as_str(), self.settings.placement());
        self.writing.earlier_records.iter().any(|record| {
            let home = record.key.part;
            (session.is_stored() || home == Home::ALL)
                && placement.home(id, home.shards(), self.seed) == home.shard()
        })
    }
}

/// The hashes of the `groups` that already have a message.
///
/// A record holds the XOR of its groups' hashes, so it is ignored if one of them no longer exists.
pub(crate) fn served(records: &[StoredReceipt], groups: &[GroupRoute]) -> Vec<u64> {
    if records.is_empty() {
        return Vec::new();
    }
    let hashes: Vec<u64> = groups.iter().map(|group| group.hash).collect();
    let serving = records.iter().filter(|it| it.receipt.groups != 0);
    serving
        .flat_map(|it| subset_with_xor(it.receipt.groups, &hashes))
        .collect()
}

/// The `hashes` whose XOR is `all`.
fn subset_with_xor(all: u64, hashes: &[u64]) -> Vec<u64> {
    if hashes.contains(&all) {
        return vec![all];
    }
    let hashes = hashes.iter().take(GROUPS_SEARCHED_MAX);
    let some = |choice: u32| {
        let chosen = (0..).zip(hashes.clone());
        chosen.filter_map(move |(bit, hash): (u32, _)| (choice >> bit & 1 == 1).then_some(*hash))
    };
    let choice = (1..1 << hashes.len()).find(|choice| some(*choice).fold(0, |a, b| a ^ b) == all);
    choice.map_or_default(|choice| some(choice).collect())
}

#[cfg(test)]
mod tests {
    use super::subset_with_xor;

    #[test]
    fn groups_are_recovered_from_their_xor() {
        let hashes = [0x11, 0x202, 0x4004, 0x8_0008];
        assert_eq!(subset_with_xor(0x202, &hashes), [0x202]);
        assert_eq!(subset_with_xor(0x8_401d, &hashes), [0x11, 0x4004, 0x8_0008]);
        assert!(
            subset_with_xor(0x511, &hashes).is_empty(),
            "one group is gone"
        );
    }
}
