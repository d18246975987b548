//! `RocksDB` options for the database and its column families.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    DBRecoveryMode, MergeOperands, Options as DbOptions, WriteBufferManager,
};
use store_model::{Family, Refcount};

use crate::limits::{
    BASE_LEVEL_BYTES_MAX, COMPACTION_BYTES_MAX, LEVEL0_FILES_MAX, LOG_BYTES_MAX, LOGS_KEPT,
    MEMTABLES_MAX, TABLE_BYTES_UNSYNCED,
};
use crate::{Options, open_files};

/// The name of the merge operator, which the database stores: it is part of the format.
const REFCOUNT_OPERATOR: &str = "skein.add-holders";

/// The base options of every database that writes SST files.
///
/// Tables are never compressed: the default depends on how `RocksDB` was built, and the packages up to 0.4.0 have no
/// codec.
pub(crate) fn base_options() -> DbOptions {
    let mut options = DbOptions::default();
    options.set_compression_type(DBCompressionType::None);
    options
}

/// The database options and the descriptors of all column families.
pub(crate) fn layout(options: &Options) -> (DbOptions, Vec<ColumnFamilyDescriptor>) {
    // Memtables are charged to the cache, for a single memory bound. Larger ones mean less compaction.
    let cache = Cache::new_lru_cache(options.memory_bytes);
    let tables = options.memory_bytes / 4 * 3;
    let tables =
        WriteBufferManager::new_write_buffer_manager_with_cache(tables, false, cache.clone());
    let mut database = database_options();
    set_threads(&mut database, options);
    database.set_write_buffer_manager(&tables);
    (database, descriptors(&cache))
}

/// Options of the whole database.
fn database_options() -> DbOptions {
    let mut options = base_options();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Recovery stops at the first torn or corrupt group, as left by a power loss. Damage in the middle is removed
    // before opening, see `wal.rs`. Recovery flushes what it replays into synced tables, so writes that a killed
    // process left unsynced are durable before a replica reports them. `avoid_flush_during_recovery` must stay off.
    // `paranoid_checks` must stay on, or RocksDB would replay groups that follow damage, and never compact a damaged table.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_max_total_wal_size(LOG_BYTES_MAX);
    // A recycled WAL file keeps its size, which makes syncs cheaper for the file system.
    options.set_recycle_log_file_num(LOGS_KEPT);
    // Each flush starts a new WAL file. Flushing all families together keeps these files equally long.
    options.set_atomic_flush(true);
    // Sync SST files incrementally, because one large sync would stall WAL syncs.
    options.set_bytes_per_sync(TABLE_BYTES_UNSYNCED);
    options.set_max_open_files(open_files::of_store());
    // RocksDB's info log.
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 << 20);
    options.set_stats_dump_period_sec(0);
    options
}

/// Sets how many threads write, flush and compact.
#[expect(
    deprecated,
    reason = "`max_background_jobs` cannot add flushes without adding compactions"
)]
fn set_threads(database: &mut DbOptions, options: &Options) {
    let writers = u16::try_from(options.writers.get()).unwrap_or(u16::MAX);
    // `WriterPool` keeps the order of writes, and `PendingWrites` the consistency of snapshots.
    // With unordered writes, RocksDB does not slow them down before it stops them for a compaction backlog.
    database.set_allow_concurrent_memtable_write(writers > 1);
    database.set_unordered_write(writers > 1);
    database.set_max_background_flushes(writers.div_ceil(2).into());
    // Each compaction needs room for its output and for flushes in half of the reserve. Subcompactions need no more.
    let with_room = options.reserve_bytes / 2 / (2 * COMPACTION_BYTES_MAX);
    let compactions = u16::try_from(with_room)
        .unwrap_or(u16::MAX)
        .clamp(1, writers);
    database.set_max_background_compactions(compactions.into());
    database.set_max_subcompactions((writers / compactions).into());
}

/// Every family with its options, sharing one cache.
fn descriptors(cache: &Cache) -> Vec<ColumnFamilyDescriptor> {
    let family =
        |family: Family| ColumnFamilyDescriptor::new(family.name(), family_options(family, cache));
    let mut all: Vec<_> = Family::ALL.into_iter().map(family).collect();
    // RocksDB insists on one with this name; it stays empty.
    all.push(ColumnFamilyDescriptor::new("default", base_options()));
    all
}

