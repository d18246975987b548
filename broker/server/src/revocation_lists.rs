//! Revocation lists of those who certify clients: fetched from where certificates name them, on a thread of their own, kept in the
//! data folder, and taken up from there like any other file that certificates are judged by.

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

use crate::pki_http;

/// The folder below the data folder.
const FOLDER: &str = "crl";

/// Bytes of the largest list that is read.
const LIST_BYTES_MAX: u64 = 16 << 20;

/// Time from a failure to the next attempt.
const AGAIN: Duration = Duration::from_mins(1);

/// Time for all lists that are due. The others come in the next round.
const ROUND: Duration = Duration::from_mins(1);

/// Time after which a failure is news again, and longer than lists wait for their successors.
const FORGOTTEN: Duration = Duration::from_hours(8 * 24);

/// Where the lists of a listener are kept.
pub(crate) fn folder(data_dir: &Path, listener: &str) -> PathBuf {
    let mut name = DefaultHasher::new();
    listener.hash(&mut name);
    data_dir
        .join(FOLDER)
        .join(format!("{:016x}", name.finish()))
}

/// The lists of one listener.
#[derive(Clone, Debug)]
pub(crate) struct Lists {
    pub(crate) listener: String,
    pub(crate) folder: PathBuf,
    /// Time from a list to its successor.
    pub(crate) interval: Duration,
    /// Lists at the most. Full: no further ones are fetched, and the log says so.
    pub(crate) capacity: usize,
    /// CRLs that clients' certificates name and that the listener has not loaded.
    pub(crate) missing: BTreeSet<CrlSource>,
}

/// What became of a list the last time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Attempt {
    at: SystemTime,
    went_well: bool,
}

/// What became of lists, by their files; for a listener that wants too many, of its folder.
type Attempts = BTreeMap<PathBuf, Attempt>;

/// Who fetches them, now and then.
#[derive(Debug, Default)]
pub(crate) struct ListFetcher {
    attempts: Attempts,
    working: Option<JoinHandle<Attempts>>,
}

impl ListFetcher {
    /// Fetches what is due, in the background. Call it every few seconds with all listeners that want lists.
    pub(crate) async fn look(&mut self, listeners: Vec<Lists>) {
        if let Some(working) = self.working.take_if(|working| working.is_finished()) {
            self.attempts = working.await.unwrap_or_default();
        }
        if self.working.is_some() || listeners.is_empty() {
            return;
        }
        let mut attempts = core::mem::take(&mut self.attempts);
        let now = SystemTime::now();
        attempts.retain(|_, attempt| attempt.at + FORGOTTEN > now);
        self.working = Some(tokio::task::spawn_blocking(move || {
            let end = Instant::now() + ROUND;
            for lists in &listeners {
                lists.renew(&mut attempts, end);
            }
            attempts
        }));
    }
}

impl Lists {
    /// Fetches what is due and what is missing, until `end`.
    fn renew(&self, attempts: &mut Attempts, end: Instant) {
        let kept = CrlSource::cached(&self.folder);
        let new = self.missing.difference(&kept);
        // Those that are there go on being renewed.
        let wanted: Vec<_> = kept.iter().chain(new).collect();
        if wanted.len() > self.capacity {
            self.tell_full(attempts);
        }
        for source in wanted.into_iter().take(self.capacity) {
            let (file, now) = (source.file(&self.folder), SystemTime::now());
            let last = attempts.get(&file).copied();
            // One that ended before its successor was due is missing, too.
            let pause = |last: Attempt| {
                if last.went_well && !self.missing.contains(source) {
                    self.interval
                } else {
                    AGAIN
                }
            };
            if last.is_some_and(|last| now < last.at + pause(last)) || Instant::now() > end {
                continue;
            }
            let fetched = fetch(source, &file, now);
            let went_well = fetched.is_ok();
            if let Err(error) = fetched {
                let (listener, from) = (&self.listener, source.addresses().next());
                let error = format!("{error:#}");
                if last.is_none_or(|last| last.went_well) {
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
            attempts.insert(file, Attempt { at: now, went_well });
        }
    }

    /// Once in a while.
    fn tell_full(&self, attempts: &mut Attempts) {
        let told = Attempt {
            at: SystemTime::now(),
            went_well: false,
        };
        if attempts.insert(self.folder.clone(), told).is_none() {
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

/// Makes sure that `file` has the latest list.
fn fetch(source: &CrlSource, file: &Path, now: SystemTime) -> anyhow::Result<()> {
    let former = fs::read(file).ok();
    let mut outcome = Err(anyhow!("there is no distribution point"));
    for address in source.addresses() {
        let list =
            pki_http::get(address, LIST_BYTES_MAX).with_context(|| format!("request {address}"));
        outcome = list.and_then(
            |answer| match source.check(&answer, former.as_deref(), now) {
                // Not every copy is made at the same time.
                Err(CrlDownloadError::Older) => Ok(former.clone().unwrap_or_default()),
                checked => checked.with_context(|| format!("invalid CRL from {address}")),
            },
        );
        if outcome.is_ok() {
            break;
        }
    }
    let is_over =
        |former: &Vec<u8>| source.check(former, None, now) == Err(CrlDownloadError::Expired);
    match outcome {
        // What is written is read by the listener, whose tickets are void then.
        Ok(list) if former.as_ref() != Some(&list) => {
            keep(file, &list).with_context(|| format!("write {}", file.display()))?;
            info!(
                code = "crl_fetched",
                from = source.addresses().next(),
                "CRL fetched"
            );
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(error) => {
            // It leaves its place to others. Whoever needs it makes it missing again.
            if former.as_ref().is_some_and(is_over) {
                _ = fs::remove_file(file);
            }
            Err(error)
        }
    }
}

/// Whole or not at all.
fn keep(file: &Path, list: &[u8]) -> std::io::Result<()> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    let new = file.with_extension("new");
    fs::write(&new, list)?;
    fs::rename(new, file)
}
