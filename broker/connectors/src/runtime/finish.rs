//! How the entries of an action end: confirmed, expired, or passed on after a failure.

use futures_util::future::join_all;

use super::action::Producer;
use super::backoff::Backoff;
use super::lane::now_ms;
use super::unit::shortened;
use crate::plan::Fallback;
use crate::{Entry, Outcome, Rejection};

/// Entries that are passed on at the same time.
const CHUNK: usize = 256;

#[derive(Clone, Copy)]
enum End {
    Confirmed,
    Failed,
    Expired,
}

/// In all methods, `retried` says how many of the entries needed a retry.
impl Producer {
    pub(super) fn confirm(&self, entries: &[Entry], retried: u64) {
        self.release(entries, retried, End::Confirmed);
    }

    /// Passes entries that are older than `request_ttl` to the fallback actions, and drops them.
    pub(super) async fn expire(&self, entries: &[Entry], retried: u64) {
        self.log_failure("`request_ttl` has passed");
        for chunk in entries.chunks(CHUNK) {
            let taken = join_all(chunk.iter().map(|entry| self.fall_back(entry))).await;
            let dropped = taken.into_iter().filter(|is_taken| !is_taken).count();
            self.host.expired(&self.plan.header.id, dropped as u64);
        }
        self.release(entries, retried, End::Expired);
    }

    /// Passes entries to the fallback actions, and to the dead-letter queue if none takes them.
    pub(super) async fn reject(&self, mut rejections: Vec<Rejection>, retried: u64) {
        let Some(last) = rejections.last() else {
            return;
        };
        self.log_failure(&last.reason);
        for rejection in &mut rejections {
            rejection.reason = shortened(&rejection.reason);
        }
        for chunk in rejections.chunks(CHUNK) {
            let taken = join_all(chunk.iter().map(|it| self.fall_back(&it.entry))).await;
            let left = chunk.iter().zip(taken).filter(|(_, is_taken)| !is_taken);
            let left: Vec<_> = left.map(|(rejection, _)| rejection.clone()).collect();
            let mut backoff = Backoff::new(self.plan.header.health);
            // The entries stay in the buffer until they are durable elsewhere.
            while !left.is_empty()
                && let Err(reason) = self.host.dead_letter(&self.plan.header.id, &left).await
            {
                self.log_failure(&format!("cannot write the dead-letter queue: {reason}"));
                backoff.pause().await;
            }
        }
        let entries: Vec<_> = rejections.into_iter().map(|it| it.entry).collect();
        self.release(&entries, retried, End::Failed);
    }

    fn release(&self, entries: &[Entry], retried: u64, end: End) {
        let outcome = match end {
            End::Confirmed => Outcome::Success,
            End::Failed | End::Expired => Outcome::Failed,
        };
        for entry in entries.iter().filter(|entry| !entry.rule.is_empty()) {
            self.host.finished(&entry.rule, outcome);
        }
        self.counters.update(|metrics| {
            let (total, of_retried) = match end {
                End::Confirmed => (&mut metrics.success, &mut metrics.retried_success),
                End::Failed => (&mut metrics.failed, &mut metrics.retried_failed),
                End::Expired => (&mut metrics.dropped_expired, &mut metrics.retried_failed),
            };
            *total += entries.len() as u64;
            *of_retried += retried;
            self.window.finish(entries);
        });
    }

    /// Whether any fallback action took `entry`. Each is tried once, so that it cannot block.
    async fn fall_back(&self, entry: &Entry) -> bool {
        let attempts = self.plan.fallbacks.iter();
        let results = join_all(attempts.map(|it| self.pass_on(it, entry))).await;
        let taken = results.iter().filter(|result| result.is_ok()).count();
        self.counters.update(|metrics| {
            metrics.fallback_success += taken as u64;
            metrics.fallback_failed += (results.len() - taken) as u64;
        });
        taken > 0
    }

    async fn pass_on(&self, fallback: &Fallback, entry: &Entry) -> Result<(), String> {
        match fallback {
            Fallback::Republish(republish) => self.host.republish(republish, entry).await,
            Fallback::Reference(action) => {
                // The rule has its outcome, and the other action's `request_ttl` starts now.
                let entry = Entry {
                    rule: "".into(),
                    created_ms: now_ms(),
                    ..entry.clone()
                };
                self.host.append(action, &entry).await
            }
        }
    }
}
