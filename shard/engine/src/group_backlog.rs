//! Work stealing in shared subscriptions: what waits for an offline, ended or slow member goes to one that has room.
//!
//! A shard whose sessions hold a group's messages offers them to the shards with connected members. Such a shard
//! requests a page when one of its members has room. The holder redispatches the page towards that shard, and then
//! offers the next. Offers are repeated, so any signal may be lost.

mod ended;
mod holders;
mod invariants;
mod pages;
mod pulls;
mod stored;
mod take;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::link::Backlog;
use shard_topics::{GroupId, Member, Strategy};
use store_model::{GroupEntries, Number};
use wire_message::{Instant, Message, TopicName};

use self::ended::EndedSession;
use self::holders::{HeldGroup, Holder, Holders};
use self::pulls::{PullStep, Pulls};
use self::stored::BacklogReads;
use crate::catalog::Catalog;
use crate::clients::{Backpressure, Connections, Gaps, Sessions, TimerId, Timers};
use crate::interface::Address;
use crate::key::{InternalKey, SessionKey};
use crate::metrics::Counters;
use crate::persistence::Persistence;
use crate::routing::Router;
use crate::settings::{Settings, ShardInfo};

pub(crate) use self::pages::BacklogStep;
pub(crate) use self::take::{Taken, is_memory_only};

/// How long messages wait before they are offered, so that a short burst is shared by the strategy alone.
const START_DELAY: Duration = Duration::from_millis(100);

/// The polling interval while a page is being routed, or no member has room.
const PAUSE: Duration = Duration::from_millis(8);

/// The interval at which an offer is repeated, and the timeout of a request.
const OFFER_INTERVAL: Duration = Duration::from_secs(1);

/// The interval at which a group without connected members is checked, in case a probe was lost.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum number of groups, holders or members visited in one call. The next call continues with the others.
pub(crate) const STEPS_MAX: usize = 64;

/// The number of ended sessions whose messages wait for a member with room. With more, they move without waiting.
const ENDED_WAITING_MAX: usize = 64;

/// What a [`Backlog`] frame says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Signal {
    /// A request: a member has connected.
    Probe,
    /// As a request: redispatch a page. As a reply: a page is on offer.
    Page,
    /// Nothing is on offer.
    Drained,
}

impl Signal {
    const fn code(self) -> u32 {
        match self {
            Self::Probe => 0,
            Self::Page => u32::MAX,
            Self::Drained => u32::MAX - 1,
        }
    }

    fn of(frame: &Backlog) -> Self {
        let mut known = [Self::Page, Self::Drained].into_iter();
        known
            .find(|it| it.code() == frame.member)
            .unwrap_or(Self::Probe)
    }

    const fn reply(self, group: u64) -> Backlog {
        Backlog {
            is_request: false,
            group,
            shard: 0,
            member: self.code(),
            after: None,
        }
    }

    const fn request(self, group: u64) -> Backlog {
        Backlog {
            is_request: true,
            ..self.reply(group)
        }
    }
}

/// A page that is to be redispatched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageRequest {
    group: u64,
    /// The shard with a member that has room. `None` moves the messages to any member, or to the group's queue.
    from: Option<Address>,
}

/// The members of a group.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(crate) count: u32,
    /// The shards where some may be connected.
    pub(crate) connected: Vec<Address>,
    /// Whether there can be no others.
    pub(crate) is_complete: bool,
}

/// Both sides of the protocol on one shard.
#[derive(Debug, Default)]
pub(crate) struct GroupBacklog {
    holders: Holders,
    pulls: Pulls,
    ended: BTreeMap<Number, EndedSession>,
    reads: BacklogReads,
    /// Requests that are answered once the last publish of their page is routed: at most one per group and shard.
    unanswered: BTreeMap<PageRequest, Option<InternalKey>>,
    /// Requests that this shard makes of itself, and offers, for the next timeout.
    planned: Vec<BacklogStep>,
    timer: Option<Instant>,
}

impl GroupBacklog {
    /// Whether a member on this shard is taking over messages.
    pub(crate) fn is_pulling(&self) -> bool {
        !self.pulls.is_empty()
    }

    /// Begins a timeout, and returns the work that was planned for it.
    pub(crate) fn timer_fired(&mut self, now: Instant) -> Vec<BacklogStep> {
        self.timer.take_if(|due| *due <= now);
        core::mem::take(&mut self.planned)
    }

