//! TLS between nodes: what this one shows and asks for, and what goes wrong with it.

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

/// How long nothing more is said of a machine with which something is wrong.
const SILENCE: Duration = Duration::from_mins(1);

/// Machines of which something is remembered that was said. Full: of further ones nothing is said, but all is counted.
const TOLD_MAX: usize = 256;

/// This node's certificate, and what holds for nodes without one.
#[derive(Clone, Debug)]
pub struct ClusterTls {
    /// The certificate and the authorities, made with [`TlsSettings::for_peers`](shard_tls::TlsSettings::for_peers).
    pub certificates: SharedTls,
    /// Whether there are no connections without TLS.
    pub required: bool,
}

/// The TLS of a node, which can change.
#[derive(Debug, Default)]
pub(super) struct Tls {
    settings: Mutex<Option<ClusterTls>>,
    /// By [`TlsFailure::place`].
    failures: [AtomicU64; TlsFailure::NAMES.len()],
    told: Mutex<BTreeMap<(IpAddr, usize), Instant>>,
}

/// Why there is no TLS between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFailure {
    /// One of them breaks the rules, or this node's own settings are of no use.
    #[error("the handshake failed: {0}")]
    Broken(String),
    /// The other one's certificate is missing, has expired, or is a stranger's.
    #[error("the other node's certificate is refused: {0}")]
    Certificate(String),
    /// The other one has none.
    #[error("the other node has no TLS; set `cluster.tls` there")]
    OtherWithout,
    /// This one has none.
    #[error("the other node requires TLS, and this one has none; set `cluster.tls` here")]
    OwnWithout,
    /// The other one says that of this node's.
    #[error("the other node refuses the certificate of this one: {0}")]
    Refused(String),
}

impl TlsFailure {
    /// In the order of [`Self::place`].
    const NAMES: [&str; 5] = [
        "broken",
        "certificate",
        "other_without",
        "own_without",
        "refused",
    ];

    const fn place(&self) -> usize {
        match self {
            Self::Broken(_) => 0,
            Self::Certificate(_) => 1,
            Self::OtherWithout => 2,
            Self::OwnWithout => 3,
            Self::Refused(_) => 4,
        }
    }

    /// What an error has to do with TLS, if anything.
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
    fn from(trouble: TlsFailure) -> Self {
        Self::other(trouble)
    }
}

impl Tls {
    pub(super) fn new(settings: Option<ClusterTls>) -> Self {
        Self {
            settings: Mutex::new(settings),
            ..Self::default()
        }
    }

    /// What new connections go by; `None`: this node has no certificate.
    pub(super) fn current(&self) -> Option<ClusterTls> {
        locked(&self.settings).clone()
    }

    pub(super) fn set(&self, settings: Option<ClusterTls>) {
        *locked(&self.settings) = settings;
    }

    /// Whether an attempt with TLS has failed, and one without may follow: nodes of earlier versions just close the connection.
    pub(super) fn is_in_vain<T>(
        &self,
        tls: &ClusterTls,
        address: SocketAddr,
        attempt: &io::Result<T>,
    ) -> bool {
        match attempt {
            Err(error) if !tls.required => {
                self.note(address, error);
                true
            }
            _ => false,
        }
    }

    /// Counts a failure if it has to do with TLS, and tells the operator, once a minute for each machine.
    pub(super) fn note(&self, address: SocketAddr, error: &io::Error) {
        let Some(trouble) = TlsFailure::of(error) else {
            return;
        };
        let place = trouble.place();
        self.failures[place].fetch_add(1, Ordering::Relaxed);
        let address = address.ip();
        if self.is_news((address, place), Instant::now()) {
            let reason = TlsFailure::NAMES[place];
            warn!(code = "node_tls_failed", %address, reason, error = %trouble, "TLS with another node failed");
        }
    }

    fn is_news(&self, what: (IpAddr, usize), now: Instant) -> bool {
        let mut told = locked(&self.told);
        told.retain(|_, at| now.saturating_duration_since(*at) < SILENCE);
        let is_news = told.len() < TOLD_MAX && !told.contains_key(&what);
        if is_news {
            told.insert(what, now);
        }
        is_news
    }

    /// How often there was no TLS, by the reason.
    pub(super) fn failures(&self) -> [(&'static str, u64); TlsFailure::NAMES.len()] {
        core::array::from_fn(|place| {
            let count = self.failures[place].load(Ordering::Relaxed);
            (TlsFailure::NAMES[place], count)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operator_is_told_once_a_minute_of_each_machine_and_reason() {
        let (tls, now) = (Tls::default(), Instant::now());
        let machine = |last| IpAddr::from([10, 0, 0, last]);
        assert!(tls.is_news((machine(1), 0), now));
        assert!(!tls.is_news((machine(1), 0), now + SILENCE / 2));
        assert!(tls.is_news((machine(1), 1), now) && tls.is_news((machine(2), 0), now));
        assert!(tls.is_news((machine(1), 0), now + SILENCE));
    }

    #[test]
    fn failures_are_counted_by_what_went_wrong() {
        let (tls, address) = (Tls::default(), SocketAddr::from(([10, 0, 0, 1], 7946)));
        let expired = TlsError::ClientCertificate("it expired".to_owned());
        tls.note(address, &TlsFailure::from(expired).into());
        tls.note(address, &TlsFailure::OtherWithout.into());
        tls.note(address, &io::ErrorKind::ConnectionRefused.into());
        let failures = tls.failures().into_iter().filter(|(_, count)| *count > 0);
        let failures: Vec<_> = failures.collect();
        assert_eq!(failures, [("certificate", 1), ("other_without", 1)]);
    }
}
