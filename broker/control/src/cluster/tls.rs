//! The TLS settings for connections between nodes, and the reporting of TLS failures.

use core::net::{IpAddr, SocketAddr};
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::time::Instant;

use shard_runtime::SharedTls;
use shard_tls::TlsError;
use tracing::warn;

use crate::sync::locked;

/// The minimum time between warnings for the same address and reason.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// Maximum number of remembered warnings. Full: further failures are counted but not logged.
const WARNED_MAX: usize = 256;

/// The TLS settings of a node.
#[derive(Clone, Debug)]
pub struct ClusterTls {
    /// The certificate and the authorities, made with [`TlsSettings::for_peers`](shard_tls::TlsSettings::for_peers).
    pub certificates: SharedTls,
    /// Whether connections without TLS are refused.
    pub required: bool,
}

/// A node's reloadable TLS settings and failure counters.
#[derive(Debug, Default)]
pub(super) struct Tls {
    settings: Mutex<Option<ClusterTls>>,
    /// Indexed by [`TlsFailure::index`].
    failures: [AtomicU64; TlsFailure::NAMES.len()],
    warned: Mutex<BTreeMap<(IpAddr, usize), Instant>>,
}

/// Why TLS between two nodes failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFailure {
    /// A protocol violation, or unusable local settings.
    #[error("the handshake failed: {0}")]
    Broken(String),
    /// The peer's certificate is missing, expired or untrusted.
    #[error("the other node's certificate is refused: {0}")]
    Certificate(String),
    /// The peer has no TLS configured.
    #[error("the other node has no TLS; set `cluster.tls` there")]
    OtherWithout,
    /// This node has no TLS configured.
    #[error("the other node requires TLS, and this one has none; set `cluster.tls` here")]
    OwnWithout,
    /// The peer rejected this node's certificate.
    #[error("the other node refuses the certificate of this one: {0}")]
    Refused(String),
}

impl TlsFailure {
    /// The metric labels, in the order of [`Self::index`].
    const NAMES: [&str; 5] = [
        "broken",
        "certificate",
        "other_without",
        "own_without",
        "refused",
    ];

    const fn index(&self) -> usize {
        match self {
            Self::Broken(_) => 0,
            Self::Certificate(_) => 1,
            Self::OtherWithout => 2,
            Self::OwnWithout => 3,
            Self::Refused(_) => 4,
        }
    }

    /// The TLS failure inside `error`, if there is one.
    pub(super) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<TlsError> for TlsFailure {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all other errors are breaches of the protocol"
    )]
    fn from(error: TlsError) -> Self {
        match error {
            TlsError::ClientCertificate(why) => Self::Certificate(why),
            TlsError::PeerAlert(why) => Self::Refused(why),
            other => Self::Broken(other.to_string()),
        }
    }
}

impl From<TlsFailure> for io::Error {
    fn from(failure: TlsFailure) -> Self {
        Self::other(failure)
    }
}

impl Tls {
    pub(super) fn new(settings: Option<ClusterTls>) -> Self {
        Self {
            settings: Mutex::new(settings),
            ..Self::default()
        }
    }

    /// The settings for new connections; `None` if this node has no certificate.
    pub(super) fn current(&self) -> Option<ClusterTls> {
        locked(&self.settings).clone()
    }

    pub(super) fn set(&self, settings: Option<ClusterTls>) {
        *locked(&self.settings) = settings;
    }

    /// Whether `attempt` failed and may be repeated without TLS. Any error counts, because older nodes just close the
    /// connection.
    pub(super) fn should_fall_back<T>(
        &self,
        tls: &ClusterTls,
        address: SocketAddr,
        attempt: &io::Result<T>,
    ) -> bool {
        match attempt {
            Err(error) if !tls.required => {
                self.record_failure(address, error);
                true
            }
            _ => false,
        }
    }

    /// If `error` is a TLS failure, counts it and logs it at most once a minute per address and reason.
    pub(super) fn record_failure(&self, address: SocketAddr, error: &io::Error) {
        let Some(failure) = TlsFailure::of(error) else {
            return;
        };
        let index = failure.index();
        self.failures[index].fetch_add(1, Ordering::Relaxed);
        let address = address.ip();
        if self.should_warn((address, index), Instant::now()) {
            let reason = TlsFailure::NAMES[index];
            warn!(code = "node_tls_failed", %address, reason, error = %failure, "TLS with another node failed");
        }
    }

    fn should_warn(&self, key: (IpAddr, usize), now: Instant) -> bool {
        let mut warned = locked(&self.warned);
        warned.retain(|_, at| now.saturating_duration_since(*at) < WARNING_INTERVAL);
        let should_warn = warned.len() < WARNED_MAX && !warned.contains_key(&key);
        if should_warn {
            warned.insert(key, now);
        }
        should_warn
    }

    /// The number of failures for each reason.
    pub(super) fn failures(&self) -> [(&'static str, u64); TlsFailure::NAMES.len()] {
        core::array::from_fn(|index| {
            let count = self.failures[index].load(Ordering::Relaxed);
            (TlsFailure::NAMES[index], count)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_per_address_and_reason() {
        let (tls, now) = (Tls::default(), Instant::now());
        let machine = |last| IpAddr::from([10, 0, 0, last]);
        assert!(tls.should_warn((machine(1), 0), now));
        assert!(!tls.should_warn((machine(1), 0), now + WARNING_INTERVAL / 2));
        assert!(tls.should_warn((machine(1), 1), now) && tls.should_warn((machine(2), 0), now));
        assert!(tls.should_warn((machine(1), 0), now + WARNING_INTERVAL));
    }

    #[test]
    fn failures_are_counted_by_reason() {
        let (tls, address) = (Tls::default(), SocketAddr::from(([10, 0, 0, 1], 7946)));
        let expired = TlsError::ClientCertificate("it expired".to_owned());
        tls.record_failure(address, &TlsFailure::from(expired).into());
        tls.record_failure(address, &TlsFailure::OtherWithout.into());
        tls.record_failure(address, &io::ErrorKind::ConnectionRefused.into());
        let failures = tls.failures().into_iter().filter(|(_, count)| *count > 0);
        let failures: Vec<_> = failures.collect();
        assert_eq!(failures, [("certificate", 1), ("other_without", 1)]);
    }
}
