//! Log records taken where they are made, and sent by a thread of their own, so that the log works whatever the rest of
//! the broker does.

use core::time::Duration;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Instant, SystemTime};

use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::records::{Record, request};
use super::response::ExportError;
use super::{Collector, FILLING, REQUEST_MAX};
use crate::reach::Reach;

/// Records that wait to be sent. Full: more are left out, and counted.
const WAITING_MAX: usize = 4096;

/// Time that the end of the process waits for the last records.
const LAST: Duration = Duration::from_secs(2);

/// The thread that sends records can't be started.
#[derive(Debug, thiserror::Error)]
#[error("start a thread that sends log records")]
pub struct StartError(#[from] io::Error);

/// What goes to the thread.
enum Parcel {
    Record(Record),
    /// Somebody waits until all before this has been sent.
    Last(SyncSender<()>),
}

/// A layer of the log that gives records to a collector, too.
#[derive(Debug)]
pub struct LogTap {
    level: LevelFilter,
    parcels: SyncSender<Parcel>,
    left_out: Arc<AtomicU64>,
}

/// When this goes, the last records are sent, if that takes no longer than two seconds.
#[derive(Debug)]
pub struct LogTapGuard(SyncSender<Parcel>);

impl Collector {
    /// Sends records from `level` on that come to the layer.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    pub fn tap(self, level: LevelFilter) -> Result<(LogTap, LogTapGuard), StartError> {
        let (parcels, waiting) = sync_channel(WAITING_MAX);
        let left_out = Arc::new(AtomicU64::new(0));
        let missed = Arc::clone(&left_out);
        thread::Builder::new()
            .name("log-records".to_owned())
            .spawn(move || self.send(&waiting, &missed))?;
        let guard = LogTapGuard(parcels.clone());
        let tap = LogTap {
            level,
            parcels,
            left_out,
        };
        Ok((tap, guard))
    }

    /// Sends what comes, until nothing can come any more.
    fn send(&self, waiting: &Receiver<Parcel>, left_out: &AtomicU64) {
        let mut reach = Reach::new(self.endpoint.clone());
        while let Ok(first) = waiting.recv() {
            let (mut records, last) = fill(first, waiting);
            let missed = left_out.swap(0, Ordering::Relaxed);
            let count = missed + records.len() as u64;
            if missed > 0 {
                records.push(Record::left_out(missed, SystemTime::now()));
            }
            if !records.is_empty() {
                // The next request reports how many records were lost.
                let dropped = match self.export(&records, &mut reach) {
                    Ok(()) => 0,
                    Err(ExportError::Rejected { count: some, .. }) => some.min(count),
                    Err(_) => count,
                };
                left_out.fetch_add(dropped, Ordering::Relaxed);
            }
            if let Some(last) = last {
                // Whoever waits no longer need not know.
                _ = last.try_send(());
            }
        }
    }

    /// Sends one request, and again for as long as its errors allow.
    fn export(&self, records: &[Record], reach: &mut Reach) -> Result<(), ExportError> {
        let request = request(records, &self.resource);
        let mut retries = 0;
        loop {
            let told = self.post("/v1/logs", &request);
            reach.note(&told);
            match told.as_ref().err().and_then(|it| it.retry_delay(retries)) {
                Some(delay) => thread::sleep(delay),
                None => return told,
            }
            retries += 1;
        }
    }
}

/// More records for a request, until it is full, time is up, or somebody waits for the last of them.
fn fill(first: Parcel, waiting: &Receiver<Parcel>) -> (Vec<Record>, Option<SyncSender<()>>) {
    let until = Instant::now() + FILLING;
    let (mut records, mut next) = (Vec::new(), Ok(first));
    loop {
        match next {
            Ok(Parcel::Record(record)) => records.push(record),
            Ok(Parcel::Last(last)) => return (records, Some(last)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                return (records, None);
            }
        }
        if records.len() >= REQUEST_MAX {
            return (records, None);
        }
        next = waiting.recv_timeout(until.saturating_duration_since(Instant::now()));
    }
}

impl<S: Subscriber> Layer<S> for LogTap {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        if *event.metadata().level() > self.level {
            return;
        }
        let record = Record::of(event, SystemTime::now());
        if self.parcels.try_send(Parcel::Record(record)).is_err() {
            self.left_out.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for LogTapGuard {
    fn drop(&mut self) {
        let (last, sent) = sync_channel(1);
        // If there is no room, nobody has taken anything for long.
        if self.0.try_send(Parcel::Last(last)).is_ok() {
            _ = sent.recv_timeout(LAST);
        }
    }
}

#[cfg(test)]
mod tests;
