//! The in-memory history and its backing file.

use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use crate::layout::{HEADER_BYTES, Read, Reader, RowBytes, encode, file_bytes, header, offset};
use crate::rings::{Position, Rings, TimeSeries};
use crate::series::Sample;

/// Metrics of the last seven days.
#[derive(Debug, Default)]
pub struct History {
    rings: Rings,
    /// `None` if the history is not persisted.
    file: Option<Arc<File>>,
}

/// The result of opening the history file.
#[derive(Debug)]
pub enum OpenStatus {
    /// The file was loaded, except for this many damaged rows.
    Read(usize),
    /// The file was missing or unrecognized, so a new one was created.
    New {
        /// Whether an unrecognized file was replaced.
        is_replaced: bool,
    },
    /// The file cannot be used, so the history is kept in memory only.
    Unusable(io::Error),
}

/// Modified rows, to be written on a thread that may block.
#[derive(Debug, Default)]
#[must_use = "it is not in the file yet"]
pub struct Changes {
    file: Option<Arc<File>>,
    rows: Vec<(u64, RowBytes)>,
}

impl Changes {
    /// Writes the rows without syncing, so a power failure may lose about half a minute.
    ///
    /// # Errors
    ///
    /// If a write fails. The in-memory history is not affected.
    pub fn write(self) -> io::Result<()> {
        let Some(file) = self.file else { return Ok(()) };
        let mut rows = self.rows.iter();
        rows.try_for_each(|(offset, bytes)| file.write_all_at(bytes, *offset))
    }
}

impl History {
    /// Loads or creates the file at `path`. Falls back to memory on I/O errors.
    #[must_use]
    pub fn open(path: &Path) -> (Self, OpenStatus) {
        let mut rings = Rings::default();
        let opened = open(path, &mut rings);
        let (file, status) = match opened {
            Ok((file, status)) => (Some(Arc::new(file)), status),
            Err(error) => (None, OpenStatus::Unusable(error)),
        };
        (Self { rings, file }, status)
    }

    /// Records a sample for the interval of length `covers` that ends at Unix time `end`.
    pub fn record(&mut self, end: Duration, covers: Duration, sample: &Sample) -> Changes {
        let positions = self.rings.record(end, covers, sample).into_iter();
        let row = |position: Position| (offset(position), encode(self.rings.row(position)));
        Changes {
            file: self.file.clone(),
            rows: positions.map(row).collect(),
        }
    }

    /// The `span` before Unix time `now`. The resolution is 1 s for a minute (if sampled that
    /// often), 10 s for an hour, 1 min for a day, 5 min for three days, and 10 min beyond.
    #[must_use]
    pub fn last(&self, span: Duration, now: Duration) -> TimeSeries {
        self.rings.last(span, now)
    }
}

