//! The signals between holders and members, and the pages that are requested.

use cluster_link::link::Backlog;
use shard_session::Delivery;
use shard_topics::GroupId;
use store_model::Answer;
use wire_message::ShardId;

use super::{BacklogHandler, Holder, PageRequest, PullStep, STEPS_MAX, Signal, Taken};
use crate::interface::Address;
use crate::key::{InternalKey, SessionKey};
use crate::limits::{GROUP_BACKLOG_PAGE_BYTES_MAX, GROUP_BACKLOG_PAGE_MAX};

/// What the engine must do next for a backlog.
#[derive(Debug)]
pub(crate) enum BacklogStep {
    /// Send a signal to a shard of any node, which may be this one.
    Send(Address, Backlog),
    /// Send a probe to every shard of this node, and perhaps to the other nodes.
    Probe { frame: Backlog, is_for_nodes: bool },
    /// Call [`BacklogHandler::take_page`].
    TakePage(PageRequest),
    /// Redispatch a page, refill the window of the connected session that it is taken from, and call
    /// [`BacklogHandler::direct_page`].
    Redispatch(PageRequest, Vec<Taken>, Option<SessionKey>),
}

/// What a holder does when it is asked for a page.
enum Page {
    /// It gives up these messages. A connected session is named.
    Taken(Vec<Taken>, Option<SessionKey>),
    /// It reads its stored queue first.
    Reading,
    /// It may have a page soon.
    Busy,
    /// It has nothing to give.
    Empty,
}

impl From<PullStep> for BacklogStep {
    fn from(step: PullStep) -> Self {
        match step {
            PullStep::Request(to, frame) => Self::Send(to, frame),
            PullStep::Probe(group) => Self::Probe {
                frame: Signal::Probe.request(group),
                is_for_nodes: true,
            },
        }
    }
}

