//! What Prometheus scrapes, and the state of the machine.

use broker_access::Purpose;
use shard_engine::Discard;

use super::BrokerHandle;
use crate::monitoring::metrics::{Family, emqx};
use crate::process;
use crate::shards::NotReady;
use crate::sync::locked;

impl BrokerHandle {
    /// Why the broker is not ready, if it is not.
    #[must_use]
    pub fn not_ready(&self) -> Option<NotReady> {
        self.0.not_ready()
    }

    pub(crate) fn has_disk_failed(&self) -> bool {
        self.0.disk_failure().is_some()
    }

    /// The progress of a new node that waits for the cluster's users, ACL rules and bans.
    #[must_use]
    pub fn join_progress(&self) -> Option<String> {
        self.0.join_progress()
    }

    /// Counts acknowledged messages that `holder` removes without delivering them.
    pub fn discard(&self, reason: Discard, count: u64, holder: &str) {
        locked(&self.0.discards).record(reason, count, holder);
    }

    /// Whether `broker.emqx_compatibility` is set.
    #[must_use]
    pub fn is_emqx_compatible(&self) -> bool {
        self.latest_config().broker.emqx_compatibility
    }

    /// All metrics, also under EMQX's names if the configuration asks for them.
    pub async fn scrape(&self) -> Vec<Family> {
        let mut all = self.metrics().await;
        if self.is_emqx_compatible() || self.latest_config().prometheus.emqx_names {
            let snapshot = self.snapshot().await;
            all.extend(emqx::of_node(&snapshot, self.cluster().as_ref()));
            all.extend(emqx::of_certificates(self.0.alarms.certificates()));
        }
        all
    }

    /// The metrics of authenticators and ACL sources under EMQX's names.
    pub async fn scrape_access(&self) -> Vec<Family> {
        let mut all = Vec::new();
        for purpose in [Purpose::Authentication, Purpose::Authorization] {
            let entries = self.providers(purpose).await.into_iter();
            let entries =
                entries.map(|(entry, backend)| (entry, backend.is_none_or(|it| it.is_up)));
            all.extend(emqx::of_access(purpose, &entries.collect::<Vec<_>>()));
        }
        all
    }

    /// The load averages over 1, 5 and 15 minutes, and the bytes of memory available to the process.
    #[must_use]
    pub fn machine() -> ([f64; 3], u64) {
        (process::load(), process::machine().process_bytes_max)
    }
}
