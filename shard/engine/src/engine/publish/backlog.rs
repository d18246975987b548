//! Calls [`GroupBacklog`](crate::group_backlog::GroupBacklog), and performs its steps.

use cluster_link::link::Rpc;
use wire_message::{Instant, ShardId, TopicName};

use crate::engine::Engine;
use crate::group_backlog::{BacklogStep, Members, STEPS_MAX};
use crate::interface::{Address, Outputs};
use crate::limits::GROUP_BACKLOG_PAGE_MAX;
use crate::routing::{PinnedRoute, RouteWaiter};

impl Engine {
    /// Looks up the members of a group that matches `topic`, of which `leaving` end right afterwards.
    pub(super) fn find_members(
        &mut self,
        group: u64,
        topic: &TopicName,
        leaving: u32,
        out: &mut Outputs,
    ) {
        if self.info.versions.is_alone() {
            let members = self.backlog_handler().local_members(group);
            self.backlog_handler()
                .handle_members(group, leaving, members);
        } else {
            self.query_route(topic, RouteWaiter::Backlog { group, leaving }, true, out);
        }
    }

    /// Handles the route that [`Self::find_members`] has queried.
    pub(super) fn members_found(&mut self, group: u64, leaving: u32, route: &PinnedRoute) {
        let mut members = Members {
            is_complete: self.cluster.lists_all_groups(route, self.clients.now),
            ..Members::default()
        };
        let groups = route.pending.route().groups.iter();
        for one in groups
            .filter(|it| it.hash == group)
            .flat_map(|it| &it.shards)
        {
            members.count += one.online + one.offline;
            if one.online > 0 {
                members
                    .connected
                    .extend(self.cluster.addresses_of(one.shard));
            }
        }
        self.backlog_handler()
            .handle_members(group, leaving, members);
    }

    pub(crate) fn group_backlog_timer(&mut self, now: Instant, out: &mut Outputs) {
        let planned = self.group_backlog.timer_fired(now);
        if self.stopping.has_begun() {
            return;
        }
        for request in self
            .group_backlog
            .take_routed(|key| self.internal.contains(key))
        {
            let step = self.backlog_handler().offer_next(request);
            self.perform_backlog_steps(step, now, out);
        }
        self.perform_backlog_steps(planned, now, out);
        let pulls = self.backlog_handler().poll_pulls();
        self.perform_backlog_steps(pulls, now, out);
        for _ in 0..STEPS_MAX {
            let Some((group, topic)) = self.group_backlog.next_due(now) else {
                break;
            };
            self.find_members(group, &topic, 0, out);
        }
        self.backlog_handler().retry_measures(now);
        self.backlog_handler().rearm();
    }

    pub(crate) fn perform_backlog_steps(
        &mut self,
        steps: impl IntoIterator<Item = BacklogStep>,
        now: Instant,
        out: &mut Outputs,
    ) {
        for step in steps {
            match step {
                BacklogStep::Send(to, frame) => self.send_rpc(to, Rpc::Backlog(frame), now, out),
                BacklogStep::Probe {
                    frame,
                    is_for_nodes,
                } => {
                    let nodes = self.cluster.reached_nodes().iter().filter(|_| is_for_nodes);
                    let shards = (0..=u8::MAX).take(self.info.shards);
                    let all = nodes
                        .map(|it| (Some(it), 0))
                        .chain(shards.map(|it| (None, it)));
                    for (node, shard) in all {
                        let shard = ShardId(shard);
                        self.send_rpc(Address { node, shard }, Rpc::Backlog(frame), now, out);
                    }
                }
                BacklogStep::TakePage(request) => {
                    let can_route = self.internal.len() < GROUP_BACKLOG_PAGE_MAX
                        && self.cluster.is_routing_groups();
                    let next = self.backlog_handler().take_page(request, can_route);
                    self.perform_backlog_steps(next, now, out);
                }
                BacklogStep::Redispatch(request, page, from) => {
                    let items: Vec<_> = page.into_iter().map(|it| self.redispatch(it)).collect();
                    if let Some(key) = from {
                        // A congested connection would not read its next page.
                        self.clients.prefetch_page(key);
                        self.pump(key, now, out);
                    }
                    if let Some(to) = self
                        .backlog_handler()
                        .direct_page(request, items.last().copied())
                    {
                        for item in items {
                            self.internal.set_destination(item, to);
                        }
                    }
                }
            }
        }
    }
}
