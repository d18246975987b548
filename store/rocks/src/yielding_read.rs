//! Long scans that yield to other reads.

use std::cell::RefCell;
use std::ops::Bound;

use store_model::{Family, Source, Visit};

/// Records between yields: about a millisecond.
const CHUNK: usize = 1024;

/// A source for background reads that periodically calls `others` during a scan.
pub(crate) struct YieldingRead<S, F> {
    source: S,
    others: RefCell<F>,
}

impl<S: Source, F: FnMut()> YieldingRead<S, F> {
    pub(crate) const fn new(source: S, others: F) -> Self {
        let others = RefCell::new(others);
        Self { source, others }
    }
}

impl<S: Source, F: FnMut()> Source for YieldingRead<S, F> {
    type Error = S::Error;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, S::Error> {
        self.source.last_key(family, prefix)
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, S::Error> {
        self.source.value(family, key)
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), S::Error> {
        let mut visited = 0_usize;
        self.source.walk(family, prefix, from, &mut |key, value| {
            visited += 1;
            if visited.is_multiple_of(CHUNK) {
                (self.others.borrow_mut())();
            }
            visit(key, value)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use store_memory::Image;
    use store_model::Sink;

    use super::*;

    #[test]
    fn a_long_scan_yields_between_chunks() {
        let mut image = Image::default();
        for number in 0..2_500_u32 {
            image.put(Family::Queue, &number.to_be_bytes(), &[]);
        }
        let (mut served, mut visited) = (0, 0);
        let source = YieldingRead::new(image, || served += 1);
        let walked = source.walk(Family::Queue, &[], Bound::Unbounded, &mut |_, _| {
            visited += 1;
            ControlFlow::Continue(())
        });
        assert!(walked.is_ok());
        drop(source);
        assert_eq!((served, visited), (2, 2_500));
    }
}
