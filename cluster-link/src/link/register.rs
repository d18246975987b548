//! What all nodes are to know alike, users, bans and rules: texts under keys, of which the one written last holds.
//!
//! Each node has a feed for each kind, in which every key stands once: where it changed last. Others read it, each
//! over a connection of its own, from where they stopped. What they learn goes into their own feeds, so that it reaches
//! everybody, also those whom the writer never meets. Over the same connections it gets around which nodes won't come back.
//!
//! ```text
//! who reads                         who is read
//!                                <- Feeds: which there are
//!   Places: where to go on       ->
//!                                <- Changes, Removed, Clearance and CaughtUp, and more whenever there are some
//! ```

use rkyv::{Archive, Deserialize, Serialize};

use super::LinkError;
use super::content::owned;
use super::frame;

/// A word on such a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegisterWord {
    /// What can be read.
    Feeds(Feeds),
    /// Where the reader goes on.
    Places(Places),
    /// What has changed.
    Changes(Changes),
    /// A node won't come back.
    Removed(Removed),
    /// What others have said about rights is to be asked again.
    Clearance(Clearance),
    /// The reader has all that the sender had, and the sender is not waiting for the cluster's settings itself. Sent once.
    CaughtUp,
}

/// The sender's feeds, one for each kind, in the order in which the kinds came into use.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Feeds {
    /// Drawn when a feed was begun: another one has to be read from its start.
    pub feeds: Vec<[u8; 16]>,
}

/// The answer to [`Feeds`], for as many kinds as both know.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Places {
    /// The last place of each feed that the reader has seen; 0: none.
    pub places: Vec<u64>,
    /// The reader's own feeds: what the sender has from there is known to it.
    pub own: Vec<[u8; 16]>,
}

/// A part of a feed.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// Which of [`Feeds::feeds`].
    pub kind: u8,
    /// The place that the reader has seen then.
    pub place: u64,
    /// In the order in which they came into the feed.
    pub changes: Vec<Change>,
}

/// Everybody is to forget what servers and databases have said about rights. Who knows of a later one has done so.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clearance {
    /// When an operator wanted that: milliseconds since 1970, later than all before.
    pub time: u64,
}

/// What stands under a key.
#[derive(Archive, Deserialize, Serialize, Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// `None`: nothing any more.
    pub text: Option<Vec<u8>>,
    /// When it was written: the time of its stamp.
    pub time: u64,
    /// The mark of its stamp.
    pub mark: u64,
}

/// Operators say that a node that is down won't come back: nothing is kept for it any more.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed {
    /// The node's id.
    pub node: [u8; 16],
    /// Its last run. In a later one it is a new member.
    pub run: u64,
    /// When they said so, in milliseconds since 1970-01-01 00:00 UTC.
    pub at: u64,
}

impl RegisterWord {
    /// Appends the word.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Feeds(word) => frame::write(0, word, out),
            Self::Places(word) => frame::write(1, word, out),
            Self::Changes(word) => frame::write(2, word, out),
            Self::Removed(word) => frame::write(3, word, out),
            Self::Clearance(word) => frame::write(4, word, out),
            Self::CaughtUp => frame::enclose(5, out, |_| {}),
        }
    }

    /// The first word of some bytes, or `None` if it is of a later version's kind, and how many it takes; `None` if they
    /// are not all there.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`]; close the connection.
    pub fn read(bytes: &[u8]) -> Result<Option<(Option<Self>, usize)>, LinkError> {
        let Some((kind, body, length)) = frame::split(bytes)? else {
            return Ok(None);
        };
        let word = match kind {
            0 => Some(Self::Feeds(owned(body)?)),
            1 => Some(Self::Places(owned(body)?)),
            2 => Some(Self::Changes(owned(body)?)),
            3 => Some(Self::Removed(owned(body)?)),
            4 => Some(Self::Clearance(owned(body)?)),
            5 => Some(Self::CaughtUp),
            _ => None,
        };
        Ok(Some((word, length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_back_whole_or_not_at_all() {
        let change = Change {
            key: b"alice".to_vec(),
            text: None,
            time: 5,
            mark: 6,
        };
        let words = [
            RegisterWord::Feeds(Feeds {
                feeds: vec![[1; 16], [2; 16]],
            }),
            RegisterWord::Places(Places {
                places: vec![0, 7],
                own: vec![[3; 16]],
            }),
            RegisterWord::Changes(Changes {
                kind: 1,
                place: 9,
                changes: vec![change],
            }),
            RegisterWord::Removed(Removed {
                node: [4; 16],
                run: 5,
                at: 6,
            }),
            RegisterWord::Clearance(Clearance { time: 8 }),
            RegisterWord::CaughtUp,
        ];
        for word in words {
            let mut bytes = Vec::new();
            word.write(&mut bytes);
            for end in 0..bytes.len() {
                assert_eq!(RegisterWord::read(&bytes[..end]), Ok(None));
            }
            let length = bytes.len();
            bytes.push(1);
            assert_eq!(RegisterWord::read(&bytes), Ok(Some((Some(word), length))));
            bytes[4] = 99;
            assert_eq!(RegisterWord::read(&bytes), Ok(Some((None, length))));
        }
        assert_eq!(RegisterWord::read(&[0; 4]), Err(LinkError::Malformed));
    }
}
