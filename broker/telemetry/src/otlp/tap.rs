//! Exports log records from a dedicated thread, independently of the broker's runtimes.

use core::time::Duration;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Instant, SystemTime};

use tokio::runtime::{Builder, Runtime};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::records::{Record, request};
use super::response::ExportError;
use super::{BATCH_MAX, BATCH_TIMEOUT, Collector};
use crate::health::Health;

/// Queued records. Full: new ones are dropped and counted.
const QUEUE_MAX: usize = 4096;

/// How long shutdown waits for queued records.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The thread that sends records can't be started.
#[derive(Debug, thiserror::Error)]
#[error("start a thread that sends log records")]
pub struct StartError(#[from] io::Error);

/// Input to the export thread.
enum Command {
    Record(Record),
    /// Send the pending records, then signal completion.
    Flush(SyncSender<()>),
}

/// A `tracing` layer that queues records for export.
#[derive(Debug)]
pub struct LogTap {
    level: LevelFilter,
    commands: SyncSender<Command>,
    dropped: Arc<AtomicU64>,
}

/// Flushes queued records on drop, for at most two seconds.
#[derive(Debug)]
pub struct LogTapGuard(SyncSender<Command>);

impl Collector {
    /// Starts the export thread, and returns a layer that feeds it records of `level` and above.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    pub fn tap(self, level: LevelFilter) -> Result<(LogTap, LogTapGuard), StartError> {
        let (commands, queue) = sync_channel(QUEUE_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let missed = Arc::clone(&dropped);
        let runtime = Builder::new_current_thread().enable_time().build()?;
        thread::Builder::new()
            .name("log-records".to_owned())
            .spawn(move || self.send(&runtime, &queue, &missed))?;
        let guard = LogTapGuard(commands.clone());
        let tap = LogTap {
            level,
            commands,
            dropped,
        };
        Ok((tap, guard))
    }

    /// Exports batches until all senders are dropped.
    fn send(&self, runtime: &Runtime, queue: &Receiver<Command>, dropped: &AtomicU64) {
        let mut health = Health::new(self.endpoint.clone());
        while let Ok(first) = queue.recv() {
            let (mut records, flush) = collect_batch(first, queue);
            let missed = dropped.swap(0, Ordering::Relaxed);
            let count = missed + records.len() as u64;
            if missed > 0 {
                records.push(Record::dropped(missed, SystemTime::now()));
            }
            if !records.is_empty() {
                let body = request(&records, &self.resource);
                // The next request reports how many records were lost.
                let lost = match runtime.block_on(self.export("/v1/logs", &body, &mut health)) {
                    Ok(()) => 0,
                    Err(ExportError::Rejected { count: some, .. }) => some.min(count),
                    Err(_) => count,
                };
                dropped.fetch_add(lost, Ordering::Relaxed);
            }
            if let Some(flush) = flush {
                // The guard may have timed out already.
                _ = flush.try_send(());
            }
        }
    }
}

/// Collects records until the batch is full, times out, or a flush is requested.
fn collect_batch(
    first: Command,
    queue: &Receiver<Command>,
) -> (Vec<Record>, Option<SyncSender<()>>) {
    let until = Instant::now() + BATCH_TIMEOUT;
    let (mut records, mut next) = (Vec::new(), Ok(first));
    loop {
        match next {
            Ok(Command::Record(record)) => records.push(record),
            Ok(Command::Flush(flush)) => return (records, Some(flush)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                return (records, None);
            }
        }
        if records.len() >= BATCH_MAX {
            return (records, None);
        }
        next = queue.recv_timeout(until.saturating_duration_since(Instant::now()));
    }
}

impl<S: Subscriber> Layer<S> for LogTap {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        if *event.metadata().level() > self.level {
            return;
        }
        let record = Record::of(event, SystemTime::now());
        if self.commands.try_send(Command::Record(record)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for LogTapGuard {
    fn drop(&mut self) {
        let (flush, sent) = sync_channel(1);
        // A full queue means that export is stalled, so do not wait.
        if self.0.try_send(Command::Flush(flush)).is_ok() {
            _ = sent.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests;
