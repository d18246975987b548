//! The engine's side of `group_backlog.rs`: carrying its signals, and redispatching the pages that are requested.

use cluster_link::link::{Backlog, Rpc};
use shard_session::Delivery;
use shard_topics::GroupId;
use store_model::Answer;
use wire_message::{Instant, ShardId, TopicName};

use super::group_backlog::{Holder, PageRequest, Planned, PullStep, STEPS_MAX, Signal};
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::{InternalKey, SessionKey};
use crate::limits::{GROUP_BACKLOG_PAGE_BYTES_MAX, GROUP_BACKLOG_PAGE_MAX};
use crate::routing::RouteWaiter;

/// What a holder does when it is asked for a page.
enum Page {
    /// It has queued these publishes.
    Moved(Vec<InternalKey>),
    /// It reads its stored queue first.
    Reading,
    /// It may have a page soon.
    Busy,
    /// It has nothing to give.
    Empty,
}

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
            self.backlog_handler().handle_route(group, leaving, None);
        } else {
            self.query_route(topic, RouteWaiter::Backlog { group, leaving }, true, out);
        }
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
            self.answer_page_request(request, Signal::Page, now, out);
        }
        for one in planned {
            match one {
                Planned::Offer(to, group) => {
                    self.send_rpc(to, Rpc::Backlog(Signal::Page.reply(group)), now, out);
                }
                Planned::Page(request) => self.redispatch_page(request, now, out),
            }
        }
        for step in self.backlog_handler().poll_pulls() {
            self.send_pull_step(step, now, out);
        }
        for _ in 0..STEPS_MAX {
            let Some((group, topic)) = self.group_backlog.next_due(now) else {
                break;
            };
            self.find_members(group, &topic, 0, out);
        }
        self.backlog_handler().retry_measures(now);
        self.backlog_handler().rearm();
    }

    /// Handles a signal from a shard of any node, which may be this one.
    pub(crate) fn handle_backlog(
        &mut self,
        from: Address,
        frame: Backlog,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.stopping.has_begun() {
            return;
        }
        let group = frame.group;
        match (frame.is_request, Signal::of(&frame)) {
            (false, _) => {
                if let Some(step) = self.backlog_handler().handle_reply(from, frame) {
                    self.send_pull_step(step, now, out);
                }
            }
            (true, Signal::Page) => {
                let from = Some(from);
                self.redispatch_page(PageRequest { group, from }, now, out);
            }
            (true, Signal::Probe) if from.node.is_some() => self.probe_shards(group, now, out),
            (true, Signal::Probe) => self.backlog_handler().check_at(group, now),
            (true, Signal::Drained) => {}
        }
    }

    fn send_pull_step(&mut self, step: PullStep, now: Instant, out: &mut Outputs) {
        match step {
            PullStep::Request(to, frame) => self.send_rpc(to, Rpc::Backlog(frame), now, out),
            PullStep::Probe(group) => {
                for node in self.cluster.reached_nodes().iter().map(Some) {
                    let (shard, probe) = (ShardId(0), Signal::Probe.request(group));
                    self.send_rpc(Address { node, shard }, Rpc::Backlog(probe), now, out);
                }
                self.probe_shards(group, now, out);
            }
        }
    }

    fn probe_shards(&mut self, group: u64, now: Instant, out: &mut Outputs) {
        for shard in (0..=u8::MAX).map(ShardId).take(self.info.shards) {
            let probe = Rpc::Backlog(Signal::Probe.request(group));
            self.send_rpc(Address { node: None, shard }, probe, now, out);
        }
    }

    fn answer_page_request(
        &mut self,
        request: PageRequest,
        signal: Signal,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(to) = request.from {
            self.send_rpc(to, Rpc::Backlog(signal.reply(request.group)), now, out);
        } else if signal == Signal::Page {
            self.backlog_handler().check_at(request.group, now);
        }
    }

    /// Redispatches a page of the next holder that has one.
    fn redispatch_page(&mut self, request: PageRequest, now: Instant, out: &mut Outputs) {
        let journal = self.clients.store.journal();
        if self.internal.len() >= GROUP_BACKLOG_PAGE_MAX
            || journal.is_congested()
            || journal.is_on() && !journal.can_write()
            || !self.cluster.is_routing_groups()
        {
            return self.backlog_handler().answer_later(request, None);
        }
        let holders = self.group_backlog.holder_count(request.group);
        let mut has_more = holders > STEPS_MAX;
        for _ in 0..holders.min(STEPS_MAX) {
            let Some(holder) = self.backlog_handler().next_holder(request) else {
                break;
            };
            match self.take_page(request, holder, now, out) {
                Page::Moved(items) => return self.direct_page(request, &items),
                Page::Reading => return,
                Page::Busy => has_more = true,
                Page::Empty => {}
            }
        }
        if has_more {
            self.backlog_handler().answer_later(request, None);
        } else {
            self.answer_page_request(request, Signal::Drained, now, out);
        }
    }

    fn take_page(
        &mut self,
        request: PageRequest,
        holder: Holder,
        now: Instant,
        out: &mut Outputs,
    ) -> Page {
        let session = match holder {
            Holder::Ended(session) => session,
            Holder::Session(key) if self.clients.sessions.connection_of(key).is_some() => {
                return self.take_from_connected(request, key, now, out);
            }
            Holder::Session(key) => match self.clients.sessions.stored(key) {
                Some(session) => session,
                None => return self.take_from_memory(request.group, key),
            },
        };
        if self.backlog_handler().start_read(request, holder, session) {
            Page::Reading
        } else {
            Page::Busy
        }
    }

    /// Takes what a connected client has not been sent: up to half of it while it is a member.
    fn take_from_connected(
        &mut self,
        PageRequest { group, from }: PageRequest,
        key: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Page {
        let id = self.router.index().group_by_hash(group);
        let own = id.and_then(|id| self.router.subscription(id.into(), key));
        let mut count = GROUP_BACKLOG_PAGE_MAX;
        // A page that nobody has requested is for a queue, whose consumers are no members.
        if own.is_some() && from.is_some() {
            if self.backlog_handler().is_pinned(group) {
                return Page::Empty;
            }
            let queued = self.clients.sessions.get(key).map_or(0, |it| it.queued().0);
            count = count.min(usize::try_from(queued.div_ceil(2)).unwrap_or(usize::MAX));
        }
        let items = self.take_queued(group, key, count);
        if !items.is_empty() {
            if let Some(session) = self.clients.sessions.get_mut(key) {
                session.outbound.postpone_growth(now);
            }
            // A congested connection would not read its next page.
            self.clients.prefetch_page(key);
            self.pump(key, now, out);
            Page::Moved(items)
        } else if self
            .clients
            .sessions
            .disk_of(key)
            .is_some_and(|it| it.is_reading_page)
        {
            Page::Busy
        } else {
            Page::Empty
        }
    }

    /// Takes a page from an offline member that is not stored. The first page is what it has not acknowledged.
    fn take_from_memory(&mut self, group: u64, key: SessionKey) -> Page {
        let mut items = self.redispatch_sent(key, self.is_of_group(group));
        if items.is_empty() {
            items = self.take_queued(group, key, GROUP_BACKLOG_PAGE_MAX);
        }
        self.clients.backpressure.recheck(key);
        if items.is_empty() {
            self.backlog_handler().release(group, Holder::Session(key));
        }
        Page::Moved(items)
    }

    fn is_of_group(&self, group: u64) -> impl Fn(&Delivery) -> bool + use<> {
        let id = self.router.index().group_by_hash(group);
        move |delivery| match delivery.group() {
            Some(bits) => id.map(GroupId::to_bits) == Some(bits),
            None => delivery.former_group() == Some(group),
        }
    }

    /// Redispatches up to `count` of a group's oldest deliveries in a session's memory.
    fn take_queued(&mut self, group: u64, key: SessionKey, mut count: usize) -> Vec<InternalKey> {
        let (is_of_group, mut bytes) = (self.is_of_group(group), 0);
        self.redispatch_queued(key, |delivery| {
            let is_taken =
                count > 0 && bytes < GROUP_BACKLOG_PAGE_BYTES_MAX && is_of_group(delivery);
            if is_taken {
                count -= 1;
                bytes += delivery.message().cost_bytes();
            }
            is_taken
        })
    }

    /// Sends a page's publishes towards the shard that has asked, and answers it once they are routed.
    fn direct_page(&mut self, request: PageRequest, items: &[InternalKey]) {
        if let Some(Address { node, shard }) = request.from
            && !self.backlog_handler().is_pinned(request.group)
        {
            let to = node.map_or(shard, |peer| {
                shard_topics::node_shard(peer, self.info.shards)
            });
            for key in items {
                self.internal.set_destination(*key, to);
            }
        }
        self.backlog_handler()
            .answer_later(request, items.last().copied());
    }

    /// Redispatches the page that the store has read.
    pub(crate) fn group_backlog_read(
        &mut self,
        id: u64,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(page) = self.backlog_handler().handle_read(id, answer) else {
            return;
        };
        let request = page.request;
        match page.messages {
            // The next periodic offer leads to a retry.
            None => self.answer_page_request(request, Signal::Drained, now, out),
            Some(messages) if messages.is_empty() => {
                self.answer_page_request(request, Signal::Page, now, out);
            }
            Some(messages) => {
                let items = messages.into_iter();
                let items =
                    items.map(|(it, entry)| self.redispatch(it, request.group, Some(entry)));
                let items: Vec<_> = items.collect();
                self.direct_page(request, &items);
            }
        }
    }
}
