//! Asking the owners of a topic's keys for its route.

use shard_topics::{PendingRoute, Route, RouteQuery, TopicKey};
use wire_message::{ShardId, TopicName};

use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::cluster::ShardEvent;
use crate::interface::{Outputs, RingMessage};
use crate::key::ConnectionKey;
use crate::routing::{PinnedRoute, Request, Resolving, RouteWaiter};

impl Engine {
    /// Queries the owners of a topic's keys for its route, and notifies `waiter` when all have
    /// replied.
    ///
    /// With `fresh`, a query in progress is not joined and no cached filters are used, so the route reflects all that
    /// this shard has sent to the owners. Without remote owners, `waiter` is notified immediately.
    pub(crate) fn query_route(
        &mut self,
        topic: &TopicName,
        waiter: RouteWaiter,
        fresh: bool,
        out: &mut Outputs,
    ) {
        self.clients.counters.route_misses += 1;
        if !fresh && let Some(resolving) = self.rings.requests_mut().resolving_mut(topic.as_str()) {
            resolving.later.push(waiter);
            return;
        }
        let key = TopicKey::new(topic.as_ref(), self.info.seed);
        let mut pending = self.router.begin_resolving(key, &self.info);
        if !fresh {
            self.router.apply_cached_filters(key, &mut pending);
        }
        self.resolve(topic, pending, vec![waiter], !fresh, out);
    }

    fn resolve(
        &mut self,
        topic: &TopicName,
        pending: PendingRoute,
        first: Vec<RouteWaiter>,
        is_joinable: bool,
        out: &mut Outputs,
    ) {
        let owners = *pending.owners();
        let barriers = self.cluster.barriers_passed();
        let resolving = Resolving {
            topic: topic.clone(),
            pinned: PinnedRoute { pending, barriers },
            first,
            later: Vec::new(),
        };
        if owners.is_empty() {
            self.resolved(resolving, out);
            return;
        }
        let requests = self.rings.requests_mut();
        let key = requests.insert_resolving(topic.as_str(), resolving, is_joinable);
        let topic = TopicKey::new(topic.as_ref(), self.info.seed);
        for owner in owners.iter() {
            let id = self.rings.register(Request::Route(key));
            let mut query = Box::<RouteQuery>::default();
            self.router.add_to_query(&mut query, owner, 0, topic);
            self.rings
                .push(owner, RingMessage::RouteQuery(id, query), out);
        }
    }

    /// Merges one owner's reply into a route query.
    pub(crate) fn route_answered(
        &mut self,
        from: ShardId,
        key: crate::routing::ResolvingKey,
        route: Route,
        out: &mut Outputs,
    ) {
        let Some(resolving) = self.rings.requests_mut().resolving_by_key(key) else {
            unreachable!("a route query exists until every owner has replied");
        };
        if resolving.pinned.pending.merge(from, route) {
            let resolving = self.rings.requests_mut().remove_resolving(key);
            self.resolved(resolving, out);
        }
    }

    /// Caches a resolved route and notifies its waiters.
    fn resolved(&mut self, resolving: Resolving, out: &mut Outputs) {
        let Resolving {
            topic,
            pinned,
            first,
            later,
        } = resolving;
        let key = TopicKey::new(topic.as_ref(), self.info.seed);
        let (routes, index) = self.router.routes_mut();
        routes.store(key, pinned.pending.clone(), index);
        let current = pinned
            .pending
            .is_current(&self.info.versions, self.router.interest());
        for waiter in first {
            self.send_route(waiter, &pinned, out);
        }
        if current {
            for waiter in later {
                self.send_route(waiter, &pinned, out);
            }
        } else if !later.is_empty() {
            let pending = self.router.begin_resolving(key, &self.info);
            self.resolve(&topic, pending, later, true, out);
        }
    }

    /// Resumes a connection once it has the routes of its front packet and of those behind it.
    pub(crate) fn resume_if_routed(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let pending = self.clients.pending(key).filter(|it| it.route.is_some());
        if pending.is_some_and(|it| it.prefetch.as_ref().is_none_or(|it| it.awaited == 0)) {
            self.clients.resume(key, Wait::Route, out);
        }
    }

    fn send_route(&mut self, waiter: RouteWaiter, pinned: &PinnedRoute, out: &mut Outputs) {
        match waiter {
            RouteWaiter::Backlog { group, leaving } => {
                self.members_found(group, leaving, pinned);
            }
            RouteWaiter::Connection(key) => {
                if let Some(connection) = self.clients.connections.get_mut(key) {
                    connection.pending_mut().route = Some(Box::new(pinned.clone()));
                }
                self.resume_if_routed(key, out);
            }
            RouteWaiter::Group { group, serial } => {
                self.internal.group_routed(group, serial, pinned);
            }
            RouteWaiter::InboundLink(key) => {
                self.shard_event(ShardEvent::LinkRouted(key, pinned), self.clients.now, out);
            }
            RouteWaiter::Internal(key) => self.item_routed(key, Box::new(pinned.clone())),
            RouteWaiter::Retransmission => self.shard_event(
                ShardEvent::RetransmissionRouted(pinned),
                self.clients.now,
                out,
            ),
        }
    }
}
