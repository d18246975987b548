//! What all parts of the control side ask for.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::SystemTime;

use broker_access::{HashForm, Succession};
use broker_backends::{Backend, BackendFigures, Backends};
use shard_engine::{Access, Gauges, Inquiry};
use shard_runtime::{StoreFigures, StoreWatch};
use tokio::sync::watch;
use wire_message::ShardId;

use super::{Judging, Shared};
use crate::checkpoints::{Checkpoint, CheckpointError};
use crate::gate::locked;
use crate::hub::HubHandle;
use crate::judges::wall_time;
use crate::managed::News;
use crate::metrics::{self, Family};
use crate::{
    AccessHooks, Archive, ArchiveError, Cluster, Judges, Managed, Node, Roll, Snapshot, process,
};

impl Shared {
    /// Every value of the configuration that is in force.
    pub(crate) fn config(&self) -> Arc<[broker_config::Effective]> {
        Arc::clone(&self.config.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Asks everybody and puts the answers together.
    pub(crate) async fn snapshot(&self) -> Snapshot {
        let reports = self.hub.reports().await;
        let mut shards = reports.shards.clone();
        shards.resize(self.shards, None);
        let mut snapshot = Snapshot {
            node: self.node(),
            now: SystemTime::now(),
            store: self.store_figures().await,
            shards,
            late: reports.late.clone(),
            loops: self.turns.iter().map(|it| (&**it).into()).collect(),
            visits: self.visits.figures(),
            backends: self.backend_figures(),
            process: process::figures(),
            most: Gauges::default(),
            ready: self.takes_clients(),
        };
        let mut most = self.most.lock().unwrap_or_else(PoisonError::into_inner);
        most.raise(&snapshot.gauges());
        snapshot.most = *most;
        snapshot
    }

    /// All figures, as operators' systems are told them.
    pub(crate) async fn figures(&self) -> Vec<Family> {
        let snapshot = self.snapshot().await;
        let mut all = metrics::of_snapshot(&snapshot);
        all.push(metrics::of_alarms(&self.alarms.active()));
        all.extend(metrics::of_roll(&*self.roll().await));
        if let Some(cluster) = self.cluster.get() {
            all.extend(metrics::of_cluster(&cluster.view(), &snapshot.delays()));
        }
        all.extend(
            locked(&self.metrics_sources)
                .iter()
                .flat_map(|source| source()),
        );
        all
    }

    /// The shards, in order.
    pub(crate) fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=u8::MAX).take(self.shards).map(ShardId)
    }

