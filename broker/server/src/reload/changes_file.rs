//! The running broker's access to `changes.json`. A change of a large file is appended, and compacted later.

use core::mem;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use broker_config::{CHANGES_FILE, Changes};
use broker_control::{REWRITTEN_BYTES_MAX, append_private, write_private};
use tracing::warn;

/// Reads and writes the file. It is compacted on opening and when idle.
pub(super) struct ChangesFile {
    data_dir: PathBuf,
    written: Option<Written>,
    /// Whether it was written since the last tick.
    is_busy: bool,
    /// Whether the next idle tick compacts it.
    is_compaction_due: bool,
}

/// The file as it was read.
pub(super) struct Stored {
    pub(super) changes: Arc<Changes>,
    /// `None` if there is no file.
    content: Option<Vec<u8>>,
}

/// What this process has last written. It is used only while the file has exactly this content.
struct Written {
    changes: Arc<Changes>,
    content: Vec<u8>,
    /// The length of `content` without its records.
    compacted_bytes: usize,
}

impl ChangesFile {
    pub(super) fn open(data_dir: &Path) -> Self {
        let mut file = Self {
            data_dir: data_dir.to_owned(),
            written: None,
            is_busy: false,
            is_compaction_due: false,
        };
        file.compact();
        file
    }

    /// Reads the file, which an operator may have edited.
    pub(super) fn read(&self) -> anyhow::Result<Stored> {
        let reading = || format!("read {}", self.path().display());
        let content = match fs::read(self.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.with_context(reading)?),
        };
        let changes = match (&content, &self.written) {
            (None, _) => Arc::default(),
            (Some(content), Some(written)) if *content == written.content => {
                Arc::clone(&written.changes)
            }
            (Some(content), _) => Changes::parse(content)
                .context("it does not have the format that the broker writes")
                .with_context(reading)?
                .into(),
        };
        Ok(Stored { changes, content })
    }

    /// Replaces the stored changes, atomically and durably.
    pub(super) fn write(&mut self, changes: Arc<Changes>) -> anyhow::Result<()> {
        self.is_busy = true;
        if self.append(&changes).is_some() {
            return Ok(());
        }
        self.rewrite(changes)
    }

    /// Undoes the writes since `former` was read.
    pub(super) fn restore(&self, former: &Stored) -> anyhow::Result<()> {
        let path = self.path();
        let restored = match &former.content {
            Some(content) => write_private(&path, content),
            None => fs::remove_file(&path),
        };
        restored.with_context(|| format!("restore {}", path.display()))
    }

    /// Compacts the file once it has not been written for a whole interval between two calls.
    pub(super) fn tick(&mut self) {
        if mem::take(&mut self.is_busy) {
            self.is_compaction_due = true;
        } else if mem::take(&mut self.is_compaction_due) {
            self.compact();
        }
    }

    fn path(&self) -> PathBuf {
        self.data_dir.join(CHANGES_FILE)
    }

    /// Appends the record that leads to `changes`. `None` if the file must be rewritten instead.
    fn append(&mut self, changes: &Arc<Changes>) -> Option<()> {
        let (path, written) = (self.path(), self.written.as_mut()?);
        let record = written.changes.record_for(changes);
        // The file may double, so that a rewrite costs no more than the records since the last one.
        let has_room = written.content.len() + record.len() <= 2 * written.compacted_bytes;
        let is_large = written.compacted_bytes as u64 > REWRITTEN_BYTES_MAX;
        if !is_large || !has_room || fs::read(&path).ok()? != written.content {
            return None;
        }
        append_private(&path, record.as_bytes()).ok()?;
        written.content.extend(record.as_bytes());
        written.changes = Arc::clone(changes);
        Some(())
    }

    fn rewrite(&mut self, changes: Arc<Changes>) -> anyhow::Result<()> {
        let (path, content) = (self.path(), changes.to_string().into_bytes());
        write_private(&path, &content).with_context(|| format!("write {}", path.display()))?;
        self.written = Some(Written {
            changes,
            compacted_bytes: content.len(),
            content,
        });
        Ok(())
    }

    /// Rewrites the file if it has appended records, so that it is one JSON value again.
    fn compact(&mut self) {
        let compacted = self.read().and_then(|stored| match stored.content {
            Some(content) if !Changes::is_compacted(&content) => self.rewrite(stored.changes),
            Some(_) | None => Ok(()),
        });
        if let Err(error) = compacted {
            let reason = format!("{error:#}");
            warn!(
                code = "config_not_compacted",
                reason, "Could not compact the stored run-time changes"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use broker_config::{Change, Scope};
    use tempfile::TempDir;

    use super::*;

    /// `count` changes of about 100 bytes each.
    fn changes(count: usize) -> Arc<Changes> {
        let change = Change {
            value: "x".repeat(40),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            scope: Scope::Node,
        };
        let entry = |number| (format!("k{number}"), change.clone());
        Arc::new(Changes((0..count).map(entry).collect()))
    }

    /// A file with 101 changes, of which the last is appended.
    fn appended() -> (TempDir, ChangesFile) {
        let folder = tempfile::tempdir().unwrap();
        let mut file = ChangesFile::open(folder.path());
        file.write(changes(100)).unwrap();
        file.write(changes(101)).unwrap();
        assert!(!is_compacted(&folder, 101));
        (folder, file)
    }

    /// Asserts that the file has `count` changes, and returns whether it has no records.
    fn is_compacted(folder: &TempDir, count: usize) -> bool {
        let content = fs::read(folder.path().join(CHANGES_FILE)).unwrap();
        assert_eq!(Changes::parse(&content).map(Arc::new), Some(changes(count)));
        Changes::is_compacted(&content)
    }

    #[test]
    fn a_small_file_is_rewritten_and_a_large_one_only_when_it_has_doubled() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = ChangesFile::open(folder.path());
        let is_rewritten = |count: &usize| {
            file.write(changes(*count)).unwrap();
            is_compacted(&folder, *count)
        };
        let rewritten: Vec<_> = (1..=200).filter(is_rewritten).collect();
        let large = rewritten.iter().filter(|it| **it >= 100);
        assert!(rewritten.iter().copied().take(50).eq(1..=50));
        assert_eq!(large.count(), 1, "{rewritten:?}");
    }

    #[test]
    fn the_file_is_compacted_when_idle_and_on_opening() {
        let (folder, mut file) = appended();
        file.tick();
        assert!(!is_compacted(&folder, 101));
        file.tick();
        assert!(is_compacted(&folder, 101));

        file.write(changes(99)).unwrap();
        assert!(!is_compacted(&folder, 99));
        let (path, content) = (file.path(), fs::read(file.path()).unwrap());
        fs::write(path, [&content[..], b"{\"torn"].concat()).unwrap();
        let _reopened = ChangesFile::open(folder.path());
        assert!(is_compacted(&folder, 99));
    }

    #[test]
    fn nothing_is_appended_to_a_file_that_was_edited_or_is_not_private() {
        let (folder, mut file) = appended();
        fs::write(file.path(), changes(3).to_string()).unwrap();
        assert_eq!(file.read().unwrap().changes, changes(3));
        file.write(changes(102)).unwrap();
        assert!(is_compacted(&folder, 102));

        fs::set_permissions(file.path(), fs::Permissions::from_mode(0o644)).unwrap();
        file.write(changes(103)).unwrap();
        assert!(is_compacted(&folder, 103));
        let mode = fs::metadata(file.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn a_change_is_undone_and_damage_is_reported() {
        let (folder, mut file) = appended();
        let former = file.read().unwrap();
        file.write(changes(102)).unwrap();
        file.restore(&former).unwrap();
        assert_eq!(file.read().unwrap().changes, changes(101));
        file.write(changes(102)).unwrap();
        assert!(is_compacted(&folder, 102));

        fs::write(file.path(), "{}\nnonsense\n").unwrap();
        let error = file.read().err().unwrap().to_string();
        assert!(error.contains(CHANGES_FILE), "{error}");
    }
}