    /// Takes the requests whose pages have been routed.
    pub(crate) fn take_routed(
        &mut self,
        is_waiting: impl Fn(InternalKey) -> bool,
    ) -> Vec<PageRequest> {
        let mut routed = Vec::new();
        self.unanswered.retain(|request, last| {
            let waits = last.is_some_and(&is_waiting);
            routed.extend((!waits).then_some(*request));
            waits
        });
        routed
    }

    /// The next group whose route is to be queried, with a topic that it matches.
    pub(crate) fn next_due(&mut self, now: Instant) -> Option<(u64, TopicName)> {
        self.holders.next_due(now, now + IDLE_INTERVAL)
    }
}

/// Tracks who holds a group's messages and who has room, and reads stored queues.
pub(crate) struct BacklogHandler<'a> {
    pub(crate) group_backlog: &'a mut GroupBacklog,
    pub(crate) sessions: &'a mut Sessions,
    pub(crate) connections: &'a Connections,
    /// The number of messages in all queues.
    pub(crate) queued: &'a mut u64,
    pub(crate) backpressure: &'a mut Backpressure,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) counters: &'a mut Counters,
    pub(crate) gaps: &'a mut Gaps,
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Instant,
    pub(crate) router: &'a Router,
    pub(crate) info: &'a ShardInfo,
}

