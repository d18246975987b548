//! Counters of authentication results.

use std::sync::atomic::{AtomicU64, Ordering};

use shard_engine::Grant;
use wire_mqtt::ReasonCode;

/// Authentication results since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthStats {
    /// Clients that authenticated successfully.
    pub allowed: u64,
    /// Clients that had invalid credentials or were unknown.
    pub refused: u64,
    /// Clients refused without a check because of login back-off.
    pub delayed: u64,
    /// Clients refused because the workers were busy or a backend did not respond.
    pub unanswered: u64,
    /// Password checks that needed a slow hash.
    pub hashed: u64,
}

/// The atomic counters behind [`AuthStats`].
#[derive(Debug, Default)]
pub(crate) struct AuthCounters {
    allowed: AtomicU64,
    refused: AtomicU64,
    delayed: AtomicU64,
    unanswered: AtomicU64,
    hashed: AtomicU64,
}

impl AuthCounters {
    /// Counts `verdict` and returns it unchanged.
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

    /// Counts a slow password hash.
    pub(super) fn count_hash(&self) {
        self.hashed.fetch_add(1, Ordering::Relaxed);
    }

    /// The current values.
    pub(crate) fn stats(&self) -> AuthStats {
        let [allowed, refused, delayed, unanswered, hashed] = [
            &self.allowed,
            &self.refused,
            &self.delayed,
            &self.unanswered,
            &self.hashed,
        ]
        .map(|counter| counter.load(Ordering::Relaxed));
        AuthStats {
            allowed,
            refused,
            delayed,
            unanswered,
            hashed,
        }
    }
}
