//! What one reader of a change log is sent next.
//!
//! The log is in the order of the writes, so following it costs both nodes random reads for each key. A reader that starts
//! from the beginning of a large map gets a bulk copy in key order instead, which both read sequentially.

use std::io;

use cluster_link::link::Change;

use super::change_log::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX};
use super::{ChangeLogId, LwwMap};

/// A reader's progress on one connection.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    position: u64,
    copy: Option<BulkCopy>,
}

#[derive(Clone, Debug)]
struct BulkCopy {
    /// The last key that was sent.
    after: Vec<u8>,
    /// The end of the log when the copy began. Whatever changes during the copy is logged after it.
    log_end: u64,
}

impl Cursor {
    /// For a reader that has the log up to `position`.
    pub(crate) const fn at(position: u64) -> Self {
        Self {
            position,
            copy: None,
        }
    }

    /// The position that the reader may store with the last batch. It stands still during a bulk copy.
    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// Reads the next batch, if there is one to send. Only a bulk copy includes changes from the `excluded` logs.
    pub(crate) fn advance(
        &mut self,
        map: &LwwMap,
        excluded: &[ChangeLogId],
    ) -> io::Result<Option<Vec<Change>>> {
        if let Some(copy) = &mut self.copy {
            let changes = map.changes_by_key(&copy.after)?;
            match changes.last() {
                Some(last) => copy.after.clone_from(&last.key),
                None => *self = Self::at(copy.log_end),
            }
            return Ok(Some(changes));
        }
        let (reached, changes) = map.changes_since(self.position, excluded)?;
        let log_end = map.positions.borrow().1;
        // The first batch comes from the log. So an interrupted copy continues there, and never starts over.
        if self.position == 0 && is_full(&changes) && reached < log_end {
            let after = Vec::new();
            self.copy = Some(BulkCopy { after, log_end });
        }
        self.position = reached;
        Ok((!changes.is_empty()).then_some(changes))
    }
}

/// Whether a batch has reached either of its limits.
fn is_full(changes: &[Change]) -> bool {
    let values = changes.iter().filter_map(|change| change.text.as_ref());
    changes.len() == BATCH_CHANGES_MAX || values.map(Vec::len).sum::<usize>() >= BATCH_BYTES_MAX
}
