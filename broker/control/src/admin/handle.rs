//! The handle through which the API queries and controls the running broker.

mod access;
mod archives;
mod cluster;
mod delayed;
mod drift;
mod hooks;
mod monitoring;
mod peers;
mod presence;
mod preview;
mod removal;
mod rules;
mod sessions;
mod stream_changes;
mod streams;
mod tenants;
mod webhooks;

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker_access::{BannedBy, HashSettings, Purpose, UserKey};
use broker_backends::BackendMetrics;
use broker_config::{Config, Effective, Export, Override};
use broker_history::{Sample, TimeSeries};
use shard_engine::{AdminQuery, AdminReply, TraceTarget};
use store_model::UnixMillis;
use tokio::sync::{broadcast, oneshot};
use wire_message::{ShardId, TopicFilter, TopicName};

pub use self::presence::{OfflineSession, Sightings};
pub use self::removal::{Removal, SessionCounts, Sessions};
use super::configuration::{ChangeError, Changed};
use super::reload::{self, ConfigAction, ConfigChange, LoadedValues};
use super::state::Shared;
use crate::access::{
    Ban, BanError, BanStore, DenialEvent, DynamicAccess, Provider, RuleStore, RulesChange,
    RulesDifference, RulesError, UserStore,
};
use crate::backup::{Checkpoint, CheckpointError};
use crate::cluster::{
    Cluster, ClusterView, DepartureError, EvacuationError, EvacuationOrder, JoinError, Joined,
    Table,
};
use crate::monitoring::Alarm;
use crate::monitoring::metrics::Family;
use crate::shards::{Node, Snapshot, TraceEvents};
use crate::sync::read_locked;

/// Wraps the protected routes in authentication, and adds its own routes. `/status` stays public; there it only marks
/// requests as [`Authenticated`].
pub type Guard = Box<dyn FnOnce(BrokerHandle, Router) -> Router + Send>;

/// A request extension: the caller is authenticated, and may see more than the broker's readiness.
#[derive(Clone, Copy, Debug)]
pub struct Authenticated;

/// A cloneable handle to the running broker.
#[derive(Clone)]
pub struct BrokerHandle(Arc<Shared>);

