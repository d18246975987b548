//! The write-ahead log: telling damage from a torn tail, and salvaging what is intact.
//!
//! `RocksDB` stops at the first record that it can't read and does not say whether more follows. Every write batch
//! carries its sequence number, so a gap between two intact batches shows how many writes are missing. A power loss
//! can leave such a gap too, but only among batches that were never synced, and so never acknowledged. A batch that is
//! written while an earlier one is unsynced therefore ends in [`AFTER_UNSYNCED`]: a batch without that mark proves that
//! everything before it had reached the disk, and a gap before it is damage.

mod manifest;
mod records;

use core::fmt;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use tracing::error;

use self::records::{Record, Writer};
use crate::checkpoint::sync_folder;

/// Log data at the end of a batch that was written while an earlier one was not synced. Recovery ignores it.
pub(crate) const AFTER_UNSYNCED: &[u8] = b"\xf5nosync";

/// Extension of the folder, beside that of a database, with its damaged logs and a report on each incident.
pub(crate) const DAMAGED: &str = "damaged";

/// Extension of such a report.
pub(crate) const REPORT: &str = "txt";

/// Synced writes are missing from the middle of a write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The log file with the first gap.
    pub file: PathBuf,
    /// Where that gap begins, in bytes.
    pub offset: u64,
    /// Writes that are lost; a lower bound if the gap is at the start of the oldest log.
    pub lost_writes: u64,
    /// Intact writes after the first gap, which salvage recovers.
    pub later_writes: u64,
}

impl fmt::Display for LogDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "write-ahead log {} is damaged at byte {}: at least {} writes are lost, {} later writes are intact",
            self.file.display(),
            self.offset,
            self.lost_writes,
            self.later_writes
        )
    }
}

/// A log file.
pub(crate) struct Log {
    number: u64,
    path: PathBuf,
}

impl Log {
    /// Passes every intact write batch to `visit`, in order.
    pub(crate) fn batches(&self, visit: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        records::read(&self.path, self.number, &mut |record| visit(record.bytes))
    }
}

/// The logs of a database that recovery replays, oldest first; all of them if its manifest can't tell.
pub(crate) fn live_logs(database: &Path) -> io::Result<Vec<Log>> {
    let first = manifest::first_live_log(database).unwrap_or(0);
    let mut logs = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| name.strip_suffix(".log")?.parse().ok());
        if let Some(number) = number.filter(|number| *number >= first) {
            logs.push(Log { number, path });
        }
    }
    logs.sort_by_key(|log| log.number);
    Ok(logs)
}

/// Looks for damage in the logs of a database that is not being written. A torn tail does not count.
pub(crate) fn scan(database: &Path) -> io::Result<Option<LogDamage>> {
    let scan = scan_logs(database)?;
    Ok(scan.gap.filter(|_| scan.was_synced))
}

/// Like [`scan`], but also empties the logs that follow a gap among unsynced batches. The database must be locked.
///
/// If a power loss cuts a log exactly between two batches, `RocksDB` notices nothing and replays the next log.
pub(crate) fn trim_torn_tail(database: &Path) -> io::Result<Option<LogDamage>> {
    let scan = scan_logs(database)?;
    let Some(gap) = scan.gap.as_ref().filter(|_| !scan.was_synced) else {
        return Ok(scan.gap);
    };
    for log in live_logs(database)?
        .iter()
        .rev()
        .take_while(|log| log.path != gap.file)
    {
        File::create(&log.path)?.sync_all()?;
    }
    Ok(None)
}

fn scan_logs(database: &Path) -> io::Result<Scan> {
    let mut scan = Scan::default();
    // Without a manifest, obsolete logs would look like gaps. Opening the database reports that fault.
    if manifest::first_live_log(database).is_none() {
        return Ok(scan);
    }
    for log in live_logs(database)? {
        records::read(&log.path, log.number, &mut |record| {
            scan.note(&log.path, &record);
            Ok(())
        })?;
    }
    Ok(scan)
}

#[derive(Default)]
struct Scan {
    /// The sequence number that the next batch should have.
    expected: Option<u64>,
    /// The log of the previous batch, and where that ends.
    previous: (PathBuf, u64),
    gap: Option<LogDamage>,
    /// Whether a batch after the gap proves that the missing writes were synced.
    was_synced: bool,
}