impl BacklogHandler<'_> {
    /// Handles a signal from a shard of any node, which may be this one.
    pub(crate) fn handle_signal(&mut self, from: Address, frame: Backlog) -> Option<BacklogStep> {
        let group = frame.group;
        match (frame.is_request, Signal::of(&frame)) {
            (false, _) => {
                self.group_backlog.pulls.handle_reply(from, frame);
                let step = self.step(group);
                self.rearm();
                step.map(Into::into)
            }
            (true, Signal::Page) => {
                let from = Some(from);
                Some(BacklogStep::TakePage(PageRequest { group, from }))
            }
            (true, Signal::Probe) if from.node.is_some() => Some(BacklogStep::Probe {
                frame: Signal::Probe.request(group),
                is_for_nodes: false,
            }),
            (true, Signal::Probe) => {
                self.check_now(group);
                None
            }
            (true, Signal::Drained) => None,
        }
    }

    /// Gives the next pulls their turns.
    pub(crate) fn poll_pulls(&mut self) -> Vec<BacklogStep> {
        let groups = self.group_backlog.pulls.next_groups().into_iter();
        groups
            .filter_map(|it| Some(self.step(it)?.into()))
            .collect()
    }

    /// Goes on after a page: offers the next one, or checks the group again if no member has asked for it.
    pub(crate) fn offer_next(&mut self, request: PageRequest) -> Option<BacklogStep> {
        if request.from.is_none() {
            self.check_now(request.group);
        }
        request.answer(Signal::Page)
    }

    /// Takes a page from the next holder that has one. `can_route` is whether the engine can route it now.
    pub(crate) fn take_page(
        &mut self,
        request: PageRequest,
        can_route: bool,
    ) -> Option<BacklogStep> {
        let journal = self.store.journal();
        if !can_route || journal.is_congested() || journal.is_on() && !journal.can_write() {
            self.answer_later(request, None);
            return None;
        }
        let holders = self.group_backlog.holders.count(request.group);
        let mut has_more = holders > STEPS_MAX;
        for _ in 0..holders.min(STEPS_MAX) {
            let Some(holder) = self.next_holder(request) else {
                break;
            };
            match self.ask_holder(request, holder) {
                Page::Taken(page, from) => {
                    return Some(BacklogStep::Redispatch(request, page, from));
                }
                Page::Reading => return None,
                Page::Busy => has_more = true,
                Page::Empty => {}
            }
        }
        if has_more {
            self.answer_later(request, None);
            return None;
        }
        request.answer(Signal::Drained)
    }

    /// Handles the store's answer to a read of a holder's queue.
    pub(crate) fn handle_answer(&mut self, id: u64, answer: Answer) -> Option<BacklogStep> {
        let page = self.handle_read(id, answer)?;
        match page.messages {
            // The next periodic offer leads to a retry.
            None => page.request.answer(Signal::Drained),
            Some(messages) if messages.is_empty() => self.offer_next(page.request),
            Some(messages) => Some(BacklogStep::Redispatch(page.request, messages, None)),
        }
    }

    /// Answers a request once `last`, the last publish of its page, is routed. Returns the shard or node that the page is for.
    pub(crate) fn direct_page(
        &mut self,
        request: PageRequest,
        last: Option<InternalKey>,
    ) -> Option<ShardId> {
        self.answer_later(request, last);
        let Address { node, shard } = request.from.filter(|_| !self.is_pinned(request.group))?;
        Some(node.map_or(shard, |peer| {
            shard_topics::node_shard(peer, self.info.shards)
        }))
    }

    fn ask_holder(&mut self, request: PageRequest, holder: Holder) -> Page {
        let session = match holder {
            Holder::Ended(session) => session,
            Holder::Session(key) if self.sessions.connection_of(key).is_some() => {
                return self.take_from_connected(request, key);
            }
            Holder::Session(key) => match self.sessions.stored(key) {
                Some(session) => session,
                None => return self.take_from_memory(request.group, key),
            },
        };
        if self.start_read(request, holder, session) {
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
    ) -> Page {
        let id = self.router.index().group_by_hash(group);
        let own = id.and_then(|id| self.router.subscription(id.into(), key));
        let mut count = GROUP_BACKLOG_PAGE_MAX;
        // A page that nobody has requested is for a queue, whose consumers are no members.
        if own.is_some() && from.is_some() {
            if self.is_pinned(group) {
                return Page::Empty;
            }
            let queued = self.sessions.get(key).map_or(0, |it| it.queued().0);
            count = count.min(usize::try_from(queued.div_ceil(2)).unwrap_or(usize::MAX));
        }
        let page = self.take_oldest(group, key, count);
        if !page.is_empty() {
            if let Some(session) = self.sessions.get_mut(key) {
                session.outbound.postpone_growth(self.now);
            }
            Page::Taken(page, Some(key))
        } else if self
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
        let mut page = self.take_sent(key, self.is_of_group(group));
        if page.is_empty() {
            page = self.take_oldest(group, key, GROUP_BACKLOG_PAGE_MAX);
        }
        self.backpressure.recheck(key);
        if page.is_empty() {
            self.release(group, Holder::Session(key));
        }
        Page::Taken(page, None)
    }

    fn is_of_group(&self, group: u64) -> impl Fn(&Delivery) -> bool + use<> {
        let id = self.router.index().group_by_hash(group);
        move |delivery| match delivery.group() {
            Some(bits) => id.map(GroupId::to_bits) == Some(bits),
            None => delivery.former_group() == Some(group),
        }
    }

    /// Takes up to `count` of a group's oldest deliveries in a session's memory.
    fn take_oldest(&mut self, group: u64, key: SessionKey, mut count: usize) -> Vec<Taken> {
        let (is_of_group, mut bytes) = (self.is_of_group(group), 0);
        self.take_queued(key, |delivery| {
            let is_taken =
                count > 0 && bytes < GROUP_BACKLOG_PAGE_BYTES_MAX && is_of_group(delivery);
            if is_taken {
                count -= 1;
                bytes += delivery.message().cost_bytes();
            }
            is_taken
        })
    }
}

impl PageRequest {
    fn answer(self, signal: Signal) -> Option<BacklogStep> {
        Some(BacklogStep::Send(self.from?, signal.reply(self.group)))
    }
}