fn family_options(family: Family, cache: &Cache) -> DbOptions {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(cache);
    // Indexes and filters count against the cache, so that memory has one bound.
    tables.set_cache_index_and_filter_blocks(true);
    tables.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // The whole index or filter of a large table does not fit a shard of the cache, so each lookup would read it again.
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    if is_read_by_key(family) {
        tables.set_bloom_filter(10.0, false);
        tables.set_partition_filters(true);
    }
    let mut options = base_options();
    if let Some(bytes) = insert_hint_bytes(family) {
        // The C API has no setter for this.
        let hint = format!("memtable_insert_with_hint_prefix_extractor=fixed:{bytes}");
        options = options
            .get_options_from_string(hint)
            .expect("the option exists");
    }
    options.set_block_based_table_factory(&tables);
    options.set_write_buffer_size(memtable_bytes(family));
    // All families switch memtables together, even while earlier ones are still being flushed.
    options.set_max_write_buffer_number(MEMTABLES_MAX);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_max_bytes_for_level_base(BASE_LEVEL_BYTES_MAX);
    options.set_max_compaction_bytes(COMPACTION_BYTES_MAX);
    if is_short_lived(family) {
        // Compact late, when most records have been deleted.
        options.set_level_zero_file_num_compaction_trigger(LEVEL0_FILES_MAX);
    }
    if is_bookkeeping(family) {
        // Compact files with ranges that are half tombstones, which slow down scans. A flushed file spans all keys, so
        // this rewrites the whole family, which is too costly for those that hold messages.
        options.add_compact_on_deletion_collector_factory(4096, 2048, 0.5);
    }
    if family == Family::Holders {
        options.set_merge_operator_associative(REFCOUNT_OPERATOR, |_, value, operands| {
            Some(add_refcounts(value, operands))
        });
    }
    options
}

/// The length of the key prefixes within which writes are close together. A single writer searches the memtable from
/// the last write with the same prefix, at a cost of about 300 bytes per prefix.
fn insert_hint_bytes(family: Family) -> Option<usize> {
    // A block of 256 entries separates a log's appends from its trimming and its applied index.
    let prefixes = [(Family::Log, 9), (Family::PartitionBuffers, 8)];
    prefixes
        .into_iter()
        .find_map(|(it, bytes)| (it == family).then_some(bytes))
}

/// Whether the family gets point lookups that may miss.
const fn is_read_by_key(family: Family) -> bool {
    matches!(family, Family::Bodies | Family::Dropped | Family::Holders)
}

/// Whether the records are tiny and short-lived, and are scanned often.
const fn is_bookkeeping(family: Family) -> bool {
    matches!(
        family,
        Family::Dropped | Family::Flight | Family::Holders | Family::Receipts
    )
}

/// Whether most records are removed soon after they were written.
const fn is_short_lived(family: Family) -> bool {
    matches!(
        family,
        Family::Queue
            | Family::Bodies
            | Family::Holders
            | Family::Flight
            | Family::Receipts
            | Family::Buffers
            | Family::PartitionBuffers
            | Family::Delayed
            | Family::Outbox
            | Family::Streams
            | Family::Log
            | Family::Dropped
    )
}

/// Size of one memtable.
const fn memtable_bytes(family: Family) -> usize {
    match family {
        Family::Bodies
        | Family::Buffers
        | Family::PartitionBuffers
        | Family::Log
        | Family::Queue
        | Family::Streams => 64 << 20,
        Family::Outbox | Family::Retained | Family::Sessions => 32 << 20,
        Family::Delayed
        | Family::Dropped
        | Family::Flight
        | Family::Holders
        | Family::Meta
        | Family::Producers
        | Family::Quarantine
        | Family::Receipts => 8 << 20,
    }
}

/// The merge operator: sums the operands and the existing value, if any.
fn add_refcounts(value: Option<&[u8]>, operands: &MergeOperands) -> Vec<u8> {
    let terms = value.into_iter().chain(operands);
    let sum = terms.fold(Refcount(0), |sum, bytes| {
        sum.plus(Refcount::decode(bytes).unwrap_or(Refcount(0)))
    });
    sum.to_bytes().to_vec()
}