impl BrokerHandle {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }

    /// This node's description.
    #[must_use]
    pub fn node(&self) -> Node {
        self.0.node()
    }

    /// Whether the broker accepts clients.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.0.takes_clients()
    }

    pub(crate) async fn are_shards_responsive(&self) -> bool {
        self.0.are_shards_responsive().await
    }

    pub(crate) fn has_store_failed(&self) -> bool {
        self.0.has_store_failed()
    }

    /// The shards, in order.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        self.0.shard_ids()
    }

    /// A snapshot of the broker. An unresponsive shard delays it by a second.
    pub async fn snapshot(&self) -> Snapshot {
        self.0.snapshot().await
    }

    /// All exported metrics. An unresponsive shard delays them by a second.
    pub async fn metrics(&self) -> Vec<Family> {
        self.0.metrics().await
    }

    /// The configuration of the start. Read a key that needs a restart here.
    #[must_use]
    pub fn started_config(&self) -> Arc<Config> {
        self.0.typed.started()
    }

    /// The latest configuration. Read only reloadable keys here: the others may wait for a restart.
    #[must_use]
    pub fn latest_config(&self) -> Arc<Config> {
        self.0.typed.latest()
    }

    /// Whether `tenants.isolate` is in force.
    #[must_use]
    pub fn isolates_tenants(&self) -> bool {
        self.started_config().tenants.isolated_by().is_some()
    }

    /// Every effective configuration value as text, with its origin.
    #[must_use]
    pub fn config(&self) -> Arc<[Effective]> {
        self.0.config()
    }

    /// The values of this node's configuration file that run-time changes override.
    #[must_use]
    pub fn config_overrides(&self) -> Vec<Override> {
        read_locked(&self.0.overrides).clone()
    }

    /// The keys that change at the next start, each with its new value unless it is removed.
    #[must_use]
    pub fn pending_config(&self) -> Vec<(String, Option<Effective>)> {
        read_locked(&self.0.pending_config).clone()
    }

    /// Changes configuration values atomically, and describes the result.
    ///
    /// # Errors
    ///
    /// [`crate::ChangeError`].
    pub async fn change_config(&self, change: ConfigChange) -> Result<Changed, ChangeError> {
        crate::admin::configuration::change(&self.0, change).await
    }

    /// Reloads the configuration, and describes what changed.
    ///
    /// # Errors
    ///
    /// The reason why nothing changed.
    pub async fn reload_config(&self) -> Result<String, String> {
        let read = reload::request(&self.0.reload, ConfigAction::Read).await;
        self.0.configuration.retry.notify_one();
        read
    }

    /// The configuration as of the last reload or change, as one file. It has this node's own values only if it `is_for_node`.
    ///
    /// # Errors
    ///
    /// The reason why it can't be exported.
    pub async fn export_config(&self, is_for_node: bool) -> Result<Export, String> {
        let (sender, export) = oneshot::channel();
        let action = ConfigAction::Export(is_for_node, sender);
        reload::request(&self.0.reload, action).await?;
        export.await.map_err(|error| error.to_string())
    }

    /// The configuration as one object, without defaults and with its secrets.
    ///
    /// # Errors
    ///
    /// The reason why it can't be read.
    pub async fn written_config(&self) -> Result<serde_json::Value, String> {
        let (sender, values) = oneshot::channel();
        reload::request(&self.0.reload, ConfigAction::Written(sender)).await?;
        values.await.map_err(|error| error.to_string())
    }

    /// The configuration that this node would have with these values of a [`ConfigChange`].
    ///
    /// # Errors
    ///
    /// The reason why it is invalid.
    pub async fn load_config(
        &self,
        values: BTreeMap<String, Option<String>>,
    ) -> Result<LoadedValues, String> {
        let change = ConfigChange {
            values,
            ..ConfigChange::default()
        };
        let (sender, loaded) = oneshot::channel();
        reload::request(&self.0.reload, ConfigAction::Load(change, sender)).await?;
        loaded.await.map_err(|error| error.to_string())
    }

    /// The current log level.
    #[must_use]
    pub fn log_level(&self) -> String {
        (self.0.log_levels.current)()
    }

    /// Sets the log level until the next restart.
    ///
    /// # Errors
    ///
    /// The reason why the level is refused.
    pub fn set_log_level(&self, level: &str) -> Result<(), String> {
        (self.0.log_levels.change)(level)
    }

    /// Creates a named checkpoint of the store. This can be slow.
    ///
    /// # Errors
    ///
    /// [`CheckpointError`]; no partial checkpoint remains.
    pub async fn create_checkpoint(&self, name: String) -> Result<Checkpoint, CheckpointError> {
        let shared = Arc::clone(&self.0);
        let copying = tokio::task::spawn_blocking(move || shared.checkpoint(&name));
        let copied = copying.await;
        let copy = copied.map_err(|error| CheckpointError::Failed(error.to_string()))??;
        let path = copy.path.display().to_string();
        tracing::info!(code = "store_copied", path, "Checkpoint created");
        Ok(copy)
    }

    /// Closes and reopens a listener, and describes the result.
    ///
    /// # Errors
    ///
    /// The reason why it can't be reopened. It stays open if that is detected before it closes.
    pub async fn restart_listener(&self, name: Box<str>) -> Result<String, String> {
        reload::request(&self.0.reload, ConfigAction::Restart(name)).await
    }

    /// The metric history of the last `span`, up to seven days. Longer spans have coarser steps.
    #[must_use]
    pub fn history(&self, span: Duration) -> TimeSeries {
        self.0.history.last(span)
    }

    /// The latest sample and its interval: ten seconds, or one while it is polled. `None` just after startup.
    #[must_use]
    pub fn latest(&self) -> Option<(Sample, Duration)> {
        self.0.history.latest()
    }

    /// The active alarms, sorted by name.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.0.alarms.active()
    }

    /// The cleared alarms, newest first.
    #[must_use]
    pub fn past_alarms(&self) -> Vec<Alarm> {
        self.0.alarms.past()
    }

    /// Deletes the history of cleared alarms.
    pub fn clear_alarm_history(&self) {
        self.0.alarms.clear_history();
    }

    /// This node's view of the cluster; `None` if it is standalone.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterView> {
        self.0.cluster.get().map(Cluster::view)
    }

    /// Starts moving this node's clients to other nodes.
    ///
    /// # Errors
    ///
    /// [`EvacuationError`]; no client is moved.
    pub fn evacuate(&self, order: EvacuationOrder) -> Result<(), EvacuationError> {
        let cluster = self.0.cluster.get().ok_or(EvacuationError::Standalone)?;
        cluster.evacuate(order)
    }

    /// Stops the evacuation, and returns whether there was one.
    #[must_use]
    pub fn end_evacuation(&self) -> bool {
        let cluster = self.0.cluster.get();
        cluster.is_some_and(Cluster::end_evacuation)
    }

    /// Leaves the cluster and runs standalone until the next restart.
    ///
    /// # Errors
    ///
    /// [`DepartureError`]; the node stays a member.
    pub async fn detach_from_cluster(&self) -> Result<(), DepartureError> {
        let shared = Arc::clone(&self.0);
        // A request that is cancelled must not leave the node half departed.
        let task = tokio::spawn(async move {
            let cluster = shared.cluster.get().ok_or(DepartureError::Standalone)?;
            cluster.detach().await
        });
        task.await.unwrap_or(Err(DepartureError::Left))
    }

    /// Joins the cluster of the node at `address`, given as `host:port`.
    ///
    /// # Errors
    ///
    /// [`JoinError`].
    pub async fn join_node(&self, address: &str) -> Result<Joined, JoinError> {
        let cluster = self.0.cluster.get().ok_or(JoinError::Standalone)?;
        cluster.join(address).await
    }

    /// Removes the down nodes with this name or ID from the whole cluster.
    ///
    /// # Errors
    ///
    /// [`DepartureError`]; the membership is unchanged.
    pub fn remove_node(&self, name: &str) -> Result<(), DepartureError> {
        let cluster = self.0.cluster.get().ok_or(DepartureError::Standalone)?;
        cluster.remove(name)
    }

    /// Sends a query to one shard. Returns `None` after a second without a reply; the shard may still execute it later.
    pub async fn query_shard(&self, shard: ShardId, query: AdminQuery) -> Option<AdminReply> {
        self.0.dispatcher.query_shard(shard, query).await
    }

    /// Deletes one page of a shard's retained messages, and returns how many existed. Times out like [`Self::query_shard`].
    pub async fn delete_retained(&self, shard: ShardId, topics: Vec<TopicName>) -> Option<usize> {
        self.0.dispatcher.delete_retained(shard, topics).await
    }

    /// Invalidates the cached results of external authorization on all nodes. Returns false if a shard did not respond within
    /// a second; it may still do so later.
    pub async fn clear_acl_cache(&self) -> bool {
        self.0.access.clear_acl_cache().await
    }

    /// Clears the backends' authorization caches, whose entries outlive those of the shards.
    pub fn clear_backend_caches(&self) {
        self.0.access.clear_backend_caches();
    }

    /// The providers for `purpose` in order, each with the metrics of its backend if it has one.
    pub async fn providers(&self, purpose: Purpose) -> Vec<(Provider, Option<BackendMetrics>)> {
        let (providers, backends) = (
            self.0.access.providers().await,
            self.0.access.backend_metrics(),
        );
        let with_metrics = |provider: &Provider| {
            let mut backends = backends.iter();
            let backend = backends.find(|(name, _)| *name == provider.key);
            (provider.clone(), backend.map(|(_, metrics)| *metrics))
        };
        providers.of(purpose).map(with_metrics).collect()
    }

    /// The built-in users and their password hash settings; `None` if `authentication` has no
    /// `backend = built_in_database`.
    pub async fn users(&self) -> Option<(Arc<UserStore>, HashSettings)> {
        let hash_settings = self.0.access.user_hash_settings().await?;
        Some((Arc::clone(&self.0.access.dynamic.users), hash_settings))
    }

    /// The built-in users, whether or not an authenticator uses them.
    #[must_use]
    pub fn stored_users(&self) -> Arc<UserStore> {
        Arc::clone(&self.0.access.dynamic.users)
    }

    /// Waits until this node has disconnected the clients of the users that were deleted or demoted, and the other nodes
    /// have applied the changes of users, bans, ACL rules and tenants. Both waits are limited.
    pub async fn until_access_applied(&self) {
        self.0.access.until_users_revoked().await;
        if let Some(cluster) = self.0.cluster.get() {
            cluster.until_access_applied(&self.0.access.dynamic).await;
        }
    }

    /// The fields by which authenticators look up the built-in users.
    pub async fn user_keys(&self) -> Vec<UserKey> {
        let access = self.0.access.chain().await;
        access.chain.dynamic_user_keys().collect()
    }

    /// The operators' bans.
    #[must_use]
    pub fn bans(&self) -> Arc<BanStore> {
        Arc::clone(&self.0.access.dynamic.bans)
    }

    /// Adds bans atomically. On return they are in effect, and the shards are disconnecting the matching clients.
    ///
    /// # Errors
    ///
    /// [`BanError`].
    pub async fn ban(&self, bans: Vec<Ban>, now: UnixMillis) -> Result<(), BanError> {
        let banned = self.change(move |dynamic| dynamic.bans.add(bans, now).map(Some));
        banned.await.map(|_| ())
    }

    /// Removes bans atomically, and returns whether any existed.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub async fn unban(&self, bans: Vec<(BannedBy, Box<str>)>) -> Result<bool, BanError> {
        let removed = self.change(move |dynamic| {
            let removed = dynamic.bans.remove(&bans);
            removed.map(|removed| removed.then_some(()))
        });
        removed.await.map(|removed| removed.is_some())
    }

    /// Lifts the revocations of devices atomically. Any other ban of their names stays.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub async fn lift_revocations(
        &self,
        bans: Vec<(BannedBy, Box<str>)>,
        now: UnixMillis,
    ) -> Result<(), BanError> {
        let lifted = self.change(move |dynamic| {
            let lifted = dynamic.bans.lift_revocations(&bans, now);
            lifted.map(|lifted| lifted.then_some(()))
        });
        lifted.await.map(|_| ())
    }

    /// The built-in ACL rules, also if no source uses them.
    #[must_use]
    pub fn rules(&self) -> Arc<RuleStore> {
        Arc::clone(&self.0.access.dynamic.rules)
    }

    /// Whether `authorization.sources` has `type = built_in_database`.
    pub async fn has_rules_source(&self) -> bool {
        self.0.access.uses_dynamic_rules().await
    }

    /// Changes the built-in ACL rules, which are in effect on return; `None` if there was nothing to change.
    ///
    /// # Errors
    ///
    /// [`RulesError`].
    pub async fn change_rules(
        &self,
        change: RulesChange,
    ) -> Result<Option<RulesDifference>, RulesError> {
        let _lock = self.lock_table(Table::Rules).await;
        let (shared, runtime) = (Arc::clone(&self.0), tokio::runtime::Handle::current());
        let changed = tokio::task::spawn_blocking(move || {
            let install = || runtime.block_on(shared.access.apply_dynamic());
            shared.access.dynamic.rules.change(change, &install)
        });
        changed.await.map_err(io::Error::other)?
    }

    /// Changes bans, and updates the shards unless `change` returns `None`. It runs in its own task, so that a
    /// stored change takes effect even if the caller is cancelled.
    async fn change<T: Send + 'static, E: From<io::Error> + Send + 'static>(
        &self,
        change: impl FnOnce(&DynamicAccess) -> Result<Option<T>, E> + Send + 'static,
    ) -> Result<Option<T>, E> {
        let shared = Arc::clone(&self.0);
        let changed = tokio::spawn(async move {
            let dynamic = shared.access.dynamic.clone();
            let changed = tokio::task::spawn_blocking(move || change(&dynamic)).await;
            let changed = changed.map_err(io::Error::other)??;
            if changed.is_some() {
                shared.access.apply_dynamic().await;
            }
            Ok(changed)
        });
        changed.await.map_err(io::Error::other)?
    }

    /// Subscribes to denial events.
    #[must_use]
    pub fn denials(&self) -> broadcast::Receiver<Arc<DenialEvent>> {
        self.0.denials.subscribe()
    }

    /// Traces the packets of `target` until the receiver is dropped; `None` if the limit on traces is reached.
    pub async fn trace(&self, target: TraceTarget) -> Option<TraceEvents> {
        self.0.dispatcher.trace(target).await
    }

    /// Replaces the set of topics whose messages are counted; see [`AdminQuery::TopicCounts`].
    pub async fn count_topics(&self, topics: Vec<TopicFilter>) {
        self.0.dispatcher.count_topics(topics).await;
    }
}

/// Lets a handler take the router's state as a plain argument.
impl FromRequestParts<Self> for BrokerHandle {
    type Rejection = Infallible;

    async fn from_request_parts(_parts: &mut Parts, broker: &Self) -> Result<Self, Infallible> {
        Ok(broker.clone())
    }
}
