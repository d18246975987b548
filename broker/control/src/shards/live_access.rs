//! The access chain in force, and its distribution to the shards.

use core::time::Duration;
use std::io;
use std::sync::{Arc, RwLock};

use broker_access::{HashSettings, Policy, PolicyTransition, Purpose};
use broker_backends::{Backend, BackendMetrics, Backends};
use shard_engine::{Access, AdminQuery};
use tokio::sync::{Mutex, watch};
use wire_message::ShardId;

use super::dispatcher::DispatcherHandle;
use crate::access::{AccessChain, AccessHooks, DynamicAccess, Providers, RemoteChanges};
use crate::clock::wall_time;
use crate::sync::{read_locked, write_locked};

/// How long a change waits for the clients of revoked users to be disconnected. That goes on afterwards.
const REVOCATION_WAIT: Duration = Duration::from_secs(5);

/// Combines the configured access chain with the dynamic users, bans and rules.
pub(crate) struct LiveAccess {
    backends: RwLock<Arc<Backends>>,
    /// Held until a change has reached the shards, so that the latest change wins.
    active: Mutex<ActiveChain>,
    pub(crate) dynamic: DynamicAccess,
    /// When an operator last cleared the ACL cache on any node, in Unix milliseconds; 0 if never.
    invalidations: watch::Sender<u64>,
    pub(crate) dispatcher: DispatcherHandle,
    shards: usize,
}

