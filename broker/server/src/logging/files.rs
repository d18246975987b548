//! Files of bounded size and number, of which the oldest goes when the newest is full.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use broker_config::LogFileConfig;

/// Numbers that files may have: see `log.file.rotation_count`.
const NUMBERS_MAX: u16 = 128;

/// `skein.log`, and behind it `skein.log.1` and so on, which are older.
#[derive(Debug)]
pub(super) struct Files {
    path: PathBuf,
    /// Bytes of each; `None`: somebody else sees to that.
    bytes_max: Option<u64>,
    /// How many there may be, the newest included.
    count: u16,
    newest: File,
}

impl Files {
    /// Opens the newest, and removes those that are too many.
    ///
    /// # Errors
    ///
    /// If it can't be written.
    pub(super) fn open(config: &LogFileConfig, data_dir: &Path) -> io::Result<Self> {
        let path = place(config, data_dir);
        let files = Self {
            newest: open(&path)?,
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

    /// Looks whether the newest could be written, and leaves none behind that was not there.
    ///
    /// # Errors
    ///
    /// If it can't.
    pub(super) fn check(config: &LogFileConfig, data_dir: &Path) -> io::Result<()> {
        let path = place(config, data_dir);
        let was_there = path.exists();
        let folders = path.ancestors().skip(1);
        let missing: Vec<_> = folders.take_while(|folder| !folder.exists()).collect();
        let opened = open(&path).map(drop);
        if opened.is_ok() && !was_there {
            remove(&path)?;
        }
        for folder in missing {
            // Not there if the check has failed before it was made.
            _ = fs::remove_dir(folder);
        }
        opened
    }

    /// Refuses a new place where writing or rotating would damage files that are not a log of the broker.
    pub(super) fn check_unused(config: &LogFileConfig, data_dir: &Path) -> io::Result<()> {
        let newest = place(config, data_dir);
        for path in (0..=NUMBERS_MAX).map(|number| numbered(&newest, number)) {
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

    /// The newest.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Appends whole records. A newest file that has gone, or has another name, is made anew: others may rotate, too.
    pub(super) fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let mut found = self.newest.metadata()?;
        let here = (found.dev(), found.ino());
        if !fs::metadata(&self.path).is_ok_and(|it| (it.dev(), it.ino()) == here) {
            self.newest = open(&self.path)?;
            found = self.newest.metadata()?;
        }
        let length = found.len();
        let is_full = |max| length > 0 && length + records.len() as u64 > max;
        if self.bytes_max.is_some_and(is_full) {
            self.rotate()?;
        }
        self.newest.write_all(records)
    }

    /// Gives each the next number, and begins a new one.
    fn rotate(&mut self) -> io::Result<()> {
        for number in (1..self.count).rev() {
            match fs::rename(self.numbered(number - 1), self.numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // There may be only one.
        remove(&self.path)?;
        self.newest = open(&self.path)?;
        Ok(())
    }

    /// The file of a number; 0: the newest.
    fn numbered(&self, number: u16) -> PathBuf {
        numbered(&self.path, number)
    }
}

fn numbered(newest: &Path, number: u16) -> PathBuf {
    let mut name = newest.as_os_str().to_owned();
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

/// Where the newest is.
fn place(config: &LogFileConfig, data_dir: &Path) -> PathBuf {
    match &*config.path {
        "" => data_dir.join("log").join("skein.log"),
        path => PathBuf::from(path),
    }
}

/// Others than the broker's user and group may not read it.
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

    /// All that there is, the oldest first, and the number of files.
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
        let folder = tempfile::tempdir().expect("there is a place");
        let limits = config(Limit::At(ByteCount(100)), 3);
        let mut files = Files::open(&limits, folder.path()).expect("there is room");
        for number in 0..100 {
            let line = format!("line {number:04}\n");
            files.append(line.as_bytes()).expect("there is room");
        }
        let (text, count) = all(folder.path());
        assert_eq!(count, 3);
        // Ten lines fill a file.
        let wanted: Vec<_> = (70..100)
            .map(|number| format!("line {number:04}\n"))
            .collect();
        assert_eq!(text, wanted.concat());
        let fewer = config(Limit::At(ByteCount(100)), 1);
        let mut files = Files::open(&fewer, folder.path()).expect("there is room");
        files.append(b"last\n").expect("there is room");
        assert_eq!(all(folder.path()), ("last\n".to_owned(), 1));
    }

    #[test]
    fn a_file_that_others_move_is_made_anew() {
        let folder = tempfile::tempdir().expect("there is a place");
        let unlimited = config(Limit::Infinity, 1);
        let mut files = Files::open(&unlimited, folder.path()).expect("there is room");
        files.append(b"a\n").expect("there is room");
        let moved = folder.path().join("log").join("moved");
        fs::rename(files.path(), &moved).expect("it can be");
        files.append(b"b\n").expect("there is room");
        let read = |path: &Path| fs::read_to_string(path).expect("text");
        assert_eq!((&*read(&moved), &*read(files.path())), ("a\n", "b\n"));
        fs::remove_file(files.path()).expect("it can be");
        files.append(b"c\n").expect("there is room");
        assert_eq!(read(files.path()), "c\n");
    }
}
