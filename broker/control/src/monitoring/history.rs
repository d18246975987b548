//! The metric history: samples of the broker, and when the next is due.
//!
//! Every ten seconds, at whole ones of the clock; every second while somebody wants to see the last minute.

pub(crate) mod difference;

use core::time::Duration;
use std::path::Path;
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use broker_history::{Changes, History, Opening, Sample, Stretch};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::sync::locked;

/// The file in the data folder that outlasts the process.
const FILE: &str = "history";

/// Time between two looks.
const EVERY: Duration = Duration::from_secs(10);

/// The same while somebody wants to know it more exactly.
pub(crate) const EVERY_WATCHED: Duration = Duration::from_secs(1);

/// For how long he does after he has asked.
const WATCHED_FOR: Duration = Duration::from_mins(1);

/// What was seen, and who looks at it.
#[derive(Debug)]
pub(crate) struct MetricHistory {
    seen: Mutex<State>,
    /// Somebody has begun to look.
    wake: Notify,
}

#[derive(Debug)]
struct State {
    history: History,
    /// The newest sample, and the time it covers.
    latest: Option<(Sample, Duration)>,
    watched_until: Option<Instant>,
}

impl MetricHistory {
    /// What an earlier process has left in this folder; without one it begins now and ends with the process.
    pub(crate) fn open(folder: Option<&Path>) -> Self {
        let history = folder.map_or_else(History::default, |folder| {
            let file = folder.join(FILE);
            let (history, opening) = History::open(&file);
            tell(&opening, &file);
            history
        });
        let seen = State {
            history,
            latest: None,
            watched_until: None,
        };
        Self {
            seen: Mutex::new(seen),
            wake: Notify::new(),
        }
    }

    /// The last `span`.
    pub(crate) fn last(&self, span: Duration) -> Stretch {
        if span <= WATCHED_FOR {
            self.watch();
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        locked(&self.seen)
            .history
            .last(span, now.unwrap_or_default())
    }

    /// What happened lately, and in what time; none before the first look.
    pub(crate) fn latest(&self) -> Option<(Sample, Duration)> {
        self.watch();
        locked(&self.seen).latest
    }

    /// Has the broker be looked at more often for a while.
    fn watch(&self) {
        let until = Instant::now() + WATCHED_FOR;
        let before = locked(&self.seen).watched_until.replace(until);
        if before.is_none() {
            self.wake.notify_one();
        }
    }

    /// Waits until it is time to look.
    pub(crate) async fn next(&self) {
        loop {
            let is_watched = {
                let mut seen = locked(&self.seen);
                seen.watched_until = seen.watched_until.filter(|until| Instant::now() < *until);
                seen.watched_until.is_some()
            };
            let every = if is_watched { EVERY_WATCHED } else { EVERY };
            let now = SystemTime::now().duration_since(UNIX_EPOCH);
            tokio::select! {
                () = tokio::time::sleep(until_whole(every, now.unwrap_or_default())) => return,
                () = self.wake.notified() => {}
            }
        }
    }

    pub(crate) fn record(&self, end: SystemTime, covers: Duration, sample: Sample) -> Changes {
        let end = end.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut seen = locked(&self.seen);
        seen.latest = Some((sample, covers));
        seen.history.record(end, covers, &sample)
    }
}

/// Time until the clock shows a multiple of `every`; never nothing.
fn until_whole(every: Duration, now: Duration) -> Duration {
    let every = every.as_millis();
    let left = every - now.as_millis() % every;
    Duration::from_millis(u64::try_from(left).unwrap_or_default())
}

fn tell(opening: &Opening, file: &Path) {
    let file = file.display();
    match opening {
        Opening::Read(0) | Opening::New { is_replaced: false } => {}
        Opening::Read(rows) => {
            info!(code = "history_rows_damaged", %file, rows, "Skipped damaged rows of the metric history");
        }
        Opening::New { is_replaced: true } => {
            warn!(code = "history_damaged", %file, "The metric history is damaged and was reset");
        }
        Opening::Unusable(error) => {
            warn!(code = "history_not_kept", %file, %error, "Could not open the metric history file; the history will be lost at restart");
        }
    }
}

/// Writes changes away from this thread, one after the other.
#[derive(Default)]
pub(crate) struct Writer {
    writing: Option<JoinHandle<std::io::Result<()>>>,
    has_failed: bool,
}

impl Writer {
    /// Writes them, unless the disk is still busy with former ones: then they are left out.
    pub(crate) async fn write(&mut self, changes: Changes) {
        if self.writing.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        if let Some(written) = self.writing.take()
            && let Ok(written) = written.await
        {
            if let Err(error) = &written
                && !self.has_failed
            {
                warn!(code = "history_not_written", %error, "Could not write the metric history; it continues in memory");
            }
            self.has_failed = written.is_err();
        }
        self.writing = Some(tokio::task::spawn_blocking(|| changes.write()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_are_at_whole_times() {
        let left = |millis| until_whole(EVERY, Duration::from_millis(millis)).as_millis();
        assert_eq!(
            (left(20_000), left(20_001), left(29_999)),
            (10_000, 9999, 1)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_looks_has_the_broker_looked_at_more_often() {
        let history = MetricHistory::open(None);
        assert!(history.latest().is_none());
        let start = Instant::now();
        history.next().await;
        assert!(start.elapsed() <= EVERY_WATCHED);
        // For a while only.
        tokio::time::sleep(WATCHED_FOR).await;
        history.next().await;
        assert!(locked(&history.seen).watched_until.is_none());
    }
}
