//! What has come of those who had to prove themselves.

use std::sync::atomic::{AtomicU64, Ordering};

use shard_engine::Grant;
use wire_mqtt::ReasonCode;

/// Clients that had to prove who they are, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthStats {
    /// They may connect.
    pub allowed: u64,
    /// They brought the wrong thing, or nobody knows them.
    pub refused: u64,
    /// They were not looked at because of wrong passwords before.
    pub delayed: u64,
    /// Nobody had time for them, or who knows them was silent.
    pub unanswered: u64,
}

/// Counts them.
#[derive(Debug, Default)]
pub(crate) struct AuthCounters {
    allowed: AtomicU64,
    refused: AtomicU64,
    delayed: AtomicU64,
    unanswered: AtomicU64,
}

impl AuthCounters {
    /// Counts a verdict and gives it back.
    pub(super) fn count(&self, verdict: Result<Grant, ReasonCode>) -> Result<Grant, ReasonCode> {
        let counter = match &verdict {
            Ok(_) => &self.allowed,
            Err(ReasonCode::ConnectionRateExceeded) => &self.delayed,
            Err(ReasonCode::ServerBusy | ReasonCode::ServerUnavailable) => &self.unanswered,
            Err(_) => &self.refused,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        verdict
    }

    /// Where the counters stand.
    pub(crate) fn stats(&self) -> AuthStats {
        let [allowed, refused, delayed, unanswered] = [
            &self.allowed,
            &self.refused,
            &self.delayed,
            &self.unanswered,
        ]
        .map(|counter| counter.load(Ordering::Relaxed));
        AuthStats {
            allowed,
            refused,
            delayed,
            unanswered,
        }
    }
}
