//! The access chain in force, and its distribution to the shards.

use std::io;
use std::sync::{Arc, RwLock};

use broker_access::{HashForm, Policy, PolicyTransition};
use broker_backends::{Backend, BackendFigures, Backends};
use shard_engine::{Access, AdminQuery};
use tokio::sync::{Mutex, watch};
use wire_message::ShardId;

use super::dispatcher::DispatcherHandle;
use crate::access::{AccessChain, AccessHooks, DynamicAccess, Providers, RemoteChanges};
use crate::clock::wall_time;
use crate::sync::{read_locked, write_locked};

/// Combines the configured access chain with the dynamic users, bans and rules.
pub(crate) struct LiveAccess {
    backends: RwLock<Arc<Backends>>,
    /// Held while what decides about clients changes, so that the last change holds.
    active: Mutex<ActiveChain>,
    pub(crate) dynamic: DynamicAccess,
    /// When an operator last had all rights asked for again, on any node: milliseconds since 1970; 0: never.
    clearances: watch::Sender<u64>,
    dispatcher: DispatcherHandle,
    shards: usize,
}

/// What decides about clients, but for what operators change while the broker runs.
struct ActiveChain {
    /// What has held before, while listeners change.
    before: Option<Arc<Policy>>,
    chain: AccessChain,
}

impl LiveAccess {
    pub(crate) fn new(chain: AccessChain, dispatcher: DispatcherHandle, shards: usize) -> Self {
        let before = None;
        Self {
            backends: RwLock::new(Arc::clone(&chain.backends)),
            dynamic: chain.dynamic.clone(),
            active: Mutex::new(ActiveChain { before, chain }),
            clearances: watch::Sender::new(0),
            dispatcher,
            shards,
        }
    }

    /// See [`crate::Control::change_access`].
    pub(crate) async fn change(&self, before: Option<Arc<Policy>>, mut chain: AccessChain) {
        *write_locked(&self.backends) = Arc::clone(&chain.backends);
        let mut active = self.active.lock().await;
        chain.hooks = active.chain.hooks.take();
        *active = ActiveChain { before, chain };
        self.judge(&active).await;
    }

    /// Has these decide about clients, with the rules of operators among theirs and the bans before them.
    async fn judge(&self, ActiveChain { before, chain }: &ActiveChain) {
        let rules = &self.dynamic.rules;
        let policy = Arc::new(chain.policy.with_dynamic_acl(rules.dynamic_acl()));
        let chain = AccessChain {
            policy: Arc::clone(&policy),
            ..chain.clone()
        };
        let access: Arc<dyn Access> = match before {
            Some(before) => Arc::new(PolicyTransition {
                before: Arc::clone(before),
                after: policy,
            }),
            None => policy,
        };
        let access = self.dynamic.before(chain.with_hooks(access));
        self.dispatcher.change_access(access, chain).await;
    }

    /// See [`crate::BrokerHandle::set_access_hooks`].
    pub(crate) async fn set_access_hooks(&self, hooks: Arc<dyn AccessHooks>) {
        let mut active = self.active.lock().await;
        let former = active.chain.hooks.replace(hooks);
        self.judge(&active).await;
        let mut both = former.iter().chain(&active.chain.hooks);
        if both.any(|hooks| hooks.authorizes()) {
            // A shard that is silent does it later.
            self.ask_all_again().await;
        }
    }

    /// Has the bans and rules of operators hold as they are now.
    pub(crate) async fn apply_dynamic(&self) {
        let active = self.active.lock().await;
        self.judge(&active).await;
    }

    /// Takes over what another node knows of clients: see [`DynamicAccess::merge`]. When this is over, it holds.
    pub(crate) async fn merge(&self, kind: usize, remote: RemoteChanges) -> io::Result<()> {
        let dynamic = self.dynamic.clone();
        let merged = tokio::task::spawn_blocking(move || dynamic.merge(kind, remote)).await;
        if merged.map_err(io::Error::other)?? {
            self.apply_dynamic().await;
        }
        Ok(())
    }

    /// Whether it matters to any client which rules there are that come and go.
    pub(crate) async fn asks_dynamic_rules(&self) -> bool {
        self.active.lock().await.chain.policy.asks_dynamic_acl()
    }

    /// How passwords of users are kept that come and go; `None`: they matter to no client.
    pub(crate) async fn dynamic_users(&self) -> Option<HashForm> {
        let active = self.active.lock().await;
        let AccessChain { chain, kept, .. } = &active.chain;
        chain.has_dynamic().then_some(*kept)
    }

    /// What decides about clients now, with the rules of operators.
    pub(crate) async fn chain(&self) -> AccessChain {
        let chain = self.active.lock().await.chain.clone();
        let policy = Arc::new(
            chain
                .policy
                .with_dynamic_acl(self.dynamic.rules.dynamic_acl()),
        );
        AccessChain { policy, ..chain }
    }

    /// Who is asked about clients.
    pub(crate) async fn providers(&self) -> Arc<Providers> {
        Arc::clone(&self.active.lock().await.chain.providers)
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
        for shard in (0..=u8::MAX).take(self.shards).map(ShardId) {
            let answer = self
                .dispatcher
                .inquire(shard, AdminQuery::ForgetRights(None))
                .await;
            have_answered &= answer.is_some();
        }
        have_answered
    }

    /// Has backends forget what they have said about rights.
    pub(crate) fn forget_rights(&self) {
        read_locked(&self.backends)
            .0
            .iter()
            .for_each(Backend::forget_rights);
    }

    pub(crate) fn backend_figures(&self) -> Vec<(Box<str>, BackendFigures)> {
        let backends = read_locked(&self.backends);
        let figures = backends.figures();
        figures
            .map(|(name, figures)| (name.into(), figures))
            .collect()
    }
}
