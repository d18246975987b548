//! Lets shards exchange round-robin turns, so that fewer messages cross between them.

use core::sync::atomic::{AtomicU64, Ordering};

use wire_message::ShardId;

use crate::GroupShard;
use crate::bits::{high_32, low_32};

/// By how many messages a member may be ahead of strict round robin, or behind it.
const SKEW_MAX: u32 = 2;

/// The same for all members of a shard together. It is small because a balance outlives the members that caused it.
const BALANCE_MAX: u32 = 8;

/// The rows of the table, 8 bytes per shard each. Full: while a group holds a balance, others of its row use strict round robin.
const ROWS: usize = 1024;

/// For each group and shard, the messages that its members got beyond their share. All shards of a process use one table.
///
/// A word holds half of the group's hash and the balance, and is free while that is zero. It guards no other data, and so
/// needs no memory ordering.
#[derive(Debug)]
pub(crate) struct Balances {
    words: Box<[AtomicU64]>,
    shards: usize,
}

impl Balances {
    pub(crate) fn new(shards: usize) -> Self {
        Self {
            words: (0..ROWS * shards).map(|_| AtomicU64::new(0)).collect(),
            shards,
        }
    }

    /// Moves one turn of a group to a shard of this process, unless either is at its limit, or `from` stands for another node.
    pub(super) fn transfer(&self, group: u64, from: GroupShard, to: GroupShard) -> bool {
        let limit = |members: GroupShard| members.online.saturating_mul(SKEW_MAX).min(BALANCE_MAX);
        // The shard with fewer members has the lower limit, so trying it first saves most rollbacks.
        let (first, second, step) = if from.online < to.online {
            (from, to, -1)
        } else {
            (to, from, 1)
        };
        if from.shard.index() >= self.shards || !self.add(group, first.shard, step, limit(first)) {
            return false;
        }
        let is_moved = self.add(group, second.shard, -step, limit(second));
        if !is_moved {
            // A race for this word can miscount one message.
            self.add(group, first.shard, -step, u32::MAX);
        }
        is_moved
    }

    /// Adds 1 or -1 to a balance, unless it has reached `limit` in that direction.
    fn add(&self, group: u64, shard: ShardId, step: i32, limit: u32) -> bool {
        let word = &self.words[low_32(group) as usize % ROWS * self.shards + shard.index()];
        let tag = high_32(group);
        let update = |word: u64| {
            let balance = low_32(word).cast_signed();
            let is_usable = balance == 0 || high_32(word) == tag;
            let has_room = i64::from(balance) * i64::from(step) < i64::from(limit);
            let next = balance.checked_add(step)?.cast_unsigned();
            (is_usable && has_room).then_some(u64::from(tag) << 32 | u64::from(next))
        };
        word.fetch_update(Ordering::Relaxed, Ordering::Relaxed, update)
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn members(shard: u8, online: u32) -> GroupShard {
        GroupShard {
            shard: ShardId(shard),
            online,
            offline: 1,
        }
    }

    /// The number of turns that can be moved.
    fn drain(balances: &Balances, group: u64, from: GroupShard, to: GroupShard) -> usize {
        (0..100)
            .filter(|_| balances.transfer(group, from, to))
            .count()
    }

    #[test]
    fn the_shard_with_fewer_members_sets_the_limit() {
        let (balances, few, many) = (Balances::new(2), members(0, 1), members(1, 5));
        assert_eq!(drain(&balances, 7, few, many), 2);
        assert_eq!(drain(&balances, 7, many, few), 4);
        assert_eq!(drain(&balances, 7, few, many), 4);
    }

    #[test]
    fn a_group_that_shrinks_has_few_turns_to_make_up() {
        let balances = Balances::new(2);
        assert_eq!(drain(&balances, 7, members(0, 100), members(1, 100)), 8);
        assert_eq!(drain(&balances, 7, members(1, 1), members(0, 1)), 10);
    }

    #[test]
    fn a_refused_transfer_changes_no_balance() {
        let balances = Balances::new(3);
        assert_eq!(drain(&balances, 7, members(0, 1), members(1, 1)), 2);
        assert_eq!(drain(&balances, 7, members(0, 1), members(2, 1)), 0);
        assert_eq!(drain(&balances, 7, members(1, 1), members(2, 1)), 2);
    }

    #[test]
    fn another_node_gives_up_no_turn() {
        assert_eq!(drain(&Balances::new(2), 7, members(2, 3), members(0, 3)), 0);
    }

    #[test]
    fn groups_of_one_row_do_not_share_a_balance() {
        let (balances, one, other) = (Balances::new(2), members(0, 1), members(1, 1));
        let colliding = 7 + (1 << 32);
        assert!(balances.transfer(7, one, other));
        assert_eq!(drain(&balances, colliding, other, one), 0);
        assert!(balances.transfer(7, other, one));
        assert_eq!(drain(&balances, colliding, other, one), 2);
    }
}
