//! Fetches CRLs from the distribution points of client certificates in the background. They are
//! cached in the data directory, where the certificate watcher picks them up.

#[cfg(test)]
mod tests;

use core::hash::{Hash as _, Hasher as _};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::DefaultHasher;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use anyhow::{Context as _, anyhow};
use shard_tls::{CrlDownloadError, CrlSource};
use tokio::task::JoinHandle;
use tracing::{debug, info, warn};

use crate::data_dir::write_atomically;
use crate::pki_http;

/// The folder below the data folder.
const FOLDER: &str = "crl";

/// Maximum size of a CRL.
const LIST_BYTES_MAX: u64 = 16 << 20;

/// Time from a failure to the next attempt.
const RETRY_DELAY: Duration = Duration::from_mins(1);

/// Time budget of one round of fetches. Remaining CRLs wait for the next round.
const ROUND: Duration = Duration::from_mins(1);

/// How long an attempt is remembered; longer than any refresh interval.
const ATTEMPT_TTL: Duration = Duration::from_hours(8 * 24);

/// The cache directory of a listener.
pub(crate) fn folder(data_dir: &Path, listener: &str) -> PathBuf {
    let mut name = DefaultHasher::new();
    listener.hash(&mut name);
    data_dir
        .join(FOLDER)
        .join(format!("{:016x}", name.finish()))
}

/// The CRL cache of one listener.
#[derive(Clone, Debug)]
pub(crate) struct CrlCache {
    pub(crate) listener: String,
    pub(crate) folder: PathBuf,
    /// The refresh interval.
    pub(crate) interval: Duration,
    /// Maximum number of CRLs. Full: no new ones are fetched, and a warning is logged.
    pub(crate) capacity: usize,
    /// CRLs that clients' certificates name and that the listener has not loaded.
    pub(crate) missing: BTreeSet<CrlSource>,
}

/// The last fetch of a CRL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Attempt {
    at: SystemTime,
    succeeded: bool,
}

/// Attempts by cache file. An entry for a cache directory records its "cache full" warning.
type Attempts = BTreeMap<PathBuf, Attempt>;

/// Schedules CRL fetches.
#[derive(Debug, Default)]
pub(crate) struct CrlFetcher {
    attempts: Attempts,
    task: Option<JoinHandle<Attempts>>,
}

impl CrlFetcher {
    /// Starts the fetches that are due. Call it every few seconds with the caches of all listeners.
    pub(crate) async fn poll(&mut self, listeners: Vec<CrlCache>) {
        if let Some(task) = self.task.take_if(|task| task.is_finished()) {
            self.attempts = task.await.unwrap_or_default();
        }
        if self.task.is_some() || listeners.is_empty() {
            return;
        }
        let mut attempts = core::mem::take(&mut self.attempts);
        let now = SystemTime::now();
        attempts.retain(|_, attempt| attempt.at + ATTEMPT_TTL > now);
        self.task = Some(tokio::task::spawn_blocking(move || {
            let end = Instant::now() + ROUND;
            for lists in &listeners {
                lists.refresh(&mut attempts, end);
            }
            attempts
        }));
    }
}

impl CrlCache {
    /// Fetches what is due and what is missing, until `end`.
    fn refresh(&self, attempts: &mut Attempts, end: Instant) {
        let cached = CrlSource::cached(&self.folder);
        let new = self.missing.difference(&cached);
        // Cached CRLs take priority over new ones.
        let sources: Vec<_> = cached.iter().chain(new).collect();
        if sources.len() > self.capacity {
            self.warn_full(attempts);
        }
        for source in sources.into_iter().take(self.capacity) {
            let (file, now) = (source.file(&self.folder), SystemTime::now());
            let last = attempts.get(&file).copied();
            // A CRL that expires before its refresh counts as missing too.
            let pause = |last: Attempt| {
                if last.succeeded && !self.missing.contains(source) {
                    self.interval
                } else {
                    RETRY_DELAY
                }
            };
            if last.is_some_and(|last| now < last.at + pause(last)) || Instant::now() > end {
                continue;
            }
            let fetched = fetch(source, &file, now);
            let succeeded = fetched.is_ok();
            if let Err(error) = fetched {
                let (listener, from) = (&self.listener, source.addresses().next());
                let error = format!("{error:#}");
                if last.is_none_or(|last| last.succeeded) {
                    warn!(
                        code = "crl_not_fetched",
                        listener,
                        from,
                        error,
                        "Could not fetch a CRL; the last one is used until it expires, and then its clients are refused"
                    );
                } else {
                    debug!(
                        code = "crl_still_missing",
                        listener, from, error, "Still no CRL"
                    );
                }
            }
            attempts.insert(file, Attempt { at: now, succeeded });
        }
    }

    /// Warns that the cache is full, without repeating the warning.
    fn warn_full(&self, attempts: &mut Attempts) {
        let warning = Attempt {
            at: SystemTime::now(),
            succeeded: false,
        };
        if attempts.insert(self.folder.clone(), warning).is_none() {
            let (listener, capacity) = (&self.listener, self.capacity);
            warn!(
                code = "crl_cache_full",
                listener,
                capacity,
                "The CRL cache is full; clients whose certificates need further CRLs are refused"
            );
        }
    }
}

/// Updates `file` from the first distribution point that serves a valid CRL.
fn fetch(source: &CrlSource, file: &Path, now: SystemTime) -> anyhow::Result<()> {
    let former = fs::read(file).ok();
    let mut outcome = Err(anyhow!("there is no distribution point"));
    for address in source.addresses() {
        let list =
            pki_http::get(address, LIST_BYTES_MAX).with_context(|| format!("request {address}"));
        outcome = list.and_then(
            |answer| match source.check(&answer, former.as_deref(), now) {
                // A mirror may lag behind.
                Err(CrlDownloadError::Older) => Ok(former.clone().unwrap_or_default()),
                checked => checked.with_context(|| format!("invalid CRL from {address}")),
            },
        );
        if outcome.is_ok() {
            break;
        }
    }
    let is_expired =
        |former: &Vec<u8>| source.check(former, None, now) == Err(CrlDownloadError::Expired);
    match outcome {
        // Write only on a change: a reload invalidates the listener's session tickets.
        Ok(list) if former.as_ref() != Some(&list) => {
            write_atomically(file, &list).with_context(|| format!("write {}", file.display()))?;
            info!(
                code = "crl_fetched",
                from = source.addresses().next(),
                "CRL fetched"
            );
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(error) => {
            // Evict an expired CRL. It is fetched again when a client needs it.
            if former.as_ref().is_some_and(is_expired) {
                _ = fs::remove_file(file);
            }
            Err(error)
        }
    }
}