impl Scan {
    /// Checks the next batch for a gap in the sequence numbers, and counts lost and salvageable writes.
    fn note(&mut self, log: &Path, record: &Record<'_>) {
        let Some((sequence, writes)) = batch_header(record.bytes) else {
            return;
        };
        let missing = match self.expected {
            Some(expected) => sequence.saturating_sub(expected),
            None => u64::from(record.follows_hole),
        };
        let is_next_log = self.previous.0 != log;
        if missing > 0 && self.gap.is_none() {
            let (file, offset) = if is_next_log && record.follows_hole {
                (log.into(), 0)
            } else {
                self.previous.clone()
            };
            self.gap = Some(LogDamage {
                file,
                offset,
                lost_writes: 0,
                later_writes: 0,
            });
        }
        if let Some(gap) = &mut self.gap {
            let salvaged = if record.is_anchored { writes } else { 0 };
            gap.lost_writes =
                (gap.lost_writes.saturating_add(missing)).saturating_add(writes - salvaged);
            gap.later_writes += salvaged;
            self.was_synced |= !record.bytes.ends_with(AFTER_UNSYNCED);
        }
        self.expected = Some(sequence.saturating_add(writes));
        if is_next_log {
            self.previous.0 = log.into();
        }
        self.previous.1 = record.end;
    }
}

/// The first sequence number of a batch and its number of writes; `None` if it has no writes.
fn batch_header(batch: &[u8]) -> Option<(u64, u64)> {
    let (sequence, rest) = batch.split_first_chunk()?;
    let writes = u32::from_le_bytes(*rest.first_chunk()?);
    (writes > 0).then(|| (u64::from_le_bytes(*sequence), writes.into()))
}

/// If the logs of a locked, closed database are damaged, rewrites them with their intact batches so that recovery
/// reaches their end. The originals and a report are kept beside the database. Safe to repeat after a crash.
pub(crate) fn salvage(database: &Path) -> io::Result<()> {
    scan(database)?.map_or(Ok(()), |damage| {
        log_loss(database, &damage);
        rewrite(database, &damage)
    })
}

pub(crate) fn log_loss(database: &Path, damage: &LogDamage) {
    let kept = database.with_extension(DAMAGED);
    error!(code = "wal_damaged", %damage, originals = %kept.display(), "Acknowledged writes are lost: a write-ahead log is damaged");
}

/// Like [`salvage`] for known `damage`, but logs nothing.
pub(crate) fn rewrite(database: &Path, damage: &LogDamage) -> io::Result<()> {
    let kept = database.with_extension(DAMAGED);
    fs::create_dir_all(&kept)?;
    let keep = |path: &Path| kept.join(path.file_name().unwrap_or_default());
    let report = keep(&damage.file).with_extension(REPORT);
    if !report.exists() {
        let mut file = File::create(report)?;
        writeln!(file, "{damage}")?;
        file.sync_all()?;
    }
    let logs = live_logs(database)?;
    for log in logs.iter().filter(|log| !keep(&log.path).exists()) {
        let original = keep(&log.path);
        fs::hard_link(&log.path, &original)
            .or_else(|_| fs::copy(&log.path, &original).map(drop))?;
    }
    sync_folder(&kept)?;
    kept.parent().map_or(Ok(()), sync_folder)?;
    for log in &logs {
        let clean = log.path.with_extension("new");
        let file = File::create(&clean)?;
        let mut writer = Writer::new(BufWriter::new(&file));
        records::read(&log.path, log.number, &mut |record| {
            if record.is_anchored {
                writer.append(record.bytes)?;
            }
            Ok(())
        })?;
        writer.finish()?;
        file.sync_all()?;
        fs::rename(clean, &log.path)?;
    }
    sync_folder(database)
}

#[cfg(test)]
mod tests {
    use store_model::{Family, Sink, Source};
    use wire_message::Seed;

    use super::*;
    use crate::view::View;
    use crate::{Database, Options};

    #[test]
    fn no_batch_is_recovered_after_the_lost_end_of_an_earlier_log() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let open = || {
            Database::open(folder.path(), Options::default(), Seed(5))
                .expect("it is sound")
                .0
        };
        let database = open();
        let put = |key: &[u8]| {
            let mut group = database.group();
            group.put(Family::Queue, key, b"");
            database.write_unsynced(&group).expect("there is room");
        };
        put(b"1");
        let log = live_logs(database.path())
            .expect("it is a folder")
            .remove(0)
            .path;
        let kept = fs::read(&log).expect("it exists");
        put(b"2");
        // This starts the next log.
        database
            .rocks()
            .flush_cf(database.family(Family::Meta))
            .expect("there is room");
        put(b"3");
        drop(database);
        fs::write(log, kept).expect("the disk is writable");
        let database = open();
        let last = View::of(&database).last_key(Family::Queue, &[]);
        assert_eq!(last, Ok(Some(b"1".to_vec())));
    }
}