impl BacklogHandler<'_> {
    /// Records that a member may hold messages of a group.
    pub(crate) fn hold(&mut self, key: SessionKey, id: GroupId) {
        let (group, now) = (self.router.index().group(id).hash(), self.now);
        let mut is_first = self.add_holder(group, Holder::Session(key), None);
        if let Some(session) = self.sessions.get_mut(key)
            && session.queued().0 == 1
        {
            // Other members get their chance before its window grows.
            session.outbound.postpone_growth(now);
            is_first = true;
        }
        if is_first {
            self.check_at(group, now + START_DELAY);
        }
    }

    /// Offers at once all that a session has of any group, in memory or on the disk.
    pub(crate) fn hold_pending(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let (holder, limits) = (
            Holder::Session(key),
            &self.settings.zone(session.zone).queue,
        );
        let sent = session.outbound.group_deliveries().map(|(_, it)| it);
        let mut found = BTreeMap::new();
        for delivery in sent.chain(session.queue.iter(limits)) {
            if let Some(group) = self.router.group_of(delivery) {
                found
                    .entry(group)
                    .or_insert_with(|| delivery.message().topic().to_owned());
            }
        }
        for (group, topic) in &found {
            self.add_holder(*group, holder, Some(topic));
        }
        for group in self.group_backlog.holders.groups_of(holder) {
            self.check_now(group);
        }
    }

    /// Records what a recovered session's queue holds. The session may have left these groups.
    pub(crate) fn hold_recovered(&mut self, key: SessionKey, groups: &[GroupEntries]) {
        if self.sessions.contains(key) {
            self.hold_entries(Holder::Session(key), groups);
        }
        if let Some(disk) = self.sessions.disk_of(key) {
            disk.needs_search |= groups.iter().any(|it| it.begun > 0);
        }
    }

    /// Makes the owner of a queue a holder of the groups whose entries can move. Returns false if there are none.
    fn hold_entries(&mut self, holder: Holder, groups: &[GroupEntries]) -> bool {
        let mut is_held = false;
        for entries in groups.iter().filter(|it| it.movable > 0) {
            self.add_holder(entries.group, holder, Some(&entries.topic));
            self.check_at(entries.group, self.now + START_DELAY);
            is_held = true;
        }
        is_held
    }

    /// Records a change of a holder's queue, and returns whether the holder is new. Unless the group has a member on this shard,
    /// it needs a `topic` that the group matches.
    fn add_holder(&mut self, group: u64, holder: Holder, topic: Option<&TopicName>) -> bool {
        let (index, holders) = (self.router.index(), &mut self.group_backlog.holders);
        if holders.mark_changed(group, holder) {
            return false;
        }
        if let Some(id) = index.group_by_hash(group) {
            holders.insert(group, index.target(id.into()), holder);
        } else if let Some(topic) = topic {
            holders.insert_unnamed(group, topic, holder);
        }
        true
    }

    /// Offers what waits here for a group without delay.
    pub(crate) fn check_now(&mut self, group: u64) {
        self.check_at(group, self.now);
    }

    /// The hash of the queue that has taken the name of a group, if there is one.
    fn adopter_of(&self, group: u64) -> Option<u64> {
        let (index, catalog) = (self.router.index(), self.catalog);
        catalog.names().next()?;
        let held = self.group_backlog.holders.group(group);
        let own = || Some(index.target(index.group_by_hash(group)?.into()));
        match held.and_then(HeldGroup::target).or_else(own) {
            Some(target) => catalog.queue_hash(target, self.info.seed),
            None => catalog.queue_of(group).map(|_| group),
        }
    }

    /// Asks all shards for offers after a member has connected or subscribed.
    pub(crate) fn pull(&mut self, group: GroupId) {
        let group = self.router.index().group(group).hash();
        let due = self.now + START_DELAY;
        self.group_backlog.pulls.probe(group, due);
        self.arm_timer(due);
    }

    /// The same for all groups, because a change of leaders has disconnected members.
    pub(crate) fn pull_all(&mut self) {
        let index = self.router.index();
        let online = index.group_ids().filter(|id| index.group(*id).online() > 0);
        for group in online.collect::<Vec<_>>() {
            self.pull(group);
        }
    }

    /// Queries a group's route at `due` at the latest, if messages of it wait here.
    fn check_at(&mut self, group: u64, due: Instant) {
        if self.group_backlog.holders.schedule(group, due) {
            self.arm_timer(due);
        }
    }

    /// Offers a group's messages to its connected members. `leaving` of the `members` have ended since.
    pub(crate) fn handle_members(&mut self, group: u64, leaving: u32, members: Members) {
        let (now, connected) = (self.now, members.connected);
        let has_ended = members.count <= leaving;
        let is_adopted = has_ended && self.adopter_of(group).is_some();
        if has_ended && !is_adopted && members.is_complete {
            return self.release_ended(group);
        }
        self.release_drained(group);
        let backlog = &mut *self.group_backlog;
        let Some(first) = backlog.holders.first(group) else {
            return;
        };
        let must_move = connected.is_empty() || backlog.ended.len() > ENDED_WAITING_MAX;
        if is_adopted || must_move && matches!(first, Holder::Ended(_)) {
            let request = PageRequest { group, from: None };
            backlog.planned.push(BacklogStep::TakePage(request));
        } else if connected.is_empty() {
            return;
        }
        let offers = connected
            .into_iter()
            .map(|to| BacklogStep::Send(to, Signal::Page.reply(group)));
        backlog.planned.extend(offers);
        self.arm_timer(now);
        self.check_at(group, now + OFFER_INTERVAL);
    }

    /// A group's members on this shard.
    pub(crate) fn local_members(&self, group: u64) -> Members {
        let (index, shard) = (self.router.index(), self.info.shard);
        // The consumers of a queue are no members.
        let id = index
            .group_by_hash(group)
            .filter(|_| self.adopter_of(group).is_none());
        let group = id.map(|id| index.group(id));
        let count = group.map_or(0, |it| it.members().len());
        let here = group
            .filter(|it| it.online() > 0)
            .map(|_| Address { node: None, shard });
        Members {
            count: u32::try_from(count).unwrap_or(u32::MAX),
            connected: here.into_iter().collect(),
            is_complete: true,
        }
    }

    /// The hash of the queue that has replaced a group and stores the message's topic, or else that of the group.
    pub(crate) fn group_or_queue(&self, group: u64, message: &Message) -> u64 {
        let stores_topic = |hash: &u64| {
            let queue = self
                .catalog
                .queue_of(*hash)
                .and_then(|it| self.catalog.find(it));
            queue.is_some_and(|it| it.filter.as_ref().matches(message.topic()))
        };
        self.adopter_of(group).filter(stores_topic).unwrap_or(group)
    }

    /// Forgets a group's holders up to the first that still may hold something.
    fn release_drained(&mut self, group: u64) {
        while let Some(holder @ Holder::Session(key)) = self.group_backlog.holders.first(group)
            && !may_hold(self.sessions, key)
        {
            self.release(group, holder);
        }
    }

    /// The next holder to take a page from, round robin. A page that no member has requested is of an ended session, or for a queue.
    fn next_holder(&mut self, request: PageRequest) -> Option<Holder> {
        if request.from.is_none() && self.adopter_of(request.group).is_none() {
            let first = self.group_backlog.holders.first(request.group);
            return first.filter(|it| matches!(it, Holder::Ended(_)));
        }
        loop {
            let holder = self.group_backlog.holders.next(request.group)?;
            match holder {
                Holder::Session(key) if !may_hold(self.sessions, key) => {
                    self.release(request.group, holder);
                }
                Holder::Ended(_) | Holder::Session(_) => return Some(holder),
            }
        }
    }

    /// Records that a holder has no more messages of a group.
    fn release(&mut self, group: u64, holder: Holder) {
        self.group_backlog.holders.remove(group, holder);
        if let Holder::Ended(session) = holder
            && self.group_backlog.holders.groups_of(holder).is_empty()
        {
            self.measure_remainder(session);
        }
    }

    /// Whether the strategy of a group, whose messages wait here, ties each message to one member.
    fn is_pinned(&self, group: u64) -> bool {
        let held = self.group_backlog.holders.group(group);
        let name = held.and_then(HeldGroup::name);
        name.is_some_and(|it| self.settings.shared.strategy_of(it).pins())
    }

    /// Answers a request after a pause, and not before the publish `last` is routed.
    fn answer_later(&mut self, request: PageRequest, last: Option<InternalKey>) {
        let awaited = self.group_backlog.unanswered.entry(request).or_default();
        *awaited = last.or(*awaited);
        self.arm_timer(self.now + PAUSE);
    }

    fn step(&mut self, group: u64) -> Option<PullStep> {
        let members = online_members(self.router, group);
        let has_room =
            |position: usize| load(self.sessions, self.connections, &members[position]) == 0;
        self.group_backlog
            .pulls
            .step(group, members.len(), has_room, self.now)
    }

    /// The member for which a page was requested, if less waits for it than for the `picked` one.
    pub(crate) fn prefer_idle(&self, group: u64, strategy: Strategy, picked: Member) -> Member {
        let position = self.group_backlog.pulls.receiver(group);
        let receiver = position.and_then(|it| online_members(self.router, group).get(it));
        let load = |member: &Member| load(self.sessions, self.connections, member);
        let is_better = |it: &&Member| load(it) < load(&picked);
        *receiver
            .filter(|_| !strategy.pins())
            .filter(is_better)
            .unwrap_or(&picked)
    }

    /// Arms the timer for whatever is due next.
    pub(crate) fn rearm(&mut self) {
        let (backlog, soon) = (&*self.group_backlog, self.now + PAUSE);
        let retry = backlog.reads.next_retry();
        if backlog.is_pulling() || !backlog.unanswered.is_empty() {
            self.arm_timer(soon);
        } else if let Some(due) = backlog.holders.earliest().into_iter().chain(retry).min() {
            self.arm_timer(due.max(soon));
        }
    }

    fn arm_timer(&mut self, due: Instant) {
        if self.group_backlog.timer.is_none_or(|armed| due < armed) {
            self.group_backlog.timer = Some(due);
            self.timers.schedule(due, TimerId::GroupBacklog);
        }
    }
}

/// Whether a session has messages that could go to another member, if they are of a group.
fn may_hold(sessions: &Sessions, key: SessionKey) -> bool {
    sessions.get(key).is_some_and(|session| {
        !session.is_drained()
            || session.connection.is_none()
                && (session.never_loaded || !session.outbound.is_empty())
    })
}

fn online_members(router: &Router, group: u64) -> &[Member] {
    let group = router.index().group_by_hash(group);
    let group = group.map(|id| router.index().group(id));
    group.map_or(&[], |it| &it.members()[..it.online()])
}

/// Zero if a member would be sent a message at once, and otherwise one more than the length of its queue.
fn load(sessions: &Sessions, connections: &Connections, member: &Member) -> u64 {
    let session = sessions.at(member.session.0);
    let load = session.and_then(|(_, session)| {
        let is_congested = connections.get(session.connection?)?.congested;
        let has_room = session.is_drained() && session.outbound.has_room() && !is_congested;
        Some(if has_room { 0 } else { session.queued().0 + 1 })
    });
    load.unwrap_or(u64::MAX)
}
