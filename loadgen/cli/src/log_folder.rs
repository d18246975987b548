//! Writes `HdrHistogram` logs to a directory during a run.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use loadgen_engine::IntervalUpdate;
use loadgen_report::HdrLogs;

/// Logs, and where they are written.
pub(crate) struct LogFolder {
    folder: PathBuf,
    logs: HdrLogs,
    /// The first write error, after which logging stops.
    failed: Option<anyhow::Error>,
}

impl LogFolder {
    pub(crate) fn new(folder: &Path, logs: HdrLogs) -> Self {
        Self {
            folder: folder.to_owned(),
            logs,
            failed: None,
        }
    }

    /// Appends an interval that has ended.
    pub(crate) fn add(&mut self, update: &IntervalUpdate<'_>) {
        if self.failed.is_some() {
            return;
        }
        let interval = update.interval;
        let own = (update.stage, update.tally);
        for (stage, tally) in [own].iter().chain(update.late) {
            let logs = &mut self.logs;
            logs.push(stage, interval.at_s, interval.seconds, tally);
        }
        self.failed = self.write().err();
    }

    /// Returns the first write error, if any.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.failed.map_or(Ok(()), Err)
    }

    fn write(&mut self) -> anyhow::Result<()> {
        for piece in self.logs.take() {
            let path = self.folder.join(&piece.name);
            let mut options = OpenOptions::new();
            // Overwrite the log of an earlier run.
            let options = if piece.is_first {
                options.write(true).create(true).truncate(true)
            } else {
                options.append(true)
            };
            let file = options.open(&path);
            file.and_then(|mut file| file.write_all(piece.text.as_bytes()))
                .with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}