    /// Whether every shard answers within a second. Concurrent callers share one request.
    pub(crate) async fn shards_answer(&self) -> bool {
        let reports = self.hub.reports().await;
        reports.shards.len() == self.shards && reports.shards.iter().all(Option::is_some)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Whether clients are to come here. Not while this node gives them away: whoever distributes them is to send them
    /// elsewhere. Nor after the store has failed.
    pub(crate) fn takes_clients(&self) -> bool {
        self.is_ready()
            && !self.cluster.get().is_some_and(Cluster::is_evacuating)
            && !self.has_store_failed()
    }

    pub(crate) fn has_store_failed(&self) -> bool {
        self.store.as_ref().is_some_and(StoreWatch::has_failed)
    }

    /// Has the figures of these shown from now on.
    pub(super) fn show(&self, backends: &Arc<Backends>) {
        let shown = self.backends.write();
        *shown.unwrap_or_else(PoisonError::into_inner) = Arc::clone(backends);
    }

    /// Has these decide about clients, with the rules of operators among theirs and the bans before them.
    pub(super) async fn judge(&self, Judging { before, judges }: &Judging) {
        let Managed { bans, rules, .. } = &self.managed;
        let policy = Arc::new(judges.policy.with_rulebook(rules.rulebook()));
        let judges = Judges {
            policy: Arc::clone(&policy),
            ..judges.clone()
        };
        let access: Arc<dyn Access> = match before {
            Some(before) => Arc::new(Succession {
                before: Arc::clone(before),
                after: policy,
            }),
            None => policy,
        };
        let access = bans.before(judges.with_hooks(access));
        self.hub.change_access(access, judges).await;
    }

    /// See [`crate::Desk::set_access_hooks`].
    pub(crate) async fn set_access_hooks(&self, hooks: Arc<dyn AccessHooks>) {
        let mut judging = self.judging.lock().await;
        let former = judging.judges.hooks.replace(hooks);
        self.judge(&judging).await;
        let mut both = former.iter().chain(&judging.judges.hooks);
        if both.any(|hooks| hooks.authorizes()) {
            // A shard that is silent does it later.
            self.ask_all_again().await;
        }
    }

    /// Has the bans and rules of operators hold as they are now.
    pub(crate) async fn apply_managed(&self) {
        let judging = self.judging.lock().await;
        self.judge(&judging).await;
    }

    /// Takes over what another node knows of clients: see [`Managed::merge`]. When this is over, it holds.
    pub(crate) async fn merge(&self, kind: usize, news: News) -> io::Result<()> {
        let managed = self.managed.clone();
        let merged = tokio::task::spawn_blocking(move || managed.merge(kind, news)).await;
        if merged.map_err(io::Error::other)?? {
            self.apply_managed().await;
        }
        Ok(())
    }

    /// Whether it matters to any client which rules there are that come and go.
    pub(crate) async fn asks_managed_rules(&self) -> bool {
        self.judging.lock().await.judges.policy.asks_rulebook()
    }

    /// How passwords of users are kept that come and go; `None`: they matter to no client.
    pub(crate) async fn managed_users(&self) -> Option<HashForm> {
        let judging = self.judging.lock().await;
        let judges = &judging.judges;
        judges.chain.has_managed().then_some(judges.kept)
    }

    /// What decides about clients now, with the rules of operators.
    pub(crate) async fn judges(&self) -> Judges {
        let judges = self.judging.lock().await.judges.clone();
        let policy = Arc::new(judges.policy.with_rulebook(self.managed.rules.rulebook()));
        Judges { policy, ..judges }
    }

    /// Who is asked about clients.
    pub(crate) async fn roll(&self) -> Arc<Roll> {
        Arc::clone(&self.judging.lock().await.judges.roll)
    }

    /// Has everything asked for again that backends have said about rights, here and on all nodes of a cluster; false if a shard is
    /// silent.
    pub(crate) async fn clear_rights(&self) -> bool {
        let now = wall_time().0;
        self.clearances
            .send_modify(|last| *last = now.max(last.saturating_add(1)));
        self.ask_all_again().await
    }

    /// The same for an operator of another node, unless it is done.
    pub(crate) async fn heed_clearance(&self, time: u64) {
        let is_later = self.clearances.send_if_modified(|last| {
            let is_later = time > *last;
            *last = time.max(*last);
            is_later
        });
        if is_later {
            // A shard that is silent does it later.
            self.ask_all_again().await;
        }
    }

    /// Tells when that is wanted.
    pub(crate) fn clearances(&self) -> watch::Receiver<u64> {
        self.clearances.subscribe()
    }

    async fn ask_all_again(&self) -> bool {
        self.forget_rights();
        let mut have_answered = true;
        for shard in self.shard_ids() {
            let answer = self.hub.inquire(shard, Inquiry::ForgetRights(None)).await;
            have_answered &= answer.is_some();
        }
        have_answered
    }

    /// Has backends forget what they have said about rights.
    pub(crate) fn forget_rights(&self) {
        let backends = self.backends.read();
        let backends = backends.unwrap_or_else(PoisonError::into_inner);
        backends.0.iter().for_each(Backend::forget_rights);
    }

    pub(crate) fn backend_figures(&self) -> Vec<(Box<str>, BackendFigures)> {
        let backends = self.backends.read();
        let backends = backends.unwrap_or_else(PoisonError::into_inner);
        let figures = backends.figures();
        figures
            .map(|(name, figures)| (name.into(), figures))
            .collect()
    }

    pub(crate) fn node(&self) -> Node {
        let node = self.node.read();
        node.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What the store says; it reads the disk, which may take longer than others can wait.
    pub(super) async fn store_figures(&self) -> Option<StoreFigures> {
        let store = self.store.clone()?;
        let figures = tokio::task::spawn_blocking(move || store.figures());
        figures.await.ok().flatten()
    }

    /// Copies the store and all other state under a name; takes its time.
    pub(crate) fn checkpoint(&self, name: &str) -> Result<Checkpoint, CheckpointError> {
        let store = self.store.as_ref().ok_or(CheckpointError::NoStore)?;
        self.checkpoints.make(name, |to| self.copy_data(store, to))
    }

    /// Writes the same into one file; takes its time. Half of the room that it would not miss is left at the least.
    pub(crate) fn make_archive(&self, name: &str) -> Result<Archive, ArchiveError> {
        let store = self.store.as_ref().ok_or(ArchiveError::NoStore)?;
        let space = store.figures().and_then(|figures| figures.space);
        let room = space.map_or(0, |it| it.free_bytes.saturating_sub(it.reserve_bytes) / 2);
        self.archives
            .make(name, room, |to| self.copy_data(store, to).map(drop))
    }

    /// Copies the store into the new folder `to`, and the rest of the data directory beside that.
    fn copy_data(&self, store: &StoreWatch, to: &Path) -> Result<u64, String> {
        let records = store.checkpoint(to).map_err(|error| error.to_string())?;
        if let (Ok(data_dir), Some(copy)) = (self.archives.data_dir(), to.parent()) {
            store_rocks::copy_state(data_dir, copy).map_err(|error| error.to_string())?;
        }
        Ok(records)
    }

    pub(crate) fn hub(&self) -> &HubHandle {
        &self.hub
    }
}
