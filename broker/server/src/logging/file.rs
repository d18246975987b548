//! The log in files, written by a thread of its own: whoever logs never waits for a disk.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::warn;
use tracing_subscriber::fmt::MakeWriter;

use super::files::Files;

/// Records that wait to be written. Full: more are left out, and counted.
const WAITING_MAX: usize = 4096;

/// Bytes that are written at once, and a record more.
const WRITE_BYTES: usize = 32 << 10;

/// How long the end of the process waits for the last records.
const LAST: Duration = Duration::from_secs(2);

/// Takes records for the files, each in one piece.
#[derive(Debug)]
pub(super) struct LogFile {
    records: SyncSender<Vec<u8>>,
    left_out: Arc<AtomicU64>,
}

/// Has the last records written when it is dropped.
#[derive(Debug)]
pub(crate) struct LogFileGuard {
    records: SyncSender<Vec<u8>>,
    is_over: Arc<AtomicBool>,
    /// Nothing ever comes; its other end is gone when the thread is.
    ended: Receiver<()>,
}

impl LogFile {
    /// Starts the thread that writes to these; `left_out` counts what they did not take.
    ///
    /// # Errors
    ///
    /// If there can't be another thread.
    pub(super) fn start(
        files: Files,
        left_out: Arc<AtomicU64>,
    ) -> io::Result<(Self, LogFileGuard)> {
        let (records, waiting) = sync_channel(WAITING_MAX);
        let (alive, ended) = sync_channel(1);
        let is_over = Arc::new(AtomicBool::new(false));
        let writer = Writer {
            files,
            waiting,
            is_over: Arc::clone(&is_over),
            left_out: Arc::clone(&left_out),
            is_failing: false,
        };
        let run = move || {
            writer.run();
            drop(alive);
        };
        thread::Builder::new()
            .name("log-file".to_owned())
            .spawn(run)?;
        let guard = LogFileGuard {
            records: records.clone(),
            is_over,
            ended,
        };
        Ok((Self { records, left_out }, guard))
    }
}

impl<'a> MakeWriter<'a> for LogFile {
    type Writer = &'a Self;

    fn make_writer(&'a self) -> &'a Self {
        self
    }
}

impl Write for &LogFile {
    /// Never waits, and never fails: what there is no room for is counted.
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        if self.records.try_send(record.to_vec()).is_err() {
            self.left_out.fetch_add(1, Ordering::Relaxed);
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LogFileGuard {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        // It wakes the thread. If there is no room, the thread is awake.
        _ = self.records.try_send(Vec::new());
        _ = self.ended.recv_timeout(LAST);
    }
}

/// The thread that writes.
struct Writer {
    files: Files,
    waiting: Receiver<Vec<u8>>,
    is_over: Arc<AtomicBool>,
    left_out: Arc<AtomicU64>,
    /// Whether the last records could not be written.
    is_failing: bool,
}

impl Writer {
    fn run(mut self) {
        while let Some(first) = self.next() {
            let (mut text, mut count) = (first, 1);
            while text.len() < WRITE_BYTES
                && let Ok(more) = self.waiting.try_recv()
            {
                text.extend_from_slice(&more);
                count += 1;
            }
            let written = self.files.append(&text);
            if written.is_err() {
                self.left_out.fetch_add(count, Ordering::Relaxed);
            }
            // Once, not for each record: this one comes here, too.
            if let Err(error) = &written
                && !self.is_failing
            {
                let file = self.files.path().display();
                warn!(code = "log_not_written", %file, %error, "Could not write the log file; records are missing from it");
            }
            self.is_failing = written.is_err();
        }
    }

    /// The next record; `None` if the process ends and there is none.
    fn next(&self) -> Option<Vec<u8>> {
        match self.waiting.try_recv() {
            Ok(record) => return Some(record),
            Err(TryRecvError::Empty) if !self.is_over.load(Ordering::Acquire) => {}
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => return None,
        }
        self.waiting.recv().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use broker_config::LogFileConfig;
    use broker_config::value::Limit;

    use super::*;

    #[test]
    fn all_records_are_there_when_the_process_ends() {
        let folder = tempfile::tempdir().expect("there is a place");
        let config = LogFileConfig {
            enable: true,
            path: String::new(),
            rotation_size: Limit::Infinity,
            rotation_count: 1,
        };
        let files = Files::open(&config, folder.path()).expect("there is room");
        let path = files.path().to_owned();
        let left_out = Arc::new(AtomicU64::new(0));
        let (log, guard) = LogFile::start(files, Arc::clone(&left_out)).expect("a thread");
        let lines = (0..1000).map(|number| format!("{number}\n"));
        let lines: Vec<_> = lines.collect();
        for line in &lines {
            let mut writer = log.make_writer();
            writer.write_all(line.as_bytes()).expect("never fails");
        }
        drop(guard);
        let text = fs::read_to_string(path).expect("text");
        assert_eq!(
            (text, left_out.load(Ordering::Relaxed)),
            (lines.concat(), 0)
        );
    }

    #[test]
    fn what_does_not_fit_is_counted_and_nobody_waits() {
        let (records, _waiting) = sync_channel(2);
        let left_out = Arc::new(AtomicU64::new(0));
        let log = LogFile {
            records,
            left_out: Arc::clone(&left_out),
        };
        for _ in 0..5 {
            log.make_writer().write_all(b"x").expect("never fails");
        }
        assert_eq!(left_out.load(Ordering::Relaxed), 3);
    }
}
