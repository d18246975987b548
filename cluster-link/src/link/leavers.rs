//! Sessions that have left a node while another one did not know, and for which messages still come there.
//!
//! ```text
//! node 8 | from 8 | until 8, each little-endian
//! ```

use super::words;

/// The sessions that have left one node within some time, wherever they are now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leavers {
    /// The hash of the node's id.
    pub node: u64,
    /// When the first one left, in milliseconds since 1970 by that node's clock.
    pub from: u64,
    /// When the last one did.
    pub until: u64,
}

impl Leavers {
    /// What they take in a frame.
    pub(super) const BYTES: usize = 24;

    pub(super) fn write(self, out: &mut Vec<u8>) {
        words::write([self.node, self.from, self.until], out);
    }

    /// Those that `bytes` begin with; `None` if they are too few.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let [node, from, until] = words::read(bytes)?;
        Some(Self { node, from, until })
    }
}
