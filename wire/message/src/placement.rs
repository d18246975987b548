//! How client IDs are hashed, and their sessions placed on shards.

use crate::{ClientId, Seed, ShardId};

/// The bits of a hash that choose the shard under [`Placement::ByOwnId`]. Tables use the lowest and the highest ones.
const OWN_BITS: u64 = 0xfff << 40;

/// How a session's shard is chosen. All nodes must agree, because they derive remote shards from
/// the client's hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Placement {
    /// The whole ID.
    #[default]
    ById,
    /// The ID without its [tenant](ClientId::of_tenant), so that a connection can go to its shard before authentication has
    /// found the tenant.
    ByOwnId,
}

impl Placement {
    /// The hash that names a client in tables and between nodes.
    #[must_use]
    pub fn hash(self, id: &str, seed: Seed) -> u64 {
        let whole = seed.hash(id.as_bytes());
        if self == Self::ById {
            return whole;
        }
        let mut own = id;
        // The ID that the client sent may itself look tenant-prefixed, so strip every prefix.
        while let Some(inner) = ClientId::within_tenant(own) {
            own = inner;
        }
        (whole & !OWN_BITS) | (seed.hash(own.as_bytes()) & OWN_BITS)
    }

    /// The shard of the client with this hash.
    ///
    /// # Panics
    ///
    /// If `shards` is zero.
    #[must_use]
    pub fn shard(self, hash: u64, shards: usize) -> ShardId {
        let deciding = match self {
            Self::ById => hash,
            Self::ByOwnId => (hash & OWN_BITS) >> OWN_BITS.trailing_zeros(),
        };
        let shard = u8::try_from(deciding % (shards as u64));
        ShardId(shard.expect("a process has at most SHARDS_MAX shards"))
    }

    /// The shard where the session of client `id` lives.
    ///
    /// # Panics
    ///
    /// If `shards` is zero.
    #[must_use]
    pub fn home(self, id: &str, shards: usize, seed: Seed) -> ShardId {
        self.shard(self.hash(id, seed), shards)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: Seed = Seed(7);

    #[test]
    fn a_tenant_changes_the_hash_and_not_the_shard() {
        for own in ["", "a", "a:b", "tenant:", "tenant:globex:a"] {
            let id = ClientId::of_tenant("acme", own).expect("valid");
            let [outside, inside] = [own, id.as_str()].map(|id| Placement::ByOwnId.hash(id, SEED));
            assert_ne!(outside, inside, "{own}");
            for shards in 1..=256 {
                let shard = |hash| Placement::ByOwnId.shard(hash, shards);
                assert_eq!(shard(outside), shard(inside), "{own} among {shards}");
            }
        }
    }

    #[test]
    fn without_isolation_no_id_is_special() {
        let id = "tenant:acme:a";
        let expected = SEED.hash(id.as_bytes()) % 251;
        assert_eq!(u64::from(ClientId::home(id, 251, SEED).0), expected);
    }
}
