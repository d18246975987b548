//! The identities and subscriptions of connected clients, against which the control plane tests an ACL.

use shard_topics::SubscriptionId;

use super::{FAR, QueryHandler, Search};
use crate::access::AclRequest;
use crate::clients::Placeholders;
use crate::engine::events::text_as_indexed;
use crate::interface::{AccessView, ListCursor, ListPage, OwnedPrincipal, PageRequest};
use crate::key::SessionKey;

impl QueryHandler<'_> {
    /// Lists connected clients. A request for one client gets only its first page.
    pub(super) fn list_access(
        &self,
        request: &PageRequest<Option<Box<str>>>,
    ) -> ListPage<AccessView> {
        let mut search = Search::new(request);
        if let Some(client) = &request.filter {
            if let Some(key) = self.clients.find(client) {
                self.add_access_row(key, 0, &mut search);
            }
            return search.part;
        }
        let (from, mut next) = (request.from, request.from.session);
        while let Some(key) = self.clients.sessions.key_from(next) {
            let session = key.index();
            let first = if session == from.session {
                from.subscription
            } else {
                0
            };
            let rest = if search.is_over() {
                Some(first)
            } else {
                self.add_access_row(key, first, &mut search)
            };
            if let Some(subscription) = rest {
                search.part.next = Some(ListCursor {
                    session,
                    subscription,
                });
                break;
            }
            search.work += FAR;
            next = session + 1;
        }
        search.part
    }

    /// Adds a connected client with its subscriptions from `first` on. Returns the first subscription that did not fit.
    fn add_access_row(
        &self,
        key: SessionKey,
        first: u32,
        search: &mut Search<AccessView>,
    ) -> Option<u32> {
        let session = self.clients.sessions.get(key)?;
        let connection = self.clients.connections.get(session.connection?)?;
        let placeholders = Placeholders {
            client: session.own_id(),
            username: session.username().unwrap_or(""),
            peer: connection.peer.into(),
            grant: session.grant(),
        };
        let automatic = self
            .clients
            .automatic_filters(&placeholders, session.mount());
        let ids = session.subscriptions.as_slice();
        let (mut subscriptions, mut rest) = (Vec::new(), None);
        for bits in &ids[ids.partition_point(|id| *id < first)..] {
            if search.is_over() {
                rest = Some(*bits);
                break;
            }
            search.work += 2 * FAR;
            let id = SubscriptionId::from_bits(*bits);
            let Some(subscription) = self.router.subscription(id, key) else {
                continue;
            };
            let text = text_as_indexed(self.router.index().target(id), &subscription);
            if !automatic.contains(&text) {
                subscriptions.push(AclRequest::Subscribe {
                    filter: self.clients.visible(key, &text).into(),
                    qos: subscription.qos,
                });
            }
        }
        let who = session.who(connection, &self.clients.listeners);
        let (peer, grant) = (connection.peer.into(), session.shared_grant());
        let principal = OwnedPrincipal::new(&session.client, &who, peer, grant);
        search.found(|| AccessView {
            principal,
            subscriptions,
        });
        rest
    }
}