fn open(path: &Path, rings: &mut Rings) -> io::Result<(File, OpenStatus)> {
    let found = match File::options().read(true).write(true).open(path) {
        Ok(file) => Some(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let is_replaced = found.is_some();
    if let Some(file) = found {
        let mut bytes = Vec::new();
        // A file from another version may have more series.
        (&file).take(4 * file_bytes()).read_to_end(&mut bytes)?;
        let (first, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES));
        if let Some(reader) = Reader::of(first) {
            let damaged = fill(rings, reader.rows(rest));
            let file = if reader.is_current() {
                file
            } else {
                create(path, rings)?
            };
            return Ok((file, OpenStatus::Read(damaged)));
        }
    }
    Ok((create(path, rings)?, OpenStatus::New { is_replaced }))
}

/// Loads rows into the rings, and returns the number of damaged ones.
fn fill(rings: &mut Rings, rows: impl Iterator<Item = Read>) -> usize {
    let mut damaged = 0;
    for (position, read) in Rings::positions().zip(rows) {
        match read {
            Read::Damaged => damaged += 1,
            Read::Empty => {}
            Read::Row(row) => *rings.row_mut(position) = row,
        }
    }
    damaged
}

/// Atomically replaces the file with the contents of `rings`.
fn create(path: &Path, rings: &Rings) -> io::Result<File> {
    let new = path.with_extension("new");
    let mut options = File::options();
    let file = options.write(true).create(true).truncate(true).open(&new)?;
    file.write_all_at(&header(), 0)?;
    // The file is sparse.
    file.set_len(file_bytes())?;
    for position in Rings::positions().filter(|position| rings.row(*position)[0] > 0) {
        file.write_all_at(&encode(rings.row(position)), offset(position))?;
    }
    fs::rename(&new, path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_700_000_000);
    const TEN: Duration = Duration::from_secs(10);
    const WEEK: Duration = Duration::from_hours(168);

    /// A file with the last hour, one message in each ten seconds.
    fn filled(path: &Path) -> History {
        let (mut history, status) = History::open(path);
        assert!(matches!(status, OpenStatus::New { is_replaced: false }));
        for before in (0..360).rev() {
            let sample = Sample {
                received: 1,
                ..Sample::default()
            };
            let changes = history.record(NOW.saturating_sub(before * TEN), TEN, &sample);
            changes.write().expect("the write succeeds");
        }
        history
    }

    fn sum(history: &History, span: Duration) -> u64 {
        let steps = history.last(span, NOW).steps;
        steps.iter().map(|point| point.sample.received).sum()
    }

    #[test]
    fn history_survives_reopening() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("history");
        let before = filled(&path).last(WEEK, NOW);
        let (mut history, status) = History::open(&path);
        assert!(matches!(status, OpenStatus::Read(0)), "{status:?}");
        assert_eq!(history.last(WEEK, NOW), before);
        let length = fs::metadata(&path).expect("it is there").len();
        let sample = Sample {
            received: 5,
            ..Sample::default()
        };
        let changes = history.record(NOW + TEN, TEN, &sample);
        changes.write().expect("the write succeeds");
        let (history, _) = History::open(&path);
        assert_eq!(sum(&history, WEEK), 360 + 5);
        assert_eq!(fs::metadata(&path).expect("it is there").len(), length);
    }

    #[test]
    fn a_torn_row_is_a_gap() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("history");
        let mut history = filled(&path);
        let changes = history.record(NOW, TEN, &Sample::default());
        let file = File::options()
            .write(true)
            .open(&path)
            .expect("it is there");
        // A row of the ten-second ring.
        let (offset, bytes) = changes.rows[0];
        let torn = [&bytes[..8], &[9; 8]].concat();
        file.write_all_at(&torn, offset)
            .expect("the write succeeds");
        let (history, status) = History::open(&path);
        assert!(matches!(status, OpenStatus::Read(1)), "{status:?}");
        let hour = Duration::from_hours(1);
        let whole = filled(&folder.path().join("other"));
        assert_eq!(sum(&history, hour) + 1, sum(&whole, hour));
        assert_eq!(sum(&history, WEEK), 360);
    }

    #[test]
    fn an_unrecognized_file_is_replaced() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("history");
        drop(filled(&path));
        let bytes = fs::read(&path).expect("it is there");
        for garbage in [
            Vec::new(),
            b"something else".to_vec(),
            bytes[1..].to_vec(),
            vec![0xff; bytes.len()],
        ] {
            fs::write(&path, &garbage).expect("the write succeeds");
            let (history, status) = History::open(&path);
            assert!(matches!(status, OpenStatus::New { is_replaced: true }));
            assert_eq!(sum(&history, WEEK), 0);
            let (_, status) = History::open(&path);
            assert!(matches!(status, OpenStatus::Read(0)), "{status:?}");
        }
        // A truncated file loses only its tail.
        fs::write(&path, &bytes[..bytes.len() / 2]).expect("the write succeeds");
        let (mut history, status) = History::open(&path);
        assert!(matches!(status, OpenStatus::Read(0 | 1)), "{status:?}");
        let changes = history.record(NOW, TEN, &Sample::default());
        changes.write().expect("the write succeeds");
    }

    #[test]
    fn without_a_file_it_is_in_memory() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (mut history, status) = History::open(folder.path());
        assert!(matches!(status, OpenStatus::Unusable(_)), "{status:?}");
        let sample = Sample {
            received: 1,
            ..Sample::default()
        };
        let changes = history.record(NOW, TEN, &sample);
        changes.write().expect("there is nothing to write");
        assert_eq!(sum(&history, WEEK), 1);
    }
}
