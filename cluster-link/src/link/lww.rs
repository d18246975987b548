//! Replication protocol for the last-writer-wins maps of users, bans and ACL rules.
//!
//! Each node has a change log per map, which lists each key once, at its latest change. Every peer follows it
//! over its own connection, resuming from its last position. Peers add received changes to their own logs, so a change
//! also reaches nodes that never connect to its writer. The same connections propagate node removals.
//!
//! ```text
//! reader                            source
//!                                <- ChangeLogs: available logs
//!   Positions: where to resume   ->
//!                                <- Changes, Removed, CacheInvalidation and CaughtUp, then further updates
//! ```

use rkyv::{Archive, Deserialize, Serialize};

use super::LinkError;
use super::content::deserialize;
use super::frame;

/// A message of the map replication protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LwwMessage {
    /// The available change logs.
    ChangeLogs(ChangeLogs),
    /// The reader's resume positions.
    Positions(Positions),
    /// A batch of change log entries.
    Changes(Changes),
    /// A node was permanently removed.
    Removed(Removed),
    /// Invalidates cached authorization decisions.
    CacheInvalidation(CacheInvalidation),
    /// The reader has all that the sender had, and the sender is not waiting for the cluster's settings itself. Sent once.
    CaughtUp,
}

/// The sender's change logs, one per map, in the order in which the maps were introduced.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ChangeLogs {
    /// The random ID of each log. A log with a new ID must be read from its start.
    pub ids: Vec<[u8; 16]>,
}

/// The reply to [`ChangeLogs`], for the maps that both nodes know.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Positions {
    /// The last position read in each log; 0: none.
    pub positions: Vec<u64>,
    /// The IDs of the reader's own logs, whose entries need not be sent back.
    pub own: Vec<[u8; 16]>,
}

/// A batch of change log entries.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// Index into [`ChangeLogs::ids`].
    pub kind: u8,
    /// The reader's position after this batch.
    pub position: u64,
    /// The changes, in log order.
    pub changes: Vec<Change>,
}

/// Invalidates cached decisions of authorization backends on all nodes. A later invalidation subsumes it.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheInvalidation {
    /// Unix time of the operator's request in milliseconds, strictly increasing.
    pub time: u64,
}

/// A write to one key.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// The value, or `None` for a deletion.
    pub text: Option<Vec<u8>>,
    /// The last-writer-wins timestamp.
    pub time: u64,
    /// The tie-breaker for equal timestamps.
    pub mark: u64,
}

/// An operator's permanent removal of a node that is down. Nothing more is buffered for it.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed {
    /// The node's id.
    pub node: [u8; 16],
    /// Its last incarnation. A later one joins as a new member.
    pub run: u64,
    /// Unix time of the removal in milliseconds.
    pub at: u64,
}

impl LwwMessage {
    /// Appends the encoded message.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::ChangeLogs(message) => frame::write(0, message, out),
            Self::Positions(message) => frame::write(1, message, out),
            Self::Changes(message) => frame::write(2, message, out),
            Self::Removed(message) => frame::write(3, message, out),
            Self::CacheInvalidation(message) => frame::write(4, message, out),
            Self::CaughtUp => frame::enclose(5, out, |_| {}),
        }
    }

    /// Decodes the first message and returns it with its length. The outer `None` means incomplete input, the inner one
    /// a kind from a later version.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn read(bytes: &[u8]) -> Result<Option<(Option<Self>, usize)>, LinkError> {
        let Some((kind, body, length)) = frame::split(bytes)? else {
            return Ok(None);
        };
        let message = match kind {
            0 => Some(Self::ChangeLogs(deserialize(body)?)),
            1 => Some(Self::Positions(deserialize(body)?)),
            2 => Some(Self::Changes(deserialize(body)?)),
            3 => Some(Self::Removed(deserialize(body)?)),
            4 => Some(Self::CacheInvalidation(deserialize(body)?)),
            5 => Some(Self::CaughtUp),
            _ => None,
        };
        Ok(Some((message, length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_decode_only_when_complete() {
        let change = Change {
            key: b"alice".to_vec(),
            text: None,
            time: 5,
            mark: 6,
        };
        let messages = [
            LwwMessage::ChangeLogs(ChangeLogs {
                ids: vec![[1; 16], [2; 16]],
            }),
            LwwMessage::Positions(Positions {
                positions: vec![0, 7],
                own: vec![[3; 16]],
            }),
            LwwMessage::Changes(Changes {
                kind: 1,
                position: 9,
                changes: vec![change],
            }),
            LwwMessage::Removed(Removed {
                node: [4; 16],
                run: 5,
                at: 6,
            }),
            LwwMessage::CacheInvalidation(CacheInvalidation { time: 8 }),
            LwwMessage::CaughtUp,
        ];
        for message in messages {
            let mut bytes = Vec::new();
            message.write(&mut bytes);
            for end in 0..bytes.len() {
                assert_eq!(LwwMessage::read(&bytes[..end]), Ok(None));
            }
            let length = bytes.len();
            bytes.push(1);
            assert_eq!(LwwMessage::read(&bytes), Ok(Some((Some(message), length))));
            bytes[4] = 99;
            assert_eq!(LwwMessage::read(&bytes), Ok(Some((None, length))));
        }
        assert_eq!(LwwMessage::read(&[0; 4]), Err(LinkError::Malformed));
    }
}