/// The configured access chain, without the dynamic bans and rules.
struct ActiveChain {
    /// The previous policy, while listeners change.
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
            invalidations: watch::Sender::new(0),
            dispatcher,
            shards,
        }
    }

    /// See [`crate::Control::change_access`].
    pub(crate) async fn change(&self, before: Option<Arc<Policy>>, mut chain: AccessChain) {
        *write_locked(&self.backends) = Arc::clone(&chain.backends);
        let mut active = self.active.lock().await;
        chain.hooks = active.chain.hooks.take();
        let (old, new) = (Arc::clone(&active.chain.chain), Arc::clone(&chain.chain));
        let is_same = before.is_none()
            && active.before.is_none()
            && Arc::ptr_eq(&active.chain.policy, &chain.policy);
        *active = ActiveChain { before, chain };
        self.install(&active, !is_same).await;
        drop(active);
        let users = Arc::clone(&self.dynamic.users);
        let revoke = move || users.revocations.add(old.users_revoked_by(&new));
        // Fails only during shutdown.
        _ = tokio::task::spawn_blocking(revoke).await;
        self.until_users_revoked().await;
    }

    /// Waits until the clients of the users that were revoked so far are disconnected, unless a shard hangs.
    pub(crate) async fn until_users_revoked(&self) {
        let applied = self.dynamic.users.revocations.until_applied();
        _ = tokio::time::timeout(REVOCATION_WAIT, applied).await;
    }

    /// Adds the dynamic rules, hooks, bans and join gate to the configured policy, and installs it on the shards.
    ///
    /// All clients are rechecked if `is_reconfigured`, and otherwise those that the changed bans and rules can affect.
    async fn install(&self, ActiveChain { before, chain }: &ActiveChain, is_reconfigured: bool) {
        let (dynamic_acl, mut affected) = self.dynamic.take_changes();
        affected.has_others |= is_reconfigured;
        let policy = Arc::new(chain.policy.with_dynamic_acl(dynamic_acl));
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
        let access = self.dynamic.wrap(chain.with_hooks(access));
        self.dispatcher.change_access(access, chain, affected).await;
    }

    /// See [`crate::BrokerHandle::set_access_hooks`].
    pub(crate) async fn set_access_hooks(&self, hooks: Arc<dyn AccessHooks>) {
        let mut active = self.active.lock().await;
        let previous = active.chain.hooks.replace(hooks);
        self.install(&active, true).await;
        let mut both = previous.iter().chain(&active.chain.hooks);
        if both.any(|hooks| hooks.authorizes()) {
            // An unresponsive shard clears its cache later.
            self.clear_local_caches().await;
        }
    }

    /// Installs the current dynamic bans and rules on the shards.
    pub(crate) async fn apply_dynamic(&self) {
        let active = self.active.lock().await;
        self.install(&active, false).await;
    }

    /// Merges another node's changes, which are in effect on return. See [`DynamicAccess::merge`].
    pub(crate) async fn merge(&self, kind: usize, remote: RemoteChanges) -> io::Result<()> {
        let dynamic = self.dynamic.clone();
        let merged = tokio::task::spawn_blocking(move || dynamic.merge(kind, remote)).await;
        if merged.map_err(io::Error::other)?? {
            self.apply_dynamic().await;
        }
        Ok(())
    }

    /// Whether the built-in database is an ACL source. A disabled one counts, so that its rules can be prepared.
    pub(crate) async fn uses_dynamic_rules(&self) -> bool {
        let active = self.active.lock().await;
        let mut sources = active.chain.providers.of(Purpose::Authorization);
        active.chain.policy.uses_dynamic_acl()
            || sources.any(|source| &*source.kind == "built_in_database")
    }

    /// The password hash settings of built-in users; `None` if no authenticator uses them.
    pub(crate) async fn user_hash_settings(&self) -> Option<HashSettings> {
        let active = self.active.lock().await;
        let AccessChain {
            chain,
            hash_settings,
            ..
        } = &active.chain;
        chain.has_dynamic().then_some(*hash_settings)
    }

    /// The current access chain, including the dynamic rules.
    pub(crate) async fn chain(&self) -> AccessChain {
        let chain = self.active.lock().await.chain.clone();
        let policy = Arc::new(
            chain
                .policy
                .with_dynamic_acl(self.dynamic.rules.dynamic_acl()),
        );
        AccessChain { policy, ..chain }
    }

    /// The configured authenticators and ACL sources.
    pub(crate) async fn providers(&self) -> Arc<Providers> {
        Arc::clone(&self.active.lock().await.chain.providers)
    }

    /// Invalidates the cached results of external authorization on all nodes. Returns false if a local shard timed out.
    pub(crate) async fn clear_acl_cache(&self) -> bool {
        let now = wall_time().0;
        self.invalidations
            .send_modify(|last| *last = now.max(last.saturating_add(1)));
        self.clear_local_caches().await
    }

    /// Applies an invalidation from another node, unless it is no newer than the last one.
    pub(crate) async fn apply_invalidation(&self, time: u64) {
        let is_later = self.invalidations.send_if_modified(|last| {
            let is_later = time > *last;
            *last = time.max(*last);
            is_later
        });
        if is_later {
            // An unresponsive shard clears its cache later.
            self.clear_local_caches().await;
        }
    }

    /// Subscribes to the time of the latest invalidation.
    pub(crate) fn invalidations(&self) -> watch::Receiver<u64> {
        self.invalidations.subscribe()
    }

    async fn clear_local_caches(&self) -> bool {
        self.clear_backend_caches();
        let mut have_answered = true;
        for shard in (0..=u8::MAX).take(self.shards).map(ShardId) {
            let answer = self
                .dispatcher
                .query_shard(shard, AdminQuery::ClearAclCache(None))
                .await;
            have_answered &= answer.is_some();
        }
        have_answered
    }

    /// Clears the backends' authorization caches.
    pub(crate) fn clear_backend_caches(&self) {
        read_locked(&self.backends)
            .0
            .iter()
            .for_each(Backend::clear_acl_cache);
    }

    pub(crate) fn backend_metrics(&self) -> Vec<(Box<str>, BackendMetrics)> {
        let backends = read_locked(&self.backends);
        let metrics = backends.metrics();
        metrics
            .map(|(name, metrics)| (name.into(), metrics))
            .collect()
    }
}
