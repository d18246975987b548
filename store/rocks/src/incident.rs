//! What is kept of a damaged database: its damaged files and a report, which raises an alarm until it is deleted.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::checkpoint::sync_folder;
use crate::data_dir::create_private;
use crate::wal::{DAMAGED, REPORT};

/// A folder for the original files. The report is beside it, with the same name.
pub(crate) struct Incident(PathBuf);

impl Incident {
    /// The folder with all incidents of a database.
    pub(crate) fn folder_of(database: &Path) -> PathBuf {
        database.with_extension(DAMAGED)
    }

    pub(crate) fn create(database: &Path) -> io::Result<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let folder = Self::folder_of(database);
        let originals = folder.join(now.unwrap_or_default().as_millis().to_string());
        create_private(&originals)?;
        sync_folder(&folder)?;
        folder.parent().map_or(Ok(()), sync_folder)?;
        Ok(Self(originals))
    }

    /// Damage that is still in the database. It has only a report.
    pub(crate) fn pending(database: &Path) -> Self {
        Self(Self::folder_of(database).join("pending"))
    }

    /// Deletes the report, if there is one.
    pub(crate) fn withdraw(&self) {
        _ = fs::remove_file(self.0.with_extension(REPORT));
    }

    /// Counts the repairs that were completed, and so have a report.
    pub(crate) fn count_of_last_day(database: &Path) -> usize {
        let is_recent = |found: fs::Metadata| {
            let age = found.modified().ok().and_then(|it| it.elapsed().ok());
            found.is_dir() && age.is_none_or(|age| age < Duration::from_hours(24))
        };
        let entries = fs::read_dir(Self::folder_of(database))
            .into_iter()
            .flatten();
        let paths = entries.flatten().map(|entry| entry.path());
        paths
            .filter(|it| it.with_extension(REPORT).exists() && it.metadata().is_ok_and(is_recent))
            .count()
    }

    pub(crate) fn originals(&self) -> &Path {
        &self.0
    }

    /// Moves a whole folder here.
    pub(crate) fn keep(&self, folder: &Path, report: &str) -> io::Result<()> {
        self.report(report)?;
        fs::rename(folder, self.0.join(folder.file_name().unwrap_or_default()))?;
        sync_folder(&self.0)?;
        folder.parent().map_or(Ok(()), sync_folder)
    }

    pub(crate) fn report(&self, text: &str) -> io::Result<()> {
        let mut file = File::create(self.0.with_extension(REPORT))?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        self.0.parent().map_or(Ok(()), sync_folder)
    }
}
