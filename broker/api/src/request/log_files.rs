//! A size-bounded log in two files: when the current one is full, it replaces the older one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Bytes per read of [`NewestLines`].
const CHUNK_BYTES: u64 = 16 << 10;

/// The paths and size limit of a rotating log.
#[derive(Clone, Debug)]
pub(crate) struct LogFiles {
    new: PathBuf,
    old: PathBuf,
    /// Size limit of each file.
    bytes_max: u64,
}

impl LogFiles {
    /// The log called `name`. Together its files exceed `bytes_max` by at most one line.
    pub(crate) fn new(folder: &Path, name: &str, bytes_max: u64) -> Self {
        Self {
            new: folder.join(format!("{name}.log")),
            old: folder.join(format!("{name}.log.old")),
            bytes_max: bytes_max / 2,
        }
    }

    /// Appends complete lines. The files are readable only by the broker's user.
    pub(crate) fn append(&self, lines: &[u8]) -> io::Result<()> {
        let mut options = File::options();
        let options = options.append(true).create(true).mode(0o600);
        let mut file = options.open(&self.new)?;
        let mut length = file.metadata()?.len();
        if length > 0 && length + lines.len() as u64 > self.bytes_max {
            fs::rename(&self.new, &self.old)?;
            file = options.open(&self.new)?;
            length = 0;
        }
        // Undo a partial write, which would corrupt the next line too.
        file.write_all(lines)
            .inspect_err(|_| _ = file.set_len(length))
    }

    /// The present lines, the newest first and without their line breaks. Must not be called during an append.
    pub(crate) fn newest_lines(&self) -> io::Result<NewestLines> {
        let mut files = Vec::new();
        for path in [&self.old, &self.new] {
            match File::open(path) {
                Ok(file) => files.push((file.metadata()?.len(), file)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let buffer = Vec::new();
        Ok(NewestLines { files, buffer })
    }

    /// The total size in bytes.
    pub(crate) fn size(&self) -> u64 {
        let size = |path: &Path| fs::metadata(path).map_or(0, |found| found.len());
        size(&self.old) + size(&self.new)
    }

    /// Reads up to `bytes_max` bytes at `position` in the concatenation of both files; empty at the end.
    pub(crate) fn read(&self, position: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut start = position;
        for path in [&self.old, &self.new] {
            let file = match File::open(path) {
                Ok(file) => file,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let length = file.metadata()?.len();
            if start < length {
                let rest = usize::try_from(length - start).unwrap_or(usize::MAX);
                let mut bytes = vec![0; rest.min(bytes_max)];
                let read = file.read_at(&mut bytes, start)?;
                bytes.truncate(read);
                return Ok(bytes);
            }
            start -= length;
        }
        Ok(Vec::new())
    }

    /// Removes both files.
    pub(crate) fn remove(&self) -> io::Result<()> {
        for path in [&self.old, &self.new] {
            remove(path)?;
        }
        Ok(())
    }
}

/// Reads a log backwards.
pub(crate) struct NewestLines {
    /// The files, the oldest first, each with the length of its unread part.
    files: Vec<(u64, File)>,
    /// The bytes that follow the unread part of the last file.
    buffer: Vec<u8>,
}

impl Iterator for NewestLines {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(end) = self.buffer.iter().rposition(|byte| *byte == b'\n') {
                let line = self.buffer.split_off(end + 1);
                self.buffer.pop();
                return Some(Ok(line));
            }
            let (unread, file) = self.files.last_mut()?;
            if *unread == 0 {
                self.files.pop();
                return Some(Ok(core::mem::take(&mut self.buffer)));
            }
            let length = CHUNK_BYTES.min(*unread);
            *unread -= length;
            let mut chunk = vec![0; usize::try_from(length).unwrap_or_default()];
            if let Err(error) = file.read_exact_at(&mut chunk, *unread) {
                return Some(Err(error));
            }
            chunk.append(&mut self.buffer);
            self.buffer = chunk;
        }
    }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_lines_stay_within_bounds() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let files = LogFiles::new(folder.path(), "a", 100);
        assert_eq!(
            (files.size(), files.read(0, 10).expect("readable")),
            (0, Vec::new())
        );
        for number in 0..100 {
            files
                .append(format!("line {number:03}\n").as_bytes())
                .expect("writable");
            assert!(files.size() <= 100);
        }
        let (mut all, mut position) = (Vec::new(), 0);
        loop {
            let part = files.read(position, 7).expect("readable");
            if part.is_empty() {
                break;
            }
            position += part.len() as u64;
            all.extend(part);
        }
        let text = String::from_utf8(all).expect("text");
        assert!(
            text.ends_with("line 098\nline 099\n") && text.len() > 50,
            "{text}"
        );
        assert!(text.lines().all(|line| line.len() == 8), "{text}");
        files.remove().expect("the files are removable");
        files.remove().expect("removal is idempotent");
        assert_eq!(files.size(), 0);
    }
}
