//! What holds for the shared subscriptions of a shard between turns.

use shard_topics::SubscriptionId;
use store_model::Number;

use super::{GroupBacklog, Holder};
use crate::clients::{Connections, Sessions};
use crate::key::SessionKey;
use crate::routing::Router;

impl GroupBacklog {
    /// Whether a page of the session's queue is being read for a group.
    pub(crate) fn is_reading(&self, session: Number) -> bool {
        self.reads.has_page(session)
    }

    /// Asserts that members agree with their sessions, and that every held message has an owner that will pass it on.
    pub(crate) fn check_invariants(
        &self,
        sessions: &Sessions,
        connections: &Connections,
        router: &Router,
    ) {
        check_members(sessions, connections, router);
        self.holders.check_invariants();
        for holder in self.holders.all() {
            let exists = match holder {
                Holder::Ended(session) => self.keeps(session),
                Holder::Session(key) => sessions.contains(key),
            };
            assert!(exists, "{holder:?} holds messages, but has no queue");
        }
        for session in self.ended.keys() {
            assert!(
                self.reads.counts(*session)
                    || !self.holders.groups_of(Holder::Ended(*session)).is_empty(),
                "the queue of an ended session is moved or deleted"
            );
        }
    }
}

fn check_members(sessions: &Sessions, connections: &Connections, router: &Router) {
    for id in router.index().group_ids() {
        let group = router.index().group(id);
        for (position, member) in group.members().iter().enumerate() {
            let session = sessions.at(member.session.0);
            let (key, session) = session.expect("a member has a session");
            assert!(
                session
                    .subscriptions
                    .contains(SubscriptionId::from(id).to_bits()),
                "a member's session lists its subscription"
            );
            assert_eq!(
                member.online,
                position < group.online(),
                "online members come first"
            );
            assert!(
                member.online == session.connection.is_some()
                    || member.online && is_being_resumed(connections, key),
                "{} is online in its groups exactly while it is connected",
                session.client
            );
        }
    }
}

/// During a takeover, a member stays online until the new connection is accepted or closed.
fn is_being_resumed(connections: &Connections, key: SessionKey) -> bool {
    connections
        .iter()
        .filter_map(|(_, it)| it.pending.as_ref())
        .any(|it| it.resumed_session == Some(key))
}
