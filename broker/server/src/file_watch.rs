//! Decides when the files of a credential must be read again.
//!
//! It polls their metadata through symbolic links. Unlike inotify, that also works on network file systems, and for
//! the link that Kubernetes swaps.

use core::hash::Hasher as _;
use core::time::Duration;
use std::hash::DefaultHasher;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// How often to call [`FileWatch::poll`].
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long all files must stay the same before they are read: two further polls.
const SETTLE_TIME: Duration = Duration::from_millis(1500);

/// The pause before unusable files are read again without a change. A certificate may not have been valid yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Bytes of a file that are hashed, which are as many as a text file may have.
const HASHED_BYTES_MAX: u64 = 1 << 30;

/// Metadata that differs after a write, a replacement or a change of permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Stamp {
    /// `None` if the file is missing.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let data = path.metadata().ok()?;
        Some(Self {
            inode: data.ino(),
            bytes: data.len(),
            modified: (data.mtime(), data.mtime_nsec()),
            changed: (data.ctime(), data.ctime_nsec()),
        })
    }
}

/// Why the content of the files is not in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Problem {
    /// These files wait for a reload.
    Changed(String),
    /// Reading has failed with this error.
    Unusable(String),
}

/// Files that are read together, such as a certificate and its key.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileWatch {
    files: Vec<File>,
    /// When to read them, unless they change again.
    due: Option<Instant>,
    problem: Option<Problem>,
}

#[derive(Clone, Debug)]
struct File {
    path: PathBuf,
    stamp: Option<Stamp>,
    /// Of the content that is in effect; see [`FileWatch::with_hashes`].
    hash: Option<u64>,
    /// Whether it had any bytes when the watch began.
    had_content: bool,
}

impl FileWatch {
    /// Call it before reading the files, so that a concurrent write counts as a change. Empty settings and inline PEM are skipped.
    pub(crate) fn new(paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let file = |path: &Path| {
            let text = path.to_string_lossy();
            let is_path = !text.is_empty() && !broker_config::value::is_pem(&text);
            let stamp = is_path.then(|| Stamp::of(path))?;
            Some(File {
                path: path.to_owned(),
                stamp,
                hash: None,
                had_content: stamp.is_some_and(|it| it.bytes > 0),
            })
        };
        Self {
            files: paths
                .into_iter()
                .filter_map(|it| file(it.as_ref()))
                .collect(),
            ..Self::default()
        }
    }

    /// Reads the files, so that [`Self::compare`] can tell new content from a new copy.
    pub(crate) fn with_hashes(mut self) -> Self {
        for file in &mut self.files {
            file.hash = hash(&file.path);
        }
        self
    }

    /// The hash of the content in effect, if `path` is one of the files that [`Self::with_hashes`] has read.
    pub(crate) fn content_hash(&self, path: &str) -> Option<u64> {
        let mut files = self.files.iter();
        files.find(|it| it.path == Path::new(path))?.hash
    }

    /// Watches files that were read at an unknown time. If they are new to it, they count as changed.
    pub(crate) fn follow(&mut self, paths: &[&str], now: Instant) {
        if self
            .files
            .iter()
            .map(|it| &it.path)
            .ne(paths.iter().map(Path::new))
        {
            *self = Self::new(paths);
            self.due = Some(now + SETTLE_TIME);
        }
    }

    /// Whether to read the files now.
    pub(crate) fn poll(&mut self, now: Instant) -> bool {
        self.is_unchanged(now) && self.due.take_if(|due| *due <= now).is_some()
    }

    /// Whether the files are as at the last poll. If not, they become due once they have settled.
    pub(crate) fn is_unchanged(&mut self, now: Instant) -> bool {
        let mut is_unchanged = true;
        for file in &mut self.files {
            let stamp = Stamp::of(&file.path);
            if stamp != file.stamp {
                (file.stamp, is_unchanged) = (stamp, false);
                self.due = Some(now + SETTLE_TIME);
            }
        }
        is_unchanged
    }

    /// Whether the file had content when the watch began, and none at the last poll.
    pub(crate) fn is_emptied(&self, path: &str) -> bool {
        let file = self.files.iter().find(|it| it.path == Path::new(path));
        file.is_some_and(|it| it.had_content && it.stamp.is_some_and(|stamp| stamp.bytes == 0))
    }

    /// Records the outcome of reading, and schedules a retry after an error. Returns whether the outcome is new.
    pub(crate) fn record(&mut self, error: Option<&str>, now: Instant) -> bool {
        let problem = error.map(|it| Problem::Unusable(broker_config::scrubbed(it)));
        self.due = error.map(|_| now + RETRY_INTERVAL);
        core::mem::replace(&mut self.problem, problem) != self.problem
    }

    /// Reads the files without applying them, and records those whose content has changed. It blocks.
    pub(crate) fn compare(mut self) -> Self {
        let changed = self.files.iter().filter(|it| hash(&it.path) != it.hash);
        let names: Vec<_> = changed.map(|it| it.path.to_string_lossy()).collect();
        self.problem = (!names.is_empty()).then(|| Problem::Changed(names.join(", ")));
        self
    }

    pub(crate) const fn problem(&self) -> Option<&Problem> {
        self.problem.as_ref()
    }
}

fn hash(path: &Path) -> Option<u64> {
    let mut file = broker_config::open_regular(path)
        .ok()?
        .take(HASHED_BYTES_MAX);
    let (mut hasher, mut buffer) = (DefaultHasher::new(), [0; 8192]);
    loop {
        match file.read(&mut buffer).ok()? {
            0 => return Some(hasher.finish()),
            count => hasher.write(&buffer[..count]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn files_are_read_once_all_have_settled_and_again_after_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["certificate", "key"].map(|name| folder.path().join(name));
        let (mut watch, start) = (FileWatch::new(&paths), Instant::now());
        let at = |second: u32| start + POLL_INTERVAL * second;
        let mut reads = Vec::new();
        for second in 0..100 {
            if let 3 | 5 | 7 = second {
                fs::write(
                    &paths[usize::from(second == 5)],
                    "x".repeat(second as usize),
                )
                .unwrap();
            }
            if watch.poll(at(second)) {
                let error = (reads.len() < 2).then_some("unreadable");
                reads.push((second, watch.record(error, at(second))));
            }
        }
        assert_eq!(reads, [(9, true), (39, false), (69, true)]);
        assert_eq!(watch.problem(), None);
    }

    #[test]
    fn only_different_content_waits_for_a_reload() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users");
        fs::write(&path, "one").unwrap();
        let mut watch = FileWatch::new([&path]).with_hashes();
        for (text, is_changed) in [("one", false), ("two", true), ("one", false)] {
            fs::write(&path, text).unwrap();
            watch = watch.compare();
            assert_eq!(watch.problem().is_some(), is_changed);
        }
    }
}
