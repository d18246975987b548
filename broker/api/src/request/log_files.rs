//! Lines in two files of bounded size, of which the older one goes when the newer is full.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use serde::Serialize;

/// Where the two files are.
#[derive(Clone, Debug)]
pub(crate) struct LogFiles {
    new: PathBuf,
    old: PathBuf,
    /// Bytes of each of the two.
    bytes_max: u64,
}

impl LogFiles {
    /// Those of this name; together they have `bytes_max` at the most, and one line more.
    pub(crate) fn new(folder: &Path, name: &str, bytes_max: u64) -> Self {
        Self {
            new: folder.join(format!("{name}.log")),
            old: folder.join(format!("{name}.log.old")),
            bytes_max: bytes_max / 2,
        }
    }

    /// Appends whole lines. Nobody but the broker's user may read them.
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
        // A part of them would spoil the next line, too.
        file.write_all(lines)
            .inspect_err(|_| _ = file.set_len(length))
    }

    /// Appends an entry as a line of JSON, and waits for that without holding anybody up.
    pub(crate) async fn note(&self, entry: &(impl Serialize + Sync)) -> io::Result<()> {
        let mut line = serde_json::to_vec(entry).unwrap_or_default();
        line.push(b'\n');
        let files = self.clone();
        let written = tokio::task::spawn_blocking(move || files.append(&line));
        written.await.unwrap_or(Ok(()))
    }

    /// Bytes of both.
    pub(crate) fn size(&self) -> u64 {
        let size = |path: &Path| fs::metadata(path).map_or(0, |found| found.len());
        size(&self.old) + size(&self.new)
    }

    /// At most `bytes_max` bytes from `position` on, counted through both files; empty at the end.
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

    /// Removes both.
    pub(crate) fn remove(&self) -> io::Result<()> {
        for path in [&self.old, &self.new] {
            remove(path)?;
        }
        Ok(())
    }
}

/// Removes a file, if there is one.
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
        let folder = tempfile::tempdir().expect("there is a place");
        let files = LogFiles::new(folder.path(), "a", 100);
        assert_eq!(
            (files.size(), files.read(0, 10).expect("readable")),
            (0, Vec::new())
        );
        for number in 0..100 {
            files
                .append(format!("line {number:03}\n").as_bytes())
                .expect("there is room");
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
        files.remove().expect("they can go");
        files.remove().expect("they have gone");
        assert_eq!(files.size(), 0);
    }
}
