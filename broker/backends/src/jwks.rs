//! The last key set of a JWKS endpoint, and the rate limit for early refetches.

use core::time::Duration;
use std::sync::Arc;
use std::time::Instant;

use broker_access::KeySet;
use tracing::warn;

/// Minimum time between two fetches that an unknown `kid` causes. Anybody can send a token with any `kid`.
const REFETCH_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(crate) struct Jwks {
    /// The keys, and the digest of the request that returned them.
    known: Option<([u8; 32], Arc<KeySet>)>,
    /// When an unknown `kid` last caused a fetch.
    refetched_at: Option<Instant>,
    /// What was wrong with the last set, so that it is logged once. Empty: nothing.
    problem: String,
}

impl Jwks {
    /// The last keys that this request returned.
    pub(crate) fn known(&self, digest: [u8; 32]) -> Option<Arc<KeySet>> {
        let (_, keys) = self
            .known
            .as_ref()
            .filter(|(known_digest, _)| *known_digest == digest)?;
        Some(Arc::clone(keys))
    }

    /// Whether an unknown `kid` may cause a fetch now.
    pub(crate) fn may_refetch(&self) -> bool {
        self.refetched_at
            .is_none_or(|at| at.elapsed() >= REFETCH_INTERVAL)
    }

    /// Takes a fetched set and returns the keys to use. A set without any signing key does not replace the previous one: an
    /// issuer that is starting or misconfigured would lock out every client.
    pub(crate) fn update(
        &mut self,
        backend: &str,
        digest: [u8; 32],
        fetched: Arc<KeySet>,
        is_refetch: bool,
    ) -> Arc<KeySet> {
        if is_refetch {
            self.refetched_at = Some(Instant::now());
        }
        let (keys, problem) = if fetched.is_empty() && fetched.skipped().is_empty() {
            let problem = "the set has no signing keys; any previous keys stay in use";
            (self.known(digest).unwrap_or(fetched), problem.to_owned())
        } else {
            let problem = fetched.skipped().join(", ");
            (fetched, problem)
        };
        if !problem.is_empty() && problem != self.problem {
            warn!(code = "jwks_keys_unusable", backend, reason = %problem, "A JWKS endpoint published no keys, or unusable ones");
        }
        self.problem = problem;
        self.known = Some((digest, Arc::clone(&keys)));
        keys
    }
}
