//! Logs that are long before anything is in them.
//!
//! The file system has more to do for a sync if the file has become longer, so logs are written in the place of old ones. A
//! process that has just started has none: then these are made.

use std::time::Instant;

use rocksdb::{Error, FlushOptions, WriteBatch};
use store_model::{Family, MetaKey, format_bytes};

use crate::limits::{LOG_PIECE_TIME_MAX, LOG_READY_BYTES, LOGS_KEPT};
use crate::{Database, WriteSync};

/// Bytes written at a time.
const PIECE: usize = 1 << 20;

/// Pieces of a log.
const PIECES: usize = LOG_READY_BYTES / PIECE;

/// Makes as many logs as are kept, each of [`LOG_READY_BYTES`], and gives them up, so that the next ones take their places. A
/// piece at a time, while nobody waits.
#[derive(Debug)]
pub(crate) struct LongLogs {
    /// Pieces still to be written.
    left: usize,
}

impl LongLogs {
    /// None are made if they are not `wanted`, or if there is little room.
    pub(crate) fn new(database: &Database, wanted: bool) -> Self {
        // These, and what the database sets aside for the next one.
        let bytes = (LOGS_KEPT + 1) * LOG_READY_BYTES;
        let needed = database.reserve_bytes().saturating_add(bytes as u64);
        let has_room = || database.free_bytes().is_none_or(|free| free >= needed);
        let is_done = !wanted || !has_room();
        Self {
            left: if is_done { 0 } else { LOGS_KEPT * PIECES },
        }
    }

    /// Writes the next piece; false if there is none. On a slow disk, or one that fails, it is the last.
    pub(crate) fn go_on(&mut self, database: &Database) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        let begun = Instant::now();
        // Whatever is wrong shows again with the next group.
        let written = database.write_piece(self.left.is_multiple_of(PIECES));
        if written.is_err() || begun.elapsed() > LOG_PIECE_TIME_MAX {
            self.left = 0;
        }
        true
    }
}

impl Database {
    /// Adds bytes to the log that mean nothing; the `last` ones of a log end it.
    fn write_piece(&self, last: bool) -> Result<(), Error> {
        let family = self.family(Family::Meta);
        let mut batch = WriteBatch::default();
        // In the log, and nowhere else. A log that is read up to here ends here: this is no record.
        batch.put_log_data(vec![0xff; PIECE]);
        // A log is given up when what it says is in tables, so it must say something.
        batch.put_cf(family, MetaKey::Format.as_bytes(), format_bytes());
        self.write_batch(batch, WriteSync::Now)?;
        if last {
            // The log is given up some time later. Whoever sends something meanwhile is not to wait for that.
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
    fn a_log_is_long_before_anything_is_in_it() {
        let folder = tempfile::tempdir().expect("there is room");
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
            fs::metadata(last).expect("it is there").len()
        };
        assert!(!LongLogs::new(&database, false).go_on(&database));
        assert!(bytes_of_last() < PIECE as u64);
        for left in (0..LOGS_KEPT * PIECES).rev() {
            let written = database.write_piece(left.is_multiple_of(PIECES));
            written.expect("there is room");
            if left.is_multiple_of(PIECES) {
                // The next log but one takes the place of this one.
                let done = database
                    .rocks()
                    .wait_for_compact(&WaitForCompactOptions::default());
                done.expect("it is written out");
            }
        }
        assert!(bytes_of_last() >= LOG_READY_BYTES as u64);
        assert!(LongLogs::new(&database, true).go_on(&database));
    }
}
