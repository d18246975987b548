//! Write groups, and their division into parts.

use rocksdb::{ColumnFamily, WriteBatch};
use store_model::{Family, Refcount, Sink};

use crate::limits::PART_WRITES_MIN;
use crate::salvage::varint;

/// A serialized write batch begins with a sequence number of 8 bytes and a count of 4, as in the WAL.
const HEADER_BYTES: usize = 12;

/// The tags of the records in a serialized write batch. All but log data name a column family.
const LOG_DATA: u8 = 3;
const DELETE: u8 = 4;
const PUT: u8 = 5;
const MERGE: u8 = 6;
const SINGLE_DELETE: u8 = 8;
const DELETE_RANGE: u8 = 14;

/// A position between two writes of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Boundary {
    writes: usize,
    offset: usize,
}

impl Boundary {
    pub(crate) const START: Self = Self {
        writes: 0,
        offset: HEADER_BYTES,
    };
}

/// Writes collected in memory. Those between two marked boundaries are committed atomically.
pub(crate) struct Group<'a> {
    batch: WriteBatch,
    boundaries: Vec<Boundary>,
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
            boundaries: Vec::new(),
            families,
        }
    }

    /// Whether the group has no writes.
    pub(crate) fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// Bytes that it adds to the log.
    pub(crate) fn size_bytes(&self) -> usize {
        self.batch.size_in_bytes()
    }

    /// Empties the group and keeps its allocation.
    pub(crate) fn clear(&mut self) {
        self.batch.clear();
        self.boundaries.clear();
    }

    /// The whole group as a serialized write batch.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.batch.data()
    }

    /// Whether it is not worth waking another thread for.
    pub(crate) fn is_small(&self) -> bool {
        self.batch.len() < PART_WRITES_MIN
    }

    /// Whether the writes since the last boundary are enough for a part.
    pub(crate) fn is_boundary_due(&self) -> bool {
        self.batch.len() >= self.boundaries.last().map_or(0, |last| last.writes) + PART_WRITES_MIN
    }

    /// Lets a part end here. A crash may keep the writes so far without the later ones.
    pub(crate) fn mark_boundary(&mut self) {
        self.boundaries.push(self.end());
    }

    /// Divides the writes from `start` on into at most `parts_max` parts of similar size, and returns their ends.
    pub(crate) fn part_ends(&self, mut start: Boundary, parts_max: usize) -> Vec<Boundary> {
        let (end, mut ends) = (self.end(), Vec::new());
        for &boundary in self.boundaries.iter().filter(|it| it.writes < end.writes) {
            // The share of the last part is all the rest, which no boundary reaches.
            let share = (end.writes - start.writes) / (parts_max - ends.len());
            if boundary.writes >= start.writes + share.max(1) {
                ends.push(boundary);
                start = boundary;
            }
        }
        ends.push(end);
        ends
    }

    /// The writes between two boundaries as a serialized write batch.
    pub(crate) fn part(&self, start: Boundary, end: Boundary) -> Vec<u8> {
        let count = u32::try_from(end.writes - start.writes).expect("a batch's count has 32 bits");
        let writes = &self.as_bytes()[start.offset..end.offset];
        [&[0; 8][..], &count.to_le_bytes(), writes].concat()
    }

    fn end(&self) -> Boundary {
        Boundary {
            writes: self.batch.len(),
            offset: self.size_bytes(),
        }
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

    fn single_delete(&mut self, family: Family, key: &[u8]) {
        self.batch.single_delete_cf(self.family(family), key);
    }
}

/// A copy of a serialized group that can be replayed over tables which may already hold its puts: each single delete,
/// which would cancel only one of the two, becomes a plain one. `None` if the group is malformed.
pub(crate) fn with_plain_deletes(batch: &[u8]) -> Option<Vec<u8>> {
    let (mut copy, mut rest) = (batch.to_vec(), batch.get(HEADER_BYTES..)?);
    while let Some(&tag) = rest.split_off_first() {
        if tag == SINGLE_DELETE {
            copy[batch.len() - rest.len() - 1] = DELETE;
        }
        let fields = match tag {
            DELETE | LOG_DATA | SINGLE_DELETE => 1,
            DELETE_RANGE | MERGE | PUT => 2,
            _ => return None,
        };
        if tag != LOG_DATA {
            varint(&mut rest)?;
        }
        for _ in 0..fields {
            let length = varint(&mut rest)?;
            rest.split_off(..length)?;
        }
    }
    Some(copy)
}
