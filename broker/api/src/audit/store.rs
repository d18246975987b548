//! The files of the audit log: this node's own, and its copies of those of other nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::{AuditRecord, Kind};
use crate::request::LogFiles;

/// The directory of the copies, with a subdirectory for each node ID. Backups leave out names with `.log`.
const COPIES: &str = "audit.log.copies";

/// The origin of this node's entries. Other origins are node IDs.
pub(super) const OWN: &str = "";

/// Nodes whose entries are kept, including former ones. Full: the node with the oldest entries is dropped.
const ORIGINS_MAX: usize = 100;

/// Entries per write, which keeps a write far below the size of a file.
const WRITE_ENTRIES_MAX: usize = 32;

/// A log with a size limit of its own, so that its entries can't evict those of another.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Log {
    Changes,
    /// By callers that are not administrators of the whole broker.
    OtherChanges,
    Denials,
    Logins,
    FailedLogins,
    Publishes,
    Commands,
    OtherCommands,
    Exports,
    OtherExports,
}

/// Each log with its kind of entries, its file name, and its size limit in MB. Full: its oldest entries are dropped.
const LOGS: [(Log, Kind, &str, u64); 10] = [
    (Log::Changes, Kind::Change, "audit", 8),
    (Log::OtherChanges, Kind::Change, "audit-others", 1),
    (Log::Denials, Kind::Denial, "denials", 8),
    (Log::Logins, Kind::Login, "audit-logins", 2),
    (Log::FailedLogins, Kind::Login, "audit-failed-logins", 1),
    (Log::Publishes, Kind::Publish, "audit-publishes", 8),
    (Log::Commands, Kind::Command, "audit-commands", 4),
    (
        Log::OtherCommands,
        Kind::Command,
        "audit-others-commands",
        4,
    ),
    (Log::Exports, Kind::Export, "audit-exports", 2),
    (Log::OtherExports, Kind::Export, "audit-others-exports", 1),
];

impl Log {
    pub(super) const fn kind(self) -> Kind {
        LOGS[self as usize].1
    }
}

/// A line of a log.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Line {
    /// The name of the node that recorded it.
    #[serde(default)]
    pub(super) node: String,
    /// Increases with each entry of a node. It is the Unix time in microseconds, unless the clock was set back.
    #[serde(default)]
    pub(super) sequence: u64,
    #[serde(flatten)]
    pub(super) entry: AuditRecord,
}

/// The sequence number of the last line, by origin and log.
pub(crate) type Heads = BTreeMap<String, BTreeMap<Log, u64>>;

/// The sequence number of a log's last line, or 0.
pub(super) fn head(heads: &Heads, origin: &str, log: Log) -> u64 {
    let found = heads.get(origin).and_then(|logs| logs.get(&log));
    found.copied().unwrap_or(0)
}

/// All logs in a data directory. Its methods block.
#[derive(Debug)]
pub(super) struct Store {
    folder: PathBuf,
    node: String,
    pub(super) heads: Heads,
}

impl Store {
    /// Finds the logs of the node named `node`. An unreadable one counts as empty.
    pub(super) fn open(folder: &Path, node: String) -> Self {
        let mut store = Self {
            folder: folder.to_owned(),
            node,
            heads: Heads::new(),
        };
        let copies = fs::read_dir(folder.join(COPIES)).into_iter().flatten();
        let origins = copies.filter_map(|it| it.ok()?.file_name().into_string().ok());
        for origin in origins.chain([OWN.to_owned()]) {
            for (log, ..) in LOGS {
                let lines = store.newest(&origin, log).ok();
                if let Some(Ok(last)) = lines.and_then(|mut lines| lines.next()) {
                    let logs = store.heads.entry(origin.clone()).or_default();
                    logs.insert(log, last.sequence);
                }
            }
        }
        store
    }

    /// The highest sequence number of an origin, or 0.
    pub(super) fn last_sequence(&self, origin: &str) -> u64 {
        let heads = self.heads.get(origin).into_iter().flatten();
        heads.map(|(_, sequence)| *sequence).max().unwrap_or(0)
    }

    /// Appends lines, the oldest first.
    pub(super) fn append(&mut self, origin: &str, log: Log, lines: &[Line]) -> io::Result<()> {
        let files = self.files(origin, log);
        for chunk in lines.chunks(WRITE_ENTRIES_MAX) {
            let (mut bytes, mut last) = (Vec::new(), 0);
            for line in chunk {
                serde_json::to_writer(&mut bytes, line)?;
                bytes.push(b'\n');
                last = line.sequence;
            }
            files.append(&bytes)?;
            let logs = self.heads.entry(origin.to_owned()).or_default();
            logs.insert(log, last);
        }
        Ok(())
    }

    /// Appends those of another node's lines that are new. They follow the line `after`, and are ignored if that is missing.
    pub(super) fn copy(
        &mut self,
        (origin, log): (&str, Log),
        after: u64,
        lines: &[Line],
    ) -> io::Result<()> {
        let last = head(&self.heads, origin, log);
        let first = lines.iter().position(|line| line.sequence > last);
        let Some(first) = first.filter(|_| after <= last) else {
            return Ok(());
        };
        fs::create_dir_all(self.folder_of(origin))?;
        self.append(origin, log, &lines[first..])?;
        let others = self.heads.keys().filter(|it| *it != OWN);
        let oldest = others.min_by_key(|it| self.last_sequence(it)).cloned();
        if let Some(oldest) = oldest.filter(|_| self.heads.len() > ORIGINS_MAX) {
            self.heads.remove(&oldest);
            fs::remove_dir_all(self.folder_of(&oldest))?;
        }
        Ok(())
    }

