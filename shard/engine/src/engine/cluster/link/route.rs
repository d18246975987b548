//! Routing a message from another node to the sessions of this node only.

use shard_topics::{GroupRoute, Lookup, PendingRoute, Route, TopicKey};
use wire_message::{Instant, ShardSet};

use crate::engine::Engine;
use crate::engine::publish::{Routed, Scope};
use crate::interface::Outputs;
use crate::routing::Envelope;

/// Which of this node's sessions a message is for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalScope<'a> {
    /// For ordinary subscriptions.
    pub(crate) plain: bool,
    /// For one member of each of these shared subscriptions, by their hashes.
    pub(crate) groups: &'a [u64],
}

impl Engine {
    /// Routes a message to all its destinations on this node or to none.
    ///
    /// `pinned` is the result of a route query for this message.
    pub(in crate::engine::cluster) fn route_locally(
        &mut self,
        envelope: &mut Envelope<'_>,
        pinned: Option<&PendingRoute>,
        scope: &LocalScope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Routed {
        let key = TopicKey::new(envelope.message().topic, self.info.seed);
        let mut matches = self.router.take_matches();
        let shards = self.info.shards;
        let restrict = |route: &Route| scope.restrict(route, shards);
        let route = if let Some(pinned) = pinned {
            matches.extend_from_slice(self.router.local_matches(key));
            Some(restrict(pinned.route()))
        } else {
            match self.router.lookup(key, &self.info) {
                Lookup::Ask(_) => None,
                Lookup::Known { route, local } => {
                    matches.extend_from_slice(local);
                    Some(restrict(route))
                }
            }
        };
        let routed = route.map_or(Routed::Unknown, |mut route| {
            self.cluster.add_missing_groups(scope.groups, &mut route);
            self.send_on_route(envelope, &route, &matches, Scope::All, now, out)
        });
        self.router.return_matches(matches);
        routed
    }
}

impl LocalScope<'_> {
    /// Restricts a route to this scope and the local shards.
    fn restrict(&self, route: &Route, shards: usize) -> Route {
        let on_node = |set: &ShardSet| {
            let set = set.iter().filter(|shard| shard.index() < shards);
            set.collect::<ShardSet>()
        };
        let groups = route.groups.iter();
        let groups = groups.filter(|group| self.groups.contains(&group.hash));
        let groups = groups.filter_map(|group| {
            let members = group.shards.iter().copied();
            let members = members.filter(|members| members.shard.index() < shards);
            let local = GroupRoute {
                shards: members.collect(),
                ..group.clone()
            };
            (!local.shards.is_empty()).then_some(local)
        });
        Route {
            shards: on_node(if self.plain {
                &route.shards
            } else {
                &ShardSet::EMPTY
            }),
            persistent: on_node(if self.plain {
                &route.persistent
            } else {
                &ShardSet::EMPTY
            }),
            groups: groups.collect(),
        }
    }
}
