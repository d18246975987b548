//! Splits the sessions into ranges for parallel loading.

use rocksdb::Range;
use store_model::{Family, Number, Source};

use crate::view::View;
use crate::{Database, ReadError};

impl Database {
    /// Ascending split points for ranges of about `bytes` on disk; empty if one range suffices. Estimated from SST
    /// files, ignoring memtables.
    ///
    /// # Errors
    ///
    /// [`ReadError`].
    pub fn session_split_points(&self, bytes: u64) -> Result<Vec<Number>, ReadError> {
        let last = View::of(self).last_key(Family::Sessions, &[])?;
        let last = last.and_then(|key| key.first_chunk().copied());
        let last = last.map_or(0, u64::from_be_bytes);
        let whole = self.session_bytes(last);
        let mut split_points = Vec::new();
        let (mut wanted, mut before) = (bytes.max(1), 0);
        while wanted < whole {
            // Binary search for the first number with `wanted` bytes before it.
            let (mut low, mut high) = (before + 1, last);
            while low < high {
                let middle = low + (high - low) / 2;
                if self.session_bytes(middle) < wanted {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            if low >= last {
                break;
            }
            split_points.push(Number(low));
            before = low;
            // A large session may exceed the size of several ranges.
            wanted = self
                .session_bytes(low)
                .max(wanted)
                .saturating_add(bytes.max(1));
        }
        Ok(split_points)
    }

    /// Bytes of the sessions whose numbers are below `number`, estimated.
    fn session_bytes(&self, number: u64) -> u64 {
        let end = number.to_be_bytes();
        let range = Range::new(&[], &end);
        let sizes = self
            .rocks()
            .get_approximate_sizes_cf(self.family(Family::Sessions), &[range]);
        sizes.into_iter().sum()
    }
}