    /// The present lines of a log, the newest first. They are read on demand, and partly written ones are skipped.
    pub(super) fn newest(
        &self,
        origin: &str,
        log: Log,
    ) -> io::Result<impl Iterator<Item = io::Result<Line>> + use<>> {
        let node = self.node.clone();
        let parse = move |bytes: Vec<u8>| {
            let mut line: Line = serde_json::from_slice(&bytes).ok()?;
            // Lines of 0.6.0 have neither field.
            if line.sequence == 0 {
                line.sequence = line.entry.created_at().saturating_mul(1000);
                line.node.clone_from(&node);
            }
            Some(line)
        };
        let lines = self.files(origin, log).newest_lines()?;
        Ok(lines.filter_map(move |bytes| bytes.map(&parse).transpose()))
    }

    fn folder_of(&self, origin: &str) -> PathBuf {
        if origin == OWN {
            return self.folder.clone();
        }
        self.folder.join(COPIES).join(origin)
    }

    fn files(&self, origin: &str, log: Log) -> LogFiles {
        let (_, _, name, megabytes) = LOGS[log as usize];
        LogFiles::new(&self.folder_of(origin), name, megabytes << 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD_LINE: &str = r#"{"source":"ada","source_ip":"10.0.0.7","http_method":"DELETE","http_request":"/api/v5/clients/c","http_status_code":204,"operation_result":"success","duration_ms":1,"created_at":7}"#;

    fn lines(sequences: impl IntoIterator<Item = u64>) -> Vec<Line> {
        let line = |sequence| Line {
            sequence,
            ..serde_json::from_str(OLD_LINE).unwrap()
        };
        sequences.into_iter().map(line).collect()
    }

    fn sequences(store: &Store, origin: &str, log: Log) -> Vec<u64> {
        let lines = store.newest(origin, log).unwrap();
        lines.map(|line| line.unwrap().sequence).collect()
    }

    #[test]
    fn the_table_is_in_the_order_of_the_logs() {
        assert!(LOGS.iter().enumerate().all(|(at, it)| it.0 as usize == at));
    }

    #[test]
    fn lines_with_and_without_a_sequence_number_are_read() {
        let folder = tempfile::tempdir().unwrap();
        let new = OLD_LINE.replace('{', r#"{"node":"n0","sequence":9000,"#);
        let text = format!("{OLD_LINE}\n{new}\n{{\"sour");
        fs::write(folder.path().join("audit.log"), text).unwrap();
        let store = Store::open(folder.path(), "n1".to_owned());
        let read = store.newest(OWN, Log::Changes).unwrap().flatten();
        let read: Vec<_> = read.map(|line| (line.node, line.sequence)).collect();
        assert_eq!(read, [("n0".to_owned(), 9000), ("n1".to_owned(), 7000)]);
        assert_eq!(store.last_sequence(OWN), 9000);
    }

    #[test]
    fn each_log_is_found_under_its_stored_file_name() {
        let stored = [
            ("audit.log", Log::Changes),
            ("audit-others.log", Log::OtherChanges),
            ("denials.log", Log::Denials),
            ("audit-logins.log", Log::Logins),
            ("audit-failed-logins.log", Log::FailedLogins),
            ("audit-publishes.log", Log::Publishes),
            ("audit-commands.log", Log::Commands),
            ("audit-others-commands.log", Log::OtherCommands),
            ("audit-exports.log", Log::Exports),
            ("audit-others-exports.log", Log::OtherExports),
        ];
        let folder = tempfile::tempdir().unwrap();
        let copies = folder.path().join("audit.log.copies/ab");
        fs::create_dir_all(&copies).unwrap();
        for (sequence, (name, log)) in (1..).zip(stored) {
            let line = OLD_LINE.replace('{', &format!(r#"{{"node":"n0","sequence":{sequence},"#));
            fs::write(copies.join(name), line + "\n").unwrap();
            let store = Store::open(folder.path(), String::new());
            assert_eq!(sequences(&store, "ab", log), [sequence], "{name}");
        }
    }

    #[test]
    fn a_copy_has_no_duplicates_and_no_gaps_even_after_a_restart() {
        let (folder, log) = (tempfile::tempdir().unwrap(), ("ab", Log::Logins));
        let mut store = Store::open(folder.path(), String::new());
        store.copy(log, 0, &lines([1, 2])).unwrap();
        store.copy(log, 3, &lines([4])).unwrap();
        let mut store = Store::open(folder.path(), String::new());
        store.copy(log, 1, &lines([2, 3])).unwrap();
        assert_eq!(sequences(&store, "ab", Log::Logins), [3, 2, 1]);
    }

    #[test]
    fn a_flood_evicts_only_from_its_own_log() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = Store::open(folder.path(), String::new());
        store.append(OWN, Log::Logins, &lines([1])).unwrap();
        let flood = lines(2..10_000);
        store.append(OWN, Log::FailedLogins, &flood).unwrap();
        assert_eq!(sequences(&store, OWN, Log::Logins), [1]);
        let kept = sequences(&store, OWN, Log::FailedLogins);
        assert!((2000..6000).contains(&kept.len()), "{}", kept.len());
        assert!(kept.iter().zip((0..10_000).rev()).all(|(a, b)| *a == b));
    }

    #[test]
    fn the_copies_of_the_longest_silent_node_are_dropped_first() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = Store::open(folder.path(), String::new());
        for number in 1..=ORIGINS_MAX as u64 + 1 {
            let log = (&*number.to_string(), Log::Changes);
            store.copy(log, 0, &lines([number])).unwrap();
        }
        let heads = Store::open(folder.path(), String::new()).heads;
        assert!(heads.len() == ORIGINS_MAX && !heads.contains_key("1"));
    }
}
