//! Atomic write groups.

use rocksdb::{ColumnFamily, WriteBatch};
use store_model::{Family, Refcount, Sink};

/// Writes collected in memory and committed atomically. A group can be retried after a full disk.
pub struct Group<'a> {
    batch: WriteBatch,
    families: [&'a ColumnFamily; Family::ALL.len()],
}

impl std::fmt::Debug for Group<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut group = f.debug_struct("Group");
        group.field("writes", &self.batch.len()).finish()
    }
}

impl<'a> Group<'a> {
    pub(crate) fn new(families: [&'a ColumnFamily; Family::ALL.len()]) -> Self {
        Self {
            batch: WriteBatch::default(),
            families,
        }
    }

    /// Whether the group has no writes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// Bytes that it adds to the log.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.batch.size_in_bytes()
    }

    /// Empties the group and keeps its allocation.
    pub(crate) fn clear(&mut self) {
        self.batch.clear();
    }

    /// A copy, because the database consumes the batch that it writes.
    pub(crate) fn to_batch(&self) -> WriteBatch {
        WriteBatch::from_data(self.batch.data())
    }

    fn family(&self, family: Family) -> &'a ColumnFamily {
        self.families[usize::from(family.tag())]
    }
}

impl Sink for Group<'_> {
    fn add(&mut self, family: Family, key: &[u8], refcount: Refcount) {
        let family = self.family(family);
        self.batch.merge_cf(family, key, refcount.to_bytes());
    }

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.batch.delete_cf(self.family(family), key);
    }

    fn delete_range(&mut self, family: Family, start: &[u8], end: &[u8]) {
        self.batch.delete_range_cf(self.family(family), start, end);
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.batch.put_cf(self.family(family), key, value);
    }
}
