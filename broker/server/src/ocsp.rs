//! Fetches OCSP responses for stapling in the background. They are cached in the data directory,
//! where the certificate watcher picks them up.

use core::hash::{Hash as _, Hasher as _};
use core::time::Duration;
use std::collections::BTreeMap;
use std::fs;
use std::hash::DefaultHasher;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, bail};
use shard_tls::{OcspQuery, OcspValidity, file_label};
use tokio::task::JoinHandle;
use tracing::{debug, info, warn};

use crate::data_dir::write_atomically;
use crate::file_watch::Stamp;
use crate::pki_http;

/// The folder below the data folder.
const FOLDER: &str = "ocsp";

/// The setting that selects the responder named in the certificate.
const AUTO: &str = "auto";

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Delay after a failure, and the minimum time between fetches.
const RETRY_DELAY: Duration = Duration::from_mins(5);

/// Refresh interval for a response without a usable `nextUpdate`.
const REFRESH_INTERVAL: Duration = Duration::from_hours(1);

/// A certificate that needs an OCSP response.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OcspTarget {
    /// The file with the certificate and its issuer.
    chain: PathBuf,
    /// The file's version: a new certificate needs a new response.
    stamp: Option<Stamp>,
    responder: String,
    /// The cache file for the response.
    pub(crate) file: PathBuf,
}

impl OcspTarget {
    /// Creates the target for the certificate in `chain`.
    ///
    /// # Errors
    ///
    /// If the chain is unusable, or no responder is known.
    pub(crate) fn new(chain: &Path, responder: &str, data_dir: &Path) -> anyhow::Result<Self> {
        let query = OcspQuery::new(chain)?;
        if responder == AUTO && query.responder().is_none() {
            bail!("{} names no OCSP responder", file_label(chain));
        }
        let mut name = DefaultHasher::new();
        chain.hash(&mut name);
        let file = format!("{:016x}.der", name.finish());
        Ok(Self {
            chain: chain.to_owned(),
            stamp: None,
            responder: responder.to_owned(),
            file: data_dir.join(FOLDER).join(file),
        })
    }

    /// Records the current version of the certificate file.
    fn with_stamp(self) -> Self {
        Self {
            stamp: Stamp::of(&self.chain),
            ..self
        }
    }

    /// Fetches a response unless the cached one is fresh. Returns the next refresh time.
    fn fetch(&self) -> anyhow::Result<SystemTime> {
        let query = OcspQuery::new(&self.chain)?;
        let now = SystemTime::now();
        // The cache survives restarts.
        if let Ok(cached) = fs::read(&self.file)
            && let Ok(validity) = query.check(&cached, now)
        {
            let next = refresh_time(validity, now);
            if next > now {
                return Ok(next);
            }
        }
        let address = match (&*self.responder, query.responder()) {
            (AUTO, Some(named)) => named,
            (AUTO, None) => bail!("the certificate names no responder"),
            (address, _) => address,
        };
        let response = post_request(address, &query.request())
            .with_context(|| format!("request {address}"))?;
        let validity = query
            .check(&response, now)
            .context("invalid OCSP response")?;
        write_atomically(&self.file, &response)
            .with_context(|| format!("write {}", self.file.display()))?;
        info!(code = "ocsp_fetched", certificate = %file_label(&self.chain), "OCSP response fetched");
        Ok(refresh_time(validity, now).max(now + RETRY_DELAY))
    }
}

fn post_request(address: &str, request: &[u8]) -> anyhow::Result<Vec<u8>> {
    pki_http::post(
        address,
        "application/ocsp-request",
        request,
        RESPONSE_BYTES_MAX,
    )
}

/// The midpoint of a response's validity period.
fn refresh_time(validity: OcspValidity, now: SystemTime) -> SystemTime {
    let OcspValidity { since, until } = validity;
    let half = until.and_then(|until| until.duration_since(since).ok());
    half.map_or(now + REFRESH_INTERVAL, |time| since + time / 2)
}

/// The next refresh time of a target, or the error.
type FetchResult = (OcspTarget, Result<SystemTime, String>);

/// Schedules OCSP fetches.
#[derive(Debug, Default)]
pub(crate) struct OcspFetcher {
    /// The next fetch time of each target, and whether its last fetch succeeded.
    known: BTreeMap<OcspTarget, (SystemTime, bool)>,
    task: Option<JoinHandle<Vec<FetchResult>>>,
}

impl OcspFetcher {
    /// Starts the fetches that are due. Call it every few seconds with all current targets.
    pub(crate) async fn poll(&mut self, targets: impl Iterator<Item = OcspTarget>) {
        if let Some(task) = self.task.take_if(|task| task.is_finished())
            && let Ok(results) = task.await
        {
            for (target, result) in results {
                self.record(target, result);
            }
        }
        if self.task.is_some() {
            return;
        }
        let targets: Vec<_> = targets.map(OcspTarget::with_stamp).collect();
        self.known.retain(|known, _| targets.contains(known));
        let now = SystemTime::now();
        let is_due =
            |target: &OcspTarget| self.known.get(target).is_none_or(|(next, _)| *next <= now);
        let due: Vec<_> = targets.into_iter().filter(is_due).collect();
        if due.is_empty() {
            return;
        }
        self.task = Some(tokio::task::spawn_blocking(move || {
            let fetch_one = |target: OcspTarget| {
                let result = target.fetch();
                (target, result.map_err(|error| format!("{error:#}")))
            };
            due.into_iter().map(fetch_one).collect()
        }));
    }

    fn record(&mut self, target: OcspTarget, result: Result<SystemTime, String>) {
        let last_succeeded = self
            .known
            .get(&target)
            .is_none_or(|(_, succeeded)| *succeeded);
        let (next, succeeded) = match result {
            Ok(next) => (next, true),
            Err(error) => {
                let certificate = file_label(&target.chain);
                if last_succeeded {
                    warn!(code = "ocsp_not_fetched", %certificate, error, "Could not fetch an OCSP response; the last one is stapled until it expires");
                } else {
                    debug!(code = "ocsp_still_missing", %certificate, error, "Still no OCSP response");
                }
                (SystemTime::now() + RETRY_DELAY, false)
            }
        };
        self.known.insert(target, (next, succeeded));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_refreshed_halfway_through_its_validity() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_hours(500_000);
        let hours = Duration::from_hours;
        let validity = |until| OcspValidity {
            since: now - hours(10),
            until,
        };
        assert_eq!(
            refresh_time(validity(Some(now + hours(30))), now),
            now + hours(10)
        );
        assert_eq!(
            refresh_time(validity(Some(now + hours(2))), now),
            now - hours(4)
        );
        assert_eq!(refresh_time(validity(None), now), now + hours(1));
    }
}
