//! Writes log files on a dedicated thread, so that logging never blocks on the disk.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::warn;
use tracing_subscriber::fmt::MakeWriter;

use super::files::Files;

/// Queued records. Full: new ones are dropped and counted.
const QUEUE_MAX: usize = 4096;

/// Target size of one write, which may be exceeded by one record.
const WRITE_BYTES: usize = 32 << 10;

/// How long shutdown waits for queued records.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Queues records for the writer thread. Each `write` is one record.
#[derive(Debug)]
pub(super) struct LogFile {
    records: SyncSender<Vec<u8>>,
    dropped: Arc<AtomicU64>,
}

/// Flushes queued records on drop.
#[derive(Debug)]
pub(crate) struct LogFileGuard {
    records: SyncSender<Vec<u8>>,
    is_stopping: Arc<AtomicBool>,
    /// Disconnects when the writer thread exits.
    ended: Receiver<()>,
}

impl LogFile {
    /// Starts the writer thread. `dropped` counts records that were not written.
    ///
    /// # Errors
    ///
    /// If the thread cannot be spawned.
    pub(super) fn start(files: Files, dropped: Arc<AtomicU64>) -> io::Result<(Self, LogFileGuard)> {
        let (records, queue) = sync_channel(QUEUE_MAX);
        let (alive, ended) = sync_channel(1);
        let is_stopping = Arc::new(AtomicBool::new(false));
        let writer = Writer {
            files,
            queue,
            is_stopping: Arc::clone(&is_stopping),
            dropped: Arc::clone(&dropped),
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
            is_stopping,
            ended,
        };
        Ok((Self { records, dropped }, guard))
    }
}

impl<'a> MakeWriter<'a> for LogFile {
    type Writer = &'a Self;

    fn make_writer(&'a self) -> &'a Self {
        self
    }
}

impl Write for &LogFile {
    /// Never blocks or fails: a record that does not fit is dropped and counted.
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        if self.records.try_send(record.to_vec()).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LogFileGuard {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Release);
        // Wake the thread. If the queue is full, it is awake already.
        _ = self.records.try_send(Vec::new());
        _ = self.ended.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// The thread that writes.
struct Writer {
    files: Files,
    queue: Receiver<Vec<u8>>,
    is_stopping: Arc<AtomicBool>,
    dropped: Arc<AtomicU64>,
    /// Whether the last records could not be written.
    is_failing: bool,
}

impl Writer {
    fn run(mut self) {
        while let Some(first) = self.next() {
            let (mut text, mut count) = (first, 1);
            while text.len() < WRITE_BYTES
                && let Ok(more) = self.queue.try_recv()
            {
                text.extend_from_slice(&more);
                count += 1;
            }
            let written = self.files.append(&text);
            if written.is_err() {
                self.dropped.fetch_add(count, Ordering::Relaxed);
            }
            // Warn only once, because the warning itself passes through this queue.
            if let Err(error) = &written
                && !self.is_failing
            {
                let file = self.files.path().display();
                warn!(code = "log_not_written", %file, %error, "Could not write the log file; records are missing from it");
            }
            self.is_failing = written.is_err();
        }
    }

    /// The next record; `None` once the queue is drained at shutdown.
    fn next(&self) -> Option<Vec<u8>> {
        match self.queue.try_recv() {
            Ok(record) => return Some(record),
            Err(TryRecvError::Empty) if !self.is_stopping.load(Ordering::Acquire) => {}
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => return None,
        }
        self.queue.recv().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use broker_config::LogFileConfig;
    use broker_config::value::Limit;

    use super::*;

    #[test]
    fn dropping_the_guard_flushes_all_records() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let config = LogFileConfig {
            enable: true,
            path: String::new(),
            rotation_size: Limit::Infinity,
            rotation_count: 1,
        };
        let files = Files::open(&config, folder.path()).expect("the write succeeds");
        let path = files.path().to_owned();
        let dropped = Arc::new(AtomicU64::new(0));
        let (log, guard) = LogFile::start(files, Arc::clone(&dropped)).expect("a thread");
        let lines = (0..1000).map(|number| format!("{number}\n"));
        let lines: Vec<_> = lines.collect();
        for line in &lines {
            let mut writer = log.make_writer();
            writer.write_all(line.as_bytes()).expect("never fails");
        }
        drop(guard);
        let text = fs::read_to_string(path).expect("text");
        assert_eq!((text, dropped.load(Ordering::Relaxed)), (lines.concat(), 0));
    }

    #[test]
    fn queue_overflow_is_counted_without_blocking() {
        let (records, _waiting) = sync_channel(2);
        let dropped = Arc::new(AtomicU64::new(0));
        let log = LogFile {
            records,
            dropped: Arc::clone(&dropped),
        };
        for _ in 0..5 {
            log.make_writer().write_all(b"x").expect("never fails");
        }
        assert_eq!(dropped.load(Ordering::Relaxed), 3);
    }
}
