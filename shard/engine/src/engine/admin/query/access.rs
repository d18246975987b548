//! The identities and subscriptions of connected clients, against which the control plane tests an ACL.

use shard_topics::SubscriptionId;

use super::{LOOKUP_COST, PageBuilder, QueryHandler};
use crate::access::AclRequest;
use crate::clients::Placeholders;
use crate::interface::{AccessView, ListCursor, ListPage, OwnedPrincipal, PageRequest};
use crate::key::SessionKey;
use crate::routing::text_as_indexed;

impl QueryHandler<'_> {
    /// Lists connected clients. A request for one client gets only its first page.
    pub(super) fn list_access(
        &self,
        request: &PageRequest<Option<Box<str>>>,
    ) -> ListPage<AccessView> {
        let mut builder = PageBuilder::new(request);
        if let Some(client) = &request.filter {
            if let Some(key) = self.clients.find(client) {
                self.add_access_row(key, 0, &mut builder);
            }
            return builder.page;
        }
        let (from, mut next) = (request.from, request.from.session);
        while let Some(key) = self.clients.sessions.key_from(next) {
            let session = key.index();
            let first = if session == from.session {
                from.subscription
            } else {
                0
            };
            let rest = if builder.is_full() {
                Some(first)
            } else {
                self.add_access_row(key, first, &mut builder)
            };
            if let Some(subscription) = rest {
                builder.page.next = Some(ListCursor {
                    session,
                    subscription,
                });
                break;
            }
            builder.work += LOOKUP_COST;
            next = session + 1;
        }
        builder.page
    }

    /// Adds a connected client with its subscriptions from `first` on, except denied ones. Returns the first subscription that did not fit.
    fn add_access_row(
        &self,
        key: SessionKey,
        first: u32,
        builder: &mut PageBuilder<AccessView>,
    ) -> Option<u32> {
        let session = self.clients.sessions.get(key)?;
        let connection = self.clients.connections.get(session.connection?)?;
        let placeholders = Placeholders {
            client: session.own_id(),
            username: session.username().unwrap_or(""),
            peer: connection.peer.into(),
            grant: session.grant(),
        };
        let automatic =
            self.clients
                .auto_subscription_filters(connection, &placeholders, session.mount());
        let ids = session.subscriptions.as_slice();
        let (mut subscriptions, mut rest) = (Vec::new(), None);
        for bits in &ids[ids.partition_point(|id| *id < first)..] {
            if builder.is_full() {
                rest = Some(*bits);
                break;
            }
            builder.work += 2 * LOOKUP_COST;
            let id = SubscriptionId::from_bits(*bits);
            let Some(subscription) = self.router.subscription(id, key) else {
                continue;
            };
            let text = text_as_indexed(self.router.index().target(id), &subscription);
            if !automatic.contains(&text) && !self.clients.filtered.is_denied(key, id) {
                let request = AclRequest::Subscribe {
                    filter: self.clients.acl_topic(key, &text).into(),
                    qos: subscription.qos,
                };
                subscriptions.push((request, id.group().is_none() && !subscription.exclusive));
            }
        }
        let who = session.who(connection, &self.clients.listeners);
        let (peer, grant) = (connection.peer.into(), session.shared_grant());
        let principal = OwnedPrincipal::new(&session.client, &who, peer, grant);
        builder.add_row(|| AccessView {
            principal,
            subscriptions,
        });
        rest
    }
}
