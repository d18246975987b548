//! What operators may ask of the running broker, and have it do.

mod access;
mod archives;
mod cluster;
mod hooks;
mod monitoring;
mod rules;

use core::convert::Infallible;
use core::time::Duration;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker_access::{BannedBy, HashForm, Purpose};
use broker_backends::BackendFigures;
use broker_config::Effective;
use broker_history::{Sample, Stretch};
use shard_engine::{AdminQuery, AdminReply, TraceTarget};
use store_model::UnixMillis;
use tokio::sync::broadcast;
use wire_message::{ShardId, TopicFilter};

use super::configuration::{ChangeError, Changed};
use super::reload::{self, ConfigAction, ConfigChange};
use super::state::Shared;
use crate::access::{
    Ban, BanError, DenialEvent, DynamicAccess, Provider, RuleStore, RulesChange, RulesDifference,
    RulesError, UserStore,
};
use crate::backup::{Checkpoint, CheckpointError};
use crate::cluster::{
    Cluster, ClusterView, DepartureError, EvacuationError, EvacuationOrder, JoinError, Joined,
};
use crate::monitoring::Alarm;
use crate::monitoring::metrics::Family;
use crate::shards::{Node, Snapshot, TraceEvents};

/// Puts routes that not everybody may use behind whatever tells who may, and adds its own. `/status` is for everybody: there it marks
/// requests with an [`Authenticated`].
pub type Guard = Box<dyn FnOnce(BrokerHandle, Router) -> Router + Send>;

/// In a request's extensions: whoever sends it may know more than whether the broker takes clients.
#[derive(Clone, Copy, Debug)]
pub struct Authenticated;

/// A way to the running broker, for those who serve operators.
#[derive(Clone)]
pub struct BrokerHandle(Arc<Shared>);

