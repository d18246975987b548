//! OCSP responses for the certificates of listeners that want them: fetched on a thread of their own, kept in the
//! data folder, and taken up from there like any other file that certificates are made from.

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

use crate::pki_http;

/// The folder below the data folder.
const FOLDER: &str = "ocsp";

/// What stands in the configuration for the responder that a certificate names.
const NAMED: &str = "auto";

/// Bytes of the largest answer that is read.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Time from a failure to the next attempt.
const AGAIN: Duration = Duration::from_mins(5);

/// Time from a response to the next, if the responder says no end or a very early one.
const USUAL: Duration = Duration::from_hours(1);

/// A response that somebody wants to have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wanted {
    /// The file of the certificate, and of its issuer's.
    chain: PathBuf,
    /// When that was written: a new certificate needs a new response.
    stamp: Option<SystemTime>,
    responder: String,
    /// Where the response goes.
    pub(crate) file: PathBuf,
}

impl Wanted {
    /// A response for the certificate in `chain`, from the place that the configuration names.
    ///
    /// # Errors
    ///
    /// If nobody can be asked about this certificate.
    pub(crate) fn new(chain: &Path, responder: &str, data_dir: &Path) -> anyhow::Result<Self> {
        let question = OcspQuery::new(chain)?;
        if responder == NAMED && question.responder().is_none() {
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

    /// The same for the certificate that is there now.
    fn stamped(self) -> Self {
        let data = fs::metadata(&self.chain);
        Self {
            stamp: data.and_then(|data| data.modified()).ok(),
            ..self
        }
    }

    /// Makes sure that there is a response; returns when to come back.
    fn fetch(&self) -> anyhow::Result<SystemTime> {
        let question = OcspQuery::new(&self.chain)?;
        let now = SystemTime::now();
        // From before a restart, perhaps.
        if let Ok(known) = fs::read(&self.file)
            && let Ok(validity) = question.check(&known, now)
        {
            let next = next(validity, now);
            if next > now {
                return Ok(next);
            }
        }
        let address = match (&*self.responder, question.responder()) {
            (NAMED, Some(named)) => named,
            (NAMED, None) => bail!("the certificate names no responder"),
            (address, _) => address,
        };
        let answer =
            ask(address, &question.request()).with_context(|| format!("request {address}"))?;
        let validity = question
            .check(&answer, now)
            .context("invalid OCSP response")?;
        self.keep(&answer)
            .with_context(|| format!("write {}", self.file.display()))?;
        info!(code = "ocsp_fetched", certificate = %file_label(&self.chain), "OCSP response fetched");
        Ok(next(validity, now).max(now + AGAIN))
    }

    /// Whole or not at all.
    fn keep(&self, answer: &[u8]) -> std::io::Result<()> {
        if let Some(folder) = self.file.parent() {
            fs::create_dir_all(folder)?;
        }
        let new = self.file.with_extension("new");
        fs::write(&new, answer)?;
        fs::rename(new, &self.file)
    }
}

fn ask(address: &str, request: &[u8]) -> anyhow::Result<Vec<u8>> {
    pki_http::post(
        address,
        "application/ocsp-request",
        request,
        ANSWER_BYTES_MAX,
    )
}

/// When half of a response's time is over.
fn next(validity: OcspValidity, now: SystemTime) -> SystemTime {
    let OcspValidity { since, until } = validity;
    let half = until.and_then(|until| until.duration_since(since).ok());
    half.map_or(now + USUAL, |time| since + time / 2)
}

/// What came of asking: when to come back, or why there is no response.
type Answer = (Wanted, Result<SystemTime, String>);

/// Who asks, now and then.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    /// When to ask next, and whether the last time went well.
    known: BTreeMap<Wanted, (SystemTime, bool)>,
    asking: Option<JoinHandle<Vec<Answer>>>,
}

impl Fetcher {
    /// Asks about what is due, in the background. Call it every few seconds with all that is wanted.
    pub(crate) async fn look(&mut self, wanted: impl Iterator<Item = Wanted>) {
        if let Some(asking) = self.asking.take_if(|asking| asking.is_finished())
            && let Ok(answers) = asking.await
        {
            for (wanted, answer) in answers {
                self.note(wanted, answer);
            }
        }
        if self.asking.is_some() {
            return;
        }
        let wanted: Vec<_> = wanted.map(Wanted::stamped).collect();
        self.known.retain(|known, _| wanted.contains(known));
        let now = SystemTime::now();
        let is_due = |wanted: &Wanted| self.known.get(wanted).is_none_or(|(next, _)| *next <= now);
        let due: Vec<_> = wanted.into_iter().filter(is_due).collect();
        if due.is_empty() {
            return;
        }
        self.asking = Some(tokio::task::spawn_blocking(move || {
            let ask = |wanted: Wanted| {
                let answer = wanted.fetch();
                (wanted, answer.map_err(|error| format!("{error:#}")))
            };
            due.into_iter().map(ask).collect()
        }));
    }

    fn note(&mut self, wanted: Wanted, answer: Result<SystemTime, String>) {
        let went_well = self.known.get(&wanted).is_none_or(|(_, well)| *well);
        let (next, well) = match answer {
            Ok(next) => (next, true),
            Err(error) => {
                let certificate = file_label(&wanted.chain);
                if went_well {
                    warn!(code = "ocsp_not_fetched", %certificate, error, "Could not fetch an OCSP response; the last one is stapled until it expires");
                } else {
                    debug!(code = "ocsp_still_missing", %certificate, error, "Still no OCSP response");
                }
                (SystemTime::now() + AGAIN, false)
            }
        };
        self.known.insert(wanted, (next, well));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_renewed_when_half_of_its_time_is_over() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_hours(500_000);
        let hours = Duration::from_hours;
        let validity = |until| OcspValidity {
            since: now - hours(10),
            until,
        };
        assert_eq!(next(validity(Some(now + hours(30))), now), now + hours(10));
        assert_eq!(next(validity(Some(now + hours(2))), now), now - hours(4));
        assert_eq!(next(validity(None), now), now + hours(1));
    }
}
