//! What a QoS 2 message is known by when it comes again, after either node has begun anew.
//!
//! ```text
//! digest 8 | number 8 | since 8, each little-endian
//! ```

use super::words;

/// Names one attempt to bring a QoS 2 message to a node.
///
/// The node has the message if it has had this digest with this number, or with one between `since` and this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The same for all attempts, and for later messages that look the same.
    pub digest: u64,
    /// A later attempt has a larger one.
    pub number: u64,
    /// Attempts up to this number were for other messages. Not below `number`: this is the first one.
    pub since: u64,
}

impl Ticket {
    /// What it takes in a frame.
    pub const BYTES: usize = 24;

    pub(super) fn write(self, out: &mut Vec<u8>) {
        words::write([self.digest, self.number, self.since], out);
    }

    /// The one that `bytes` begin with; `None` if they are too few.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let [digest, number, since] = words::read(bytes)?;
        Some(Self {
            digest,
            number,
            since,
        })
    }
}
