//! Keeps clients out of a new node until it has the cluster's access settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::NodeId;
use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal,
};
use store_model::UnixMillis;
use tokio::sync::watch;
use wire_mqtt::ReasonCode;

/// Closed while a new node waits for the cluster's access settings. Clones share their state; the default is open.
#[derive(Clone, Debug, Default)]
pub struct JoinGate {
    /// While it is closed: the nodes whose users, bans and rules have arrived in full.
    sources: watch::Sender<Option<BTreeSet<NodeId>>>,
}

impl JoinGate {
    /// A gate that [`crate::Control::until_joined`] opens.
    #[must_use]
    pub fn closed() -> Self {
        let sources = watch::Sender::new(Some(BTreeSet::new()));
        Self { sources }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sources.borrow().is_some()
    }

    pub(crate) fn open(&self) {
        self.sources.send_replace(None);
    }

    pub(crate) async fn until_open(&self) {
        // Cannot fail: `self` owns the sender.
        _ = self.sources.subscribe().wait_for(Option::is_none).await;
    }

    /// Records that the users, bans and rules of `node` have arrived.
    pub(crate) fn add_source(&self, node: NodeId) {
        self.sources
            .send_if_modified(|sources| sources.as_mut().is_some_and(|it| it.insert(node)));
    }

    /// The IDs of the nodes whose data has arrived.
    pub(crate) fn sources(&self) -> Vec<String> {
        let sources = self.sources.borrow();
        sources.iter().flatten().map(ToString::to_string).collect()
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
