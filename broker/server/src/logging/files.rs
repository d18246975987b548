//! Size-based log rotation.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use broker_config::LogFileConfig;

/// The highest rotation suffix: see `log.file.rotation_count`.
const NUMBERS_MAX: u16 = 128;

/// The active `skein.log` and its rotations, `skein.log.1` and up.
#[derive(Debug)]
pub(super) struct Files {
    path: PathBuf,
    /// The size at which to rotate; `None` leaves rotation to an external tool.
    bytes_max: Option<u64>,
    /// Maximum number of files, including the active one.
    count: u16,
    active: File,
}

impl Files {
    /// Opens the active file and deletes surplus rotations.
    ///
    /// # Errors
    ///
    /// If it can't be written.
    pub(super) fn open(config: &LogFileConfig, data_dir: &Path) -> io::Result<Self> {
        let path = log_path(config, data_dir);
        let files = Self {
            active: open(&path)?,
            path,
            bytes_max: config.rotation_size.finite().map(|size| size.0),
            count: config.rotation_count,
        };
        if files.bytes_max.is_some() {
            for number in files.count..=NUMBERS_MAX {
                remove(&files.numbered(number))?;
            }
        }
        Ok(files)
    }

    /// Checks that the active file is writable, and removes what the check created.
    ///
    /// # Errors
    ///
    /// If it can't.
    pub(super) fn check(config: &LogFileConfig, data_dir: &Path) -> io::Result<()> {
        let path = log_path(config, data_dir);
        let existed = path.exists();
        let folders = path.ancestors().skip(1);
        let missing: Vec<_> = folders.take_while(|folder| !folder.exists()).collect();
        let opened = open(&path).map(drop);
        if opened.is_ok() && !existed {
            remove(&path)?;
        }
        for folder in missing {
            // Not there if the check has failed before it was made.
            _ = fs::remove_dir(folder);
        }
        opened
    }

    /// Refuses a path at which writing or rotating would damage files that are not Skein logs.
    pub(super) fn check_unused(config: &LogFileConfig, data_dir: &Path) -> io::Result<()> {
        let active = log_path(config, data_dir);
        for path in (0..=NUMBERS_MAX).map(|number| numbered(&active, number)) {
            check_regular(&path)?;
            let mut start = Vec::new();
            match File::open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?.take(64).read_to_end(&mut start)?,
            };
            if !start.is_empty() && !is_record(&String::from_utf8_lossy(&start)) {
                let path = path.display();
                let message = format!("{path} exists, and is not a log of the broker");
                return Err(io::Error::other(message));
            }
        }
        Ok(())
    }

    /// The path of the active file.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Appends complete records. Reopens the path if an external tool moved or deleted the file.
    pub(super) fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let mut found = self.active.metadata()?;
        let inode = (found.dev(), found.ino());
        if !fs::metadata(&self.path).is_ok_and(|it| (it.dev(), it.ino()) == inode) {
            self.active = open(&self.path)?;
            found = self.active.metadata()?;
        }
        let length = found.len();
        let is_full = |max| length > 0 && length + records.len() as u64 > max;
        if self.bytes_max.is_some_and(is_full) {
            self.rotate()?;
        }
        self.active.write_all(records)
    }

    /// Increments each file's suffix and starts a new active file.
    fn rotate(&mut self) -> io::Result<()> {
        for number in (1..self.count).rev() {
            match fs::rename(self.numbered(number - 1), self.numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // With a count of 1, the active file is still in place.
        remove(&self.path)?;
        self.active = open(&self.path)?;
        Ok(())
    }

    /// The path of a rotation; 0 is the active file.
    fn numbered(&self, number: u16) -> PathBuf {
        numbered(&self.path, number)
    }
}

fn numbered(active: &Path, number: u16) -> PathBuf {
    let mut name = active.as_os_str().to_owned();
    if number > 0 {
        name.push(format!(".{number}"));
    }
    name.into()
}

/// Whether text starts like a log record in either format: with a time and a level.
fn is_record(start: &str) -> bool {
    let start = start.strip_prefix(r#"{"timestamp":""#).unwrap_or(start);
    start.split_once('Z').is_some_and(|(time, rest)| {
        let level = rest.trim_start().trim_start_matches(r#"","level":""#);
        let levels = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
        time.starts_with(|first: char| first.is_ascii_digit())
            && levels.iter().any(|it| level.starts_with(it))
    })
}

/// Refuses to write to something that exists and is not a regular file: opening a FIFO would block.
pub(crate) fn check_regular(path: &Path) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        let message = format!("{} is not a regular file", path.display());
        return Err(io::Error::other(message));
    }
    Ok(())
}

/// The configured or default path of the active file.
fn log_path(config: &LogFileConfig, data_dir: &Path) -> PathBuf {
    match &*config.path {
        "" => data_dir.join("log").join("skein.log"),
        path => PathBuf::from(path),
    }
}

/// Opens a file for appending, readable only by the broker's user and group.
fn open(path: &Path) -> io::Result<File> {
    check_regular(path)?;
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let mut options = File::options();
    options.append(true).create(true).mode(0o640).open(path)
}

/// Removes a file, if there is one.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use broker_config::value::{ByteCount, Limit};

    use super::*;

    fn config(size: Limit<ByteCount>, count: u16) -> LogFileConfig {
        LogFileConfig {
            enable: true,
            path: String::new(),
            rotation_size: size,
            rotation_count: count,
        }
    }

    /// The contents of all log files, oldest first, and their number.
    fn all(folder: &Path) -> (String, usize) {
        let entries = fs::read_dir(folder.join("log")).expect("it is there");
        let mut paths: Vec<_> = entries.map(|it| it.expect("readable").path()).collect();
        paths.sort();
        paths.reverse();
        let texts = paths
            .iter()
            .map(|path| fs::read_to_string(path).expect("text"));
        (texts.collect(), paths.len())
    }

    #[test]
    fn the_newest_records_stay_within_bounds() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let limits = config(Limit::At(ByteCount(100)), 3);
        let mut files = Files::open(&limits, folder.path()).expect("the write succeeds");
        for number in 0..100 {
            let line = format!("line {number:04}\n");
            files.append(line.as_bytes()).expect("the write succeeds");
        }
        let (text, count) = all(folder.path());
        assert_eq!(count, 3);
        // Ten lines fill a file.
        let expected: Vec<_> = (70..100)
            .map(|number| format!("line {number:04}\n"))
            .collect();
        assert_eq!(text, expected.concat());
        let fewer = config(Limit::At(ByteCount(100)), 1);
        let mut files = Files::open(&fewer, folder.path()).expect("the write succeeds");
        files.append(b"last\n").expect("the write succeeds");
        assert_eq!(all(folder.path()), ("last\n".to_owned(), 1));
    }

    #[test]
    fn an_externally_rotated_file_is_recreated() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let unlimited = config(Limit::Infinity, 1);
        let mut files = Files::open(&unlimited, folder.path()).expect("the write succeeds");
        files.append(b"a\n").expect("the write succeeds");
        let moved = folder.path().join("log").join("moved");
        fs::rename(files.path(), &moved).expect("the file exists");
        files.append(b"b\n").expect("the write succeeds");
        let read = |path: &Path| fs::read_to_string(path).expect("text");
        assert_eq!((&*read(&moved), &*read(files.path())), ("a\n", "b\n"));
        fs::remove_file(files.path()).expect("the file exists");
        files.append(b"c\n").expect("the write succeeds");
        assert_eq!(read(files.path()), "c\n");
    }
}
