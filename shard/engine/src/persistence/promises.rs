//! Writes that the journal will get in later turns, and that its watermarks cover already.

use std::collections::BTreeMap;

/// Identifies a promise. Later ones are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PromiseId(u64);

/// The promises whose writes are not durable. Bounded by the journal's size, towards which they count.
#[derive(Debug, Default)]
pub(super) struct Promises {
    open: BTreeMap<PromiseId, Promise>,
    last: PromiseId,
    bytes: u64,
}

#[derive(Debug)]
struct Promise {
    /// The batch whose watermark covers the writes.
    first: u64,
    /// The batch of the last write, once that is known.
    last: Option<u64>,
    bytes: u64,
}

impl Promises {
    pub(super) fn insert(&mut self, first: u64, bytes: u64) -> PromiseId {
        self.last.0 += 1;
        self.bytes += bytes;
        self.open.insert(
            self.last,
            Promise {
                first,
                last: None,
                bytes,
            },
        );
        self.last
    }

    pub(super) fn fulfil(&mut self, id: PromiseId, last: u64) {
        self.open.entry(id).and_modify(|it| it.last = Some(last));
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes the last durable batch, and returns the last watermark that is reached.
    pub(super) fn reached(&mut self, durable: u64) -> u64 {
        while let Some(oldest) = self.open.first_entry() {
            if oldest.get().last.is_none_or(|it| it > durable) {
                return durable.min(oldest.get().first - 1);
            }
            self.bytes -= oldest.remove().bytes;
        }
        durable
    }
}
