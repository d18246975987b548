//! The read interface of a storage backend.

use core::ops::{Bound, ControlFlow};

use crate::Family;

/// Callback for each key and value; breaks to end the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Callback for each key and value; an error ends the scan.
pub type VisitUntilError<'a, E> = dyn FnMut(&[u8], &[u8]) -> Result<(), E> + 'a;

/// The first key after all that begin with `prefix`; `None` if there can be none.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return Some(end);
        }
    }
    None
}

/// A snapshot of the records, in a database or in the simulator.
pub trait Source {
    /// An I/O error, which does not imply that records are damaged.
    type Error;

    /// The last key that begins with `prefix`, found without a scan.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, Self::Error>;

    /// The value at `key`.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Self::Error>;

    /// Passes the records under `prefix` to `visit` in key order, starting at `from`, until it breaks.
    ///
    /// # Errors
    ///
    /// If the disk cannot be read; some records may have been visited.
    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Self::Error>;
}

/// Visits the records whose keys begin with a number from `start` up to, but excluding, `end`.
///
/// # Errors
///
/// If the source can't be read, or `visit` fails.
pub fn walk_numbers<S: Source, E: From<S::Error>>(
    source: &S,
    family: Family,
    (start, end): (u64, u64),
    visit: &mut VisitUntilError<'_, E>,
) -> Result<(), E> {
    let (start, end, mut failed) = (start.to_be_bytes(), end.to_be_bytes(), None);
    source.walk(family, &[], Bound::Included(&start), &mut |key, value| {
        if key >= end.as_slice() {
            return ControlFlow::Break(());
        }
        failed = visit(key, value).err();
        if failed.is_none() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    failed.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_after_all_its_keys_and_before_all_others() {
        assert_eq!(prefix_end(&[1, 2]), Some(vec![1, 3]));
        assert_eq!(prefix_end(&[1, 255]), Some(vec![2]));
        assert_eq!(prefix_end(&[255, 255]), None);
        assert_eq!(prefix_end(&[]), None);
    }
}
