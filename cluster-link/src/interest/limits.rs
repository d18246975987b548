//! Limits of interest replication.

/// Parts into which a stream's filters are divided, to compare and repair them one by one.
///
/// Full: always; with more filters each part holds more.
pub const PARTS: usize = 64;

/// Filters per repair, unless a single part has more. This many exact filters take 300 KB, which a shard encodes in
/// under a millisecond and applies in somewhat more.
///
/// Full: the receiver asks again for the rest.
pub const REPAIR_FILTERS_MAX: usize = 32_768;

/// Filters collected per scan, unless a single part has more. A scan visits all filters of a shard.
///
/// Full: another scan collects the rest.
pub const SCAN_FILTERS_MAX: usize = 500_000;

/// Average entries per page of exact filters.
///
/// Full: one page is split in two, whatever the table's size.
pub(super) const PAGE_NUMBERS: usize = 384;

/// High bits of a number that are implied by its group in a page.
///
/// Full: always; the other bits are stored.
pub(super) const PAGE_GROUP_BITS: u32 = 8;

/// Groups of a page.
///
/// Full: always; a group holds any count of numbers.
pub(super) const PAGE_GROUPS: usize = 1 << PAGE_GROUP_BITS;

const _: () = assert!(PARTS == u64::BITS as usize, "a set of parts is one word");
