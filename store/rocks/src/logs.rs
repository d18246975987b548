//! Preallocation of write-ahead log files.
//!
//! Syncing a file that has grown is more work for the file system, so WAL files are recycled. A new process has none
//! to recycle, so this module creates them.

use std::time::Instant;

use rocksdb::{Error, FlushOptions, WriteBatch};
use store_model::{Family, MetaKey, format_bytes};

use crate::limits::{LOG_CHUNK_TIME_MAX, LOGS_KEPT, WAL_PREALLOCATED_BYTES};
use crate::{Database, WriteSync};

/// Bytes written between two syncs.
const CHUNK: usize = 1 << 20;

/// Bytes of one write batch. Several buffers grow to this size, and the allocators keep them.
const BATCH: usize = 32 << 10;

/// Chunks per WAL file.
const CHUNKS: usize = WAL_PREALLOCATED_BYTES / CHUNK;

/// Fills WAL files to [`WAL_PREALLOCATED_BYTES`] and retires them for recycling, one chunk at a time while the store is
/// idle.
#[derive(Debug)]
pub(crate) struct WalPreallocator {
    /// Chunks still to be written.
    left: usize,
}

impl WalPreallocator {
    /// Preallocates nothing unless it is `wanted` and there is enough free space.
    pub(crate) fn new(database: &Database, wanted: bool) -> Self {
        // These files, plus the space that the database reserves for the next one.
        let bytes = (LOGS_KEPT + 1) * WAL_PREALLOCATED_BYTES;
        let needed = database.reserve_bytes().saturating_add(bytes as u64);
        let has_space = || database.free_bytes().is_none_or(|free| free >= needed);
        let is_done = !wanted || !has_space();
        Self {
            left: if is_done { 0 } else { LOGS_KEPT * CHUNKS },
        }
    }

    /// Writes the next chunk; false if none is left. A slow or failed write ends preallocation.
    pub(crate) fn step(&mut self, database: &Database) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        let begun = Instant::now();
        // A real fault is reported when the next group hits it.
        let written = database.write_chunk(self.left.is_multiple_of(CHUNKS));
        if written.is_err() || begun.elapsed() > LOG_CHUNK_TIME_MAX {
            self.left = 0;
        }
        true
    }
}

impl Database {
    /// Appends padding to the WAL. The `last` chunk retires the file.
    fn write_chunk(&self, last: bool) -> Result<(), Error> {
        let family = self.family(Family::Meta);
        // These bytes are not a valid record, so recovery of the recycled file stops at them.
        let padding = vec![0xff; BATCH];
        for left in (0..CHUNK / BATCH).rev() {
            let mut batch = WriteBatch::default();
            // Log data goes only to the WAL.
            batch.put_log_data(&padding);
            // A WAL file is retired by a flush, which needs at least one real write.
            batch.put_cf(family, MetaKey::Format.as_bytes(), format_bytes());
            let sync = match left {
                0 => WriteSync::Now,
                _ => WriteSync::Later,
            };
            self.write_batch(batch, sync)?;
        }
        if last {
            // Flush in the background, so that incoming batches are not delayed.
            let mut options = FlushOptions::default();
            options.set_wait(false);
            self.rocks().flush_cf_opt(family, &options)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use rocksdb::WaitForCompactOptions;
    use std::fs;
    use wire_message::Seed;

    #[test]
    fn wal_files_are_preallocated() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let options = Options {
            reserve_bytes: 0,
            ..Options::default()
        };
        let opened = Database::open(folder.path(), options, Seed(5));
        let (database, _) = opened.expect("the folder is new");
        let bytes_of_last = || {
            let files = fs::read_dir(database.path()).expect("it is a folder");
            let files = files.map(|file| file.expect("it can be listed").path());
            let log = files.filter(|path| path.extension().is_some_and(|end| end == "log"));
            let last = log.max().expect("there is a log");
            fs::metadata(last).expect("it exists").len()
        };
        assert!(!WalPreallocator::new(&database, false).step(&database));
        assert!(bytes_of_last() < CHUNK as u64);
        for left in (0..LOGS_KEPT * CHUNKS).rev() {
            let written = database.write_chunk(left.is_multiple_of(CHUNKS));
            written.expect("the disk is writable");
            if left.is_multiple_of(CHUNKS) {
                // The WAL file after the next one recycles this one.
                let done = database
                    .rocks()
                    .wait_for_compact(&WaitForCompactOptions::default());
                done.expect("it is written out");
            }
        }
        assert!(bytes_of_last() >= WAL_PREALLOCATED_BYTES as u64);
        assert!(WalPreallocator::new(&database, true).step(&database));
    }
}
