//! The first encrypted message from each end of a connection.

use crate::membership::Reader;
use crate::{Levels, NodeId};

/// The identity of one end of a connection, authenticated by its encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkIdentity {
    /// The node.
    pub node: NodeId,
    /// The node's incarnation.
    pub run: u64,
    /// The shard that sends or receives on the link.
    pub shard: u8,
    /// The node's shard count.
    pub shards: u16,
    /// Its feature levels.
    pub levels: Levels,
}

impl LinkIdentity {
    /// Appends the encoded identity.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.node.0);
        out.extend(self.run.to_be_bytes());
        out.push(self.shard);
        out.extend(self.shards.to_be_bytes());
        self.levels.write(out);
    }

    /// Decodes the message, ignoring fields from later versions; `None` if it is invalid.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let identity = Self {
            node: NodeId(reader.array()?),
            run: u64::from_be_bytes(reader.array()?),
            shard: reader.byte()?,
            shards: u16::from_be_bytes(reader.array()?),
            levels: Levels::read(&mut reader)?,
        };
        let is_valid = u16::from(identity.shard) < identity.shards && identity.shards <= 256;
        is_valid.then_some(identity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_round_trips_and_an_invalid_one_is_rejected() {
        let identity = LinkIdentity {
            node: NodeId([7; 16]),
            run: 9,
            shard: 3,
            shards: 4,
            levels: Levels::default(),
        };
        let mut bytes = Vec::new();
        identity.write(&mut bytes);
        for end in 0..bytes.len() {
            assert_eq!(LinkIdentity::read(&bytes[..end]), None);
        }
        bytes.push(1);
        assert_eq!(LinkIdentity::read(&bytes), Some(identity));
        bytes[24] = 4;
        assert_eq!(LinkIdentity::read(&bytes), None, "shard 4 of 4");
    }
}
