//! How a shared subscription picks the member that gets a message.

mod cursors;
mod member;

use wire_message::ShardId;

pub use self::cursors::Cursors;

/// Which member of a shared subscription gets a message.
///
/// The publisher's shard picks a shard, weighted by member count, and that shard picks the member.
/// Offline members are picked only if none is online.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Strategy {
    /// The same member for the same publisher, while membership is unchanged.
    HashClientId,
    /// The same member for the same topic, while membership is unchanged.
    HashTopic,
    /// The member with the fewest unacknowledged messages, on the shard whose turn it is.
    LeastInflight,
    /// Members on the publisher's shard in turn; all in turn if there are none.
    Local,
    /// A random member.
    Random,
    /// Each member in turn.
    #[default]
    RoundRobin,
    /// The same member for all publishes from a shard, until it leaves or disconnects.
    Sticky,
}

impl Strategy {
    /// Whether it ties a message to one member, so that no other may take it while that one is connected.
    #[must_use]
    pub const fn pins(self) -> bool {
        matches!(self, Self::HashClientId | Self::HashTopic | Self::Sticky)
    }
}

/// The inputs for picking a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pick {
    /// The strategy of the group.
    pub strategy: Strategy,
    /// The publisher's home shard.
    pub local: ShardId,
    /// A hash of the publisher's client id.
    pub client: u64,
    /// The topic's hash.
    pub topic: u64,
    /// A random number.
    pub random: u64,
}

impl Pick {
    /// The selection value of a stateless strategy.
    fn number(&self, group: u64) -> Option<u64> {
        // Mix in the group, so that different groups do not favour the same positions.
        let mix = |hash: u64| {
            (hash ^ group)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(31)
        };
        match self.strategy {
            Strategy::HashClientId => Some(mix(self.client)),
            Strategy::HashTopic => Some(mix(self.topic)),
            Strategy::Random => Some(self.random),
            Strategy::LeastInflight | Strategy::Local | Strategy::RoundRobin | Strategy::Sticky => {
                None
            }
        }
    }
}

/// Maps a uniformly distributed `number` to `0..count`.
fn scale(number: u32, count: usize) -> usize {
    // The product of two numbers of 32 bits, and its upper half is below `count`.
    ((u64::from(number) * count as u64) >> 32) as usize
}

#[cfg(test)]
mod tests;
