//! Keeps clients out of a new node until it has the cluster's access settings.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use cluster_link::NodeId;
use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal, RuleChanges,
};
use store_model::UnixMillis;
use tokio::sync::watch;
use tokio::time::Instant;
use wire_mqtt::ReasonCode;

use crate::sync::locked;

/// Closed while a new node waits for the cluster's access settings. Clones share their state; the default is open.
#[derive(Clone, Debug, Default)]
pub struct JoinGate {
    is_closed: watch::Sender<bool>,
    progress: Arc<Mutex<Progress>>,
    needs_copy: bool,
    has_users: bool,
}

/// What has arrived from other nodes since the start.
#[derive(Debug, Default)]
struct Progress {
    /// The nodes whose users, bans and rules have arrived in full.
    sources: BTreeSet<NodeId>,
    /// When records last arrived before there was any such node.
    copied_at: Option<Instant>,
    /// What keeps the gate closed, other than the copy.
    obstacle: Option<String>,
}

impl JoinGate {
    /// A gate that [`crate::Control::until_joined`] opens.
    #[must_use]
    pub fn closed() -> Self {
        Self {
            is_closed: watch::Sender::new(true),
            ..Self::default()
        }
    }

    /// Like [`Self::closed`], for a node that had users, bans or ACL rules before it was part of a cluster.
    #[must_use]
    pub fn closed_with_users() -> Self {
        Self {
            has_users: true,
            ..Self::closed()
        }
    }

    /// See [`Self::closed_with_users`].
    pub(crate) const fn has_users(&self) -> bool {
        self.has_users
    }

    /// Like [`Self::closed`], but no time limit opens it: the node has lost users, bans or rules.
    #[must_use]
    pub fn closed_until_copied() -> Self {
        Self {
            needs_copy: true,
            ..Self::closed()
        }
    }

    /// Whether it must stay closed until another node has sent its database.
    pub(crate) fn awaits_copy(&self) -> bool {
        self.needs_copy && self.sources().is_empty()
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub(crate) fn open(&self) {
        self.is_closed.send_replace(false);
    }

    pub(crate) async fn until_open(&self) {
        // Cannot fail: `self` owns the sender.
        _ = self.is_closed.subscribe().wait_for(|it| !it).await;
    }

    /// Records that the users, bans and rules of `node` have arrived.
    pub(crate) fn add_source(&self, node: NodeId) {
        locked(&self.progress).sources.insert(node);
    }

    /// The nodes whose data has arrived.
    pub(crate) fn sources(&self) -> BTreeSet<NodeId> {
        locked(&self.progress).sources.clone()
    }

    /// Records that another node has sent a batch.
    pub(crate) fn note_progress(&self) {
        let mut progress = locked(&self.progress);
        if progress.sources.is_empty() {
            progress.copied_at = Some(Instant::now());
        }
    }

    /// When the first copy last made progress.
    pub(crate) fn copied_at(&self) -> Option<Instant> {
        locked(&self.progress).copied_at
    }

    /// Records what keeps the gate closed, and returns whether that is new.
    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) -> bool {
        let mut progress = locked(&self.progress);
        let is_new = progress.obstacle != obstacle;
        progress.obstacle = obstacle;
        is_new
    }

    /// What keeps the gate closed, other than the copy.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let obstacle = locked(&self.progress).obstacle.clone();
        obstacle.filter(|_| self.is_closed())
    }

    /// Returns `rest` if the gate is open, and otherwise a policy that refuses every connection.
    pub(super) fn wrap(&self, rest: Arc<dyn Access>) -> Arc<dyn Access> {
        if self.is_closed() {
            Arc::new(Unavailable(rest))
        } else {
            rest
        }
    }
}

/// Refuses every connection. The inner policy still authorizes stored sessions.
#[derive(Debug)]
struct Unavailable(Arc<dyn Access>);

impl AclRules for Unavailable {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.0.permit(principal, action)
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.0.permit_source(principal, action)
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        self.0.evaluate(principal, action)
    }
}

impl Access for Unavailable {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Refuse(ReasonCode::ServerUnavailable)
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.0.disconnect_reason(principal, now)
    }

    fn may_filter(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.0.may_filter(principal, action)
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        self.0.rule_changes()
    }

    fn permits_all(&self) -> bool {
        self.0.permits_all()
    }

    fn authenticates_usernames(&self) -> bool {
        self.0.authenticates_usernames()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.0.has_own_chain(listener)
    }
}
