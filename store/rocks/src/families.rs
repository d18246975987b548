//! What `RocksDB` is told about the store and each of its families.

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    MergeOperands, Options as DbOptions, WriteBufferManager,
};
use store_model::{Family, Holders};

use crate::limits::{
    LOG_BYTES_MAX, LOGS_KEPT, MEMORY_TABLES_MAX, TABLE_BYTES_UNSYNCED, UNMERGED_TABLES_MAX,
};
use crate::{Options, open_files};

/// The name of the merge operator, which the database stores: it is part of the format.
const ADD_HOLDERS: &str = "skein.add-holders";

/// The start of all options that tables are written with.
///
/// Tables are never compressed: the default depends on how `RocksDB` was built, and the build in the packages has no codec.
pub(crate) fn base_options() -> DbOptions {
    let mut options = DbOptions::default();
    options.set_compression_type(DBCompressionType::None);
    options
}

/// What a database is opened with: its options, and every family with its own.
pub(crate) fn layout(options: &Options) -> (DbOptions, Vec<ColumnFamilyDescriptor>) {
    // Memory tables count against the cache, so that there is one bound. The larger they are, the less is merged.
    let cache = Cache::new_lru_cache(options.memory_bytes);
    let tables = options.memory_bytes / 4 * 3;
    let tables =
        WriteBufferManager::new_write_buffer_manager_with_cache(tables, false, cache.clone());
    let mut database = database_options();
    database.set_write_buffer_manager(&tables);
    (database, descriptors(&cache))
}

/// Options of the whole database.
fn database_options() -> DbOptions {
    let mut options = base_options();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // The log ends at the first group that is cut or changed, as a loss of power leaves it. Damage further in is
    // removed before the database is opened, see `wal.rs`.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_max_total_wal_size(LOG_BYTES_MAX);
    // A log that is written in the place of an old one keeps its size, so that a sync is less work for the file system.
    options.set_recycle_log_file_num(LOGS_KEPT);
    // Each table that is written out ends the log. If all are at once, a log is as long as the one before it.
    options.set_atomic_flush(true);
    // Tables go to the disk while they are written: all at once, syncs of the log would wait for them.
    options.set_bytes_per_sync(TABLE_BYTES_UNSYNCED);
    options.set_max_open_files(open_files::of_store());
    options.set_max_background_jobs(2);
    // One thread writes.
    options.set_allow_concurrent_memtable_write(false);
    // The database's own log of what it did.
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 << 20);
    options.set_stats_dump_period_sec(0);
    options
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
    if is_read_by_key(family) {
        tables.set_bloom_filter(10.0, false);
    }
    let mut options = base_options();
    options.set_block_based_table_factory(&tables);
    options.set_write_buffer_size(table_bytes(family));
    // All families get new ones at once, also while the last are still being written out.
    options.set_max_write_buffer_number(MEMORY_TABLES_MAX);
    options.set_level_compaction_dynamic_level_bytes(true);
    if comes_and_goes(family) {
        // What is merged late has mostly been removed by then.
        options.set_level_zero_file_num_compaction_trigger(UNMERGED_TABLES_MAX);
        // Where half of a run of records are removals, walks get slow: such files are compacted.
        options.add_compact_on_deletion_collector_factory(4096, 2048, 0.5);
    }
    if family == Family::Holders {
        options.set_merge_operator_associative(ADD_HOLDERS, |_, value, operands| {
            Some(add_holders(value, operands))
        });
    }
    options
}

/// Whether single records are read by their keys, and may not be there.
const fn is_read_by_key(family: Family) -> bool {
    matches!(family, Family::Bodies | Family::Dropped | Family::Holders)
}

/// Whether most records are removed soon after they were written.
const fn comes_and_goes(family: Family) -> bool {
    matches!(
        family,
        Family::Queue
            | Family::Bodies
            | Family::Holders
            | Family::Flight
            | Family::Receipts
            | Family::Buffers
            | Family::Delayed
            | Family::Dropped
    )
}

/// Bytes of one memory table.
const fn table_bytes(family: Family) -> usize {
    match family {
        Family::Bodies | Family::Buffers | Family::Queue => 64 << 20,
        Family::Retained | Family::Sessions => 32 << 20,
        Family::Delayed
        | Family::Dropped
        | Family::Flight
        | Family::Holders
        | Family::Meta
        | Family::Quarantine
        | Family::Receipts => 8 << 20,
    }
}

/// Sums of a value, if there is one, and operands; the same for operands alone.
fn add_holders(value: Option<&[u8]>, operands: &MergeOperands) -> Vec<u8> {
    let holders = value.into_iter().chain(operands);
    let sum = holders.fold(Holders(0), |sum, bytes| {
        sum.plus(Holders::decode(bytes).unwrap_or(Holders(0)))
    });
    sum.to_bytes().to_vec()
}