impl BrokerHandle {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }

    /// Who we are.
    #[must_use]
    pub fn node(&self) -> Node {
        self.0.node()
    }

    /// Whether the broker takes clients.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.0.takes_clients()
    }

    pub(crate) async fn shards_answer(&self) -> bool {
        self.0.shards_answer().await
    }

    pub(crate) fn has_store_failed(&self) -> bool {
        self.0.has_store_failed()
    }

    /// The shards, in order.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        self.0.shard_ids()
    }

    /// Everything that is known of the broker now. A shard that is silent delays it by a second.
    pub async fn snapshot(&self) -> Snapshot {
        self.0.snapshot().await
    }

    /// All figures that monitoring systems are told. A shard that is silent delays them by a second.
    pub async fn metrics(&self) -> Vec<Family> {
        self.0.metrics().await
    }

    /// Every value of the configuration that holds, and who said so.
    #[must_use]
    pub fn config(&self) -> Arc<[Effective]> {
        self.0.config()
    }

    /// Changes values, all of them or none, and says what has changed.
    ///
    /// # Errors
    ///
    /// [`crate::ChangeError`].
    pub async fn change_config(&self, change: ConfigChange) -> Result<Changed, ChangeError> {
        crate::admin::configuration::change(&self.0, change).await
    }

    /// Reads the configuration again, and says what has changed.
    ///
    /// # Errors
    ///
    /// In words why nothing has.
    pub async fn reload_config(&self) -> Result<String, String> {
        let read = reload::request(&self.0.reload, ConfigAction::Read).await;
        self.0.configuration.retry.notify_one();
        read
    }

    /// The level that the log has.
    #[must_use]
    pub fn log_level(&self) -> String {
        (self.0.log_levels.current)()
    }

    /// Has the log have this level until the next start.
    ///
    /// # Errors
    ///
    /// In one sentence why it can't.
    pub fn set_log_level(&self, level: &str) -> Result<(), String> {
        (self.0.log_levels.change)(level)
    }

    /// Copies the store under a name, which takes its time.
    ///
    /// # Errors
    ///
    /// [`CheckpointError`]; nothing of the copy is left.
    pub async fn copy_store(&self, name: String) -> Result<Checkpoint, CheckpointError> {
        let shared = Arc::clone(&self.0);
        let copying = tokio::task::spawn_blocking(move || shared.checkpoint(&name));
        let copied = copying.await;
        let copy = copied.map_err(|error| CheckpointError::Failed(error.to_string()))??;
        let path = copy.path.display().to_string();
        tracing::info!(code = "store_copied", path, "Checkpoint created");
        Ok(copy)
    }

    /// Closes a listener and opens it again, and says so.
    ///
    /// # Errors
    ///
    /// In words why it can't be opened again. It stays open, if that showed in time.
    pub async fn restart_listener(&self, name: Box<str>) -> Result<String, String> {
        reload::request(&self.0.reload, ConfigAction::Restart(name)).await
    }

    /// What happened in the last `span`, in steps that are the longer the more that is; at the most seven days.
    #[must_use]
    pub fn history(&self, span: Duration) -> Stretch {
        self.0.history.last(span)
    }

    /// What happened lately, and in what time: ten seconds, or one while somebody asks. `None`: the broker has just started.
    #[must_use]
    pub fn latest(&self) -> Option<(Sample, Duration)> {
        self.0.history.latest()
    }

    /// What is the matter now, by name.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.0.alarms.active()
    }

    /// What was the matter and is over, the newest first.
    #[must_use]
    pub fn past_alarms(&self) -> Vec<Alarm> {
        self.0.alarms.past()
    }

    /// Forgets those that are over.
    pub fn forget_past_alarms(&self) {
        self.0.alarms.forget();
    }

    /// What this node knows of its cluster; `None`: it is alone.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterView> {
        self.0.cluster.get().map(Cluster::view)
    }

    /// Has this node give its clients to others of the cluster.
    ///
    /// # Errors
    ///
    /// [`EvacuationError`]; everybody stays.
    pub fn evacuate(&self, order: EvacuationOrder) -> Result<(), EvacuationError> {
        let cluster = self.0.cluster.get().ok_or(EvacuationError::Alone)?;
        cluster.evacuate(order)
    }

    /// Ends that; false if this node does not do it.
    #[must_use]
    pub fn end_evacuation(&self) -> bool {
        let cluster = self.0.cluster.get();
        cluster.is_some_and(Cluster::end_evacuation)
    }

    /// Has this node leave its cluster and go on alone, until it is started again.
    ///
    /// # Errors
    ///
    /// [`DepartureError::Alone`] and [`DepartureError::Left`].
    pub async fn part(&self) -> Result<(), DepartureError> {
        let cluster = self.0.cluster.get().ok_or(DepartureError::Alone)?;
        cluster.part().await
    }

    /// Has this node join the one at a name or address with a port, and with it all others that it knows.
    ///
    /// # Errors
    ///
    /// [`JoinError`].
    pub async fn join_node(&self, address: &str) -> Result<Joined, JoinError> {
        let cluster = self.0.cluster.get().ok_or(JoinError::Alone)?;
        cluster.join(address).await
    }

    /// Has all nodes forget those of this name or id that are away, and won't come back.
    ///
    /// # Errors
    ///
    /// [`DepartureError`]; they are waited for as before.
    pub fn remove_node(&self, name: &str) -> Result<(), DepartureError> {
        let cluster = self.0.cluster.get().ok_or(DepartureError::Alone)?;
        cluster.remove(name)
    }

    /// What one shard finds; `None` if it was silent for a second. What it was to do it may do later.
    pub async fn inquire(&self, shard: ShardId, query: AdminQuery) -> Option<AdminReply> {
        self.0.dispatcher.inquire(shard, query).await
    }

    /// Has everything asked for again that servers and databases have said about rights, on all nodes of a cluster. False if a shard was
    /// silent for a second: it may do so later.
    pub async fn clear_rights(&self) -> bool {
        self.0.access.clear_rights().await
    }

    /// Has those forget what they have said about rights who remember that for longer than shards.
    pub fn forget_rights(&self) {
        self.0.access.forget_rights();
    }

    /// Who is asked about clients for that, in this order, and what has come of questions to servers elsewhere.
    pub async fn providers(&self, purpose: Purpose) -> Vec<(Provider, Option<BackendFigures>)> {
        let (providers, backends) = (
            self.0.access.providers().await,
            self.0.access.backend_figures(),
        );
        let asked = |provider: &Provider| {
            let mut backends = backends.iter();
            let backend = backends.find(|(name, _)| *name == provider.key);
            (provider.clone(), backend.map(|(_, figures)| *figures))
        };
        providers.of(purpose).map(asked).collect()
    }

    /// Users who come and go while the broker runs, and how their passwords are kept; `None`: nobody asks whether there are any,
    /// because `authentication` has no `backend = built_in_database`.
    pub async fn users(&self) -> Option<(Arc<UserStore>, HashForm)> {
        let kept = self.0.access.dynamic_users().await?;
        Some((Arc::clone(&self.0.access.dynamic.users), kept))
    }

    /// Everybody whom operators have banned and whose ban holds at this time.
    #[must_use]
    pub fn bans(&self, now: UnixMillis) -> Vec<Ban> {
        self.0.access.dynamic.bans.list(now)
    }

    /// Bans these, all or none. When this is over, they are gone.
    ///
    /// # Errors
    ///
    /// [`BanError`].
    pub async fn ban(&self, bans: Vec<Ban>, now: UnixMillis) -> Result<(), BanError> {
        let banned = self.change(move |dynamic| dynamic.bans.add(bans, now).map(Some));
        banned.await.map(|_| ())
    }

    /// Ends a ban; false if there is none.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub async fn unban(&self, by: BannedBy, who: Box<str>) -> Result<bool, BanError> {
        let ended = self.change(move |dynamic| {
            let ended = dynamic.bans.remove(by, &who);
            ended.map(|ended| ended.then_some(()))
        });
        ended.await.map(|ended| ended.is_some())
    }

    /// Rules that come and go while the broker runs; `None`: they would hold for nobody, because `authorization.sources` has no
    /// `type = built_in_database`.
    pub async fn rules(&self) -> Option<Arc<RuleStore>> {
        let are_asked = self.0.access.asks_dynamic_rules().await;
        are_asked.then(|| Arc::clone(&self.0.access.dynamic.rules))
    }

    /// Changes them; `None` if there was nothing to change. When this is over, they hold.
    ///
    /// # Errors
    ///
    /// [`RulesError`].
    pub async fn change_rules(
        &self,
        change: RulesChange,
    ) -> Result<Option<RulesDifference>, RulesError> {
        let changed = self.change(move |dynamic| dynamic.rules.change(change));
        changed.await
    }

    /// Changes bans or rules, and unless there was nothing to change, has it hold. To the end, also if whoever wants that goes away
    /// meanwhile: what is written down holds.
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

    /// What clients may not, from now on.
    #[must_use]
    pub fn denials(&self) -> broadcast::Receiver<Arc<DenialEvent>> {
        self.0.denials.listen()
    }

    /// What goes between the broker and a client from now on, until the receiver is dropped; `None`: as many are
    /// watched as can be.
    pub async fn watch(&self, watched: TraceTarget) -> Option<TraceEvents> {
        self.0.dispatcher.watch(watched).await
    }

    /// Has messages of these topics be counted from now on, and of no others; see [`AdminQuery::TopicCounts`].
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
