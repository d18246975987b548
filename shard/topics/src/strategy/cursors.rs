//! The first stage: the publisher's shard picks a shard.

use wire_message::{Map, Seed, ShardId};

use super::{Pick, Strategy, scale};
use crate::bits::high_32;
use crate::{GroupRoute, GroupShard};

/// The round-robin position of each shared subscription that this shard publishes to.
///
/// There is one position per group, across all topics that its filter matches.
#[derive(Debug)]
pub struct Cursors {
    by_group: Map<u64, Cursor>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    next: u32,
    /// The member count at the last pick, and its cached [`stride`].
    stride: (usize, usize),
    sticky: Option<ShardId>,
}

/// The maximum number of cursors, 40 bytes each. Full: all are reset.
const CURSORS_MAX: usize = 1 << 16;

impl Cursors {
    /// Creates an empty set of cursors.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self {
            by_group: Map::with_hasher(seed),
        }
    }

    /// Picks the shard that gets the message; `None` if the group has no members.
    ///
    /// Shards with online members only, unless no member is online.
    pub fn pick_shard(&mut self, group: &GroupRoute, pick: &Pick) -> Option<ShardId> {
        let online = group.shards.iter().any(|shard| shard.online > 0);
        let weight = |shard: &GroupShard| if online { shard.online } else { shard.offline };
        if let [only] = &*group.shards {
            return (weight(only) > 0).then_some(only.shard);
        }
        let total: usize = group
            .shards
            .iter()
            .map(|shard| weight(shard) as usize)
            .sum();
        if total == 0 {
            return None;
        }
        if let Some(number) = pick.number(group.hash) {
            return at(&group.shards, weight, scale(high_32(number), total)).map(|it| it.shard);
        }
        let wanted = |shard: ShardId| {
            group
                .shards
                .iter()
                .any(|other| other.shard == shard && weight(other) > 0)
        };
        if pick.strategy == Strategy::Local && wanted(pick.local) {
            return Some(pick.local);
        }
        let cursor = self.cursor(group.hash);
        if pick.strategy == Strategy::Sticky && cursor.sticky.is_some_and(wanted) {
            return cursor.sticky;
        }
        if cursor.stride.0 != total {
            cursor.stride = (total, stride(total));
        }
        let position = cursor.next as usize % total * cursor.stride.1 % total;
        cursor.next = cursor.next.wrapping_add(1);
        let next = at(&group.shards, weight, position)?;
        cursor.sticky = Some(next.shard);
        Some(next.shard)
    }

    fn cursor(&mut self, group: u64) -> &mut Cursor {
        if self.by_group.len() >= CURSORS_MAX && !self.by_group.contains_key(&group) {
            self.by_group.clear();
        }
        self.by_group.entry(group).or_default()
    }
}

/// The shard of the member number `position`, where members are counted shard by shard.
fn at(
    shards: &[GroupShard],
    weight: impl Fn(&GroupShard) -> u32,
    mut position: usize,
) -> Option<GroupShard> {
    for shard in shards {
        match position.checked_sub(weight(shard) as usize) {
            Some(rest) => position = rest,
            None => return Some(*shard),
        }
    }
    None
}

/// A step size coprime to `total`. It visits each position once per cycle, and spreads consecutive
/// picks across shards.
fn stride(total: usize) -> usize {
    // `total + 1` is coprime to `total`, so the search ends there at the latest.
    let mut stride = (total * 5 / 8).max(1);
    while !coprime(stride, total) {
        stride += 1;
    }
    stride
}

fn coprime(mut left: usize, mut right: usize) -> bool {
    while right != 0 {
        (left, right) = (right, left % right);
    }
    left == 1
}
