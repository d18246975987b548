//! The broker's own publishes: wills, delayed messages, events and redispatched messages.
//!
//! They take the path of a client's publish. Where that would park the packet, each waits here on its own.

mod group_routes;
mod retain;
mod run;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shard_table::Slab;
use store_model::{DelayedKey, Operation};
use wire_message::{Instant, Message, PublisherId, ShardId};

use self::group_routes::GroupRoutes;
use super::api::ApiRequests;
use super::job::Job;
use super::outbox::OutboxRecord;
use super::route::Scope;
use crate::clients::Clients;
use crate::engine::connect::PendingWills;
use crate::engine::storage::InternalDedup;
use crate::interface::Retaining;
use crate::key::{ConnectionKey, InboundLinkKey, InternalKey, OfInternal};
use crate::limits::BACKLOG_MAX;
use crate::metrics::Discard;
use crate::persistence::Watermarks;
use crate::routing::PinnedRoute;
use crate::rules::Publisher;

pub(crate) use self::retain::RetainHandler;
pub(super) use self::retain::read_mark;

#[derive(Debug)]
struct InternalPublish {
    message: Arc<Message>,
    scope: Scope,
    /// Whether the retain step is done or not needed.
    stored: bool,
    /// The watermarks of the retain step.
    waits: Watermarks,
    /// Operations to write once all deliveries are durable.
    after: Vec<Operation>,
    route: Option<Box<PinnedRoute>>,
    /// Deduplication state for QoS 2.
    dedup: Option<InternalDedup>,
    /// Shows which of the routes of its group are recent enough.
    serial: u64,
    /// The shard or node that has asked for this message of a shared subscription.
    destination: Option<ShardId>,
    /// What counts if that shared subscription has no member left.
    discard_reason: Discard,
    /// Present if it is a will.
    will: Option<Retaining>,
    /// The will's client, if rules are active.
    author: Option<Arc<Publisher>>,
    /// Present if a rule republishes it.
    job: Option<Box<Job>>,
    /// Present if it comes from an outbox.
    outbox_record: Option<OutboxRecord>,
}

/// Publishes of the engine itself.
#[derive(Debug)]
pub(crate) struct InternalPublishes {
    items: Slab<InternalPublish, OfInternal>,
    /// The items that a retained replay may have to wait for: not wills, which have no predecessor here, and not those in an
    /// outbox, which can wait for other nodes.
    retained: BTreeSet<InternalKey>,
    /// Work that is ready to run.
    ready: VecDeque<Ready>,
    /// Work waiting for ring space or the store.
    blocked: Vec<Ready>,
    /// The wills among the items.
    pub(crate) wills: PendingWills,
    pub(super) api: ApiRequests,
    group_routes: GroupRoutes,
}

/// Work that can continue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ready {
    /// A connection that waited for its predecessor's will.
    Connection(ConnectionKey),
    /// The messages of another node.
    InboundLink(InboundLinkKey),
    /// A publish of the engine itself.
    Item(InternalKey),
    /// Streams and their readers.
    Streams,
}

impl InternalPublishes {
    pub(crate) fn new() -> Self {
        Self {
            items: Slab::new(),
            retained: BTreeSet::new(),
            ready: VecDeque::new(),
            blocked: Vec::new(),
            wills: PendingWills::default(),
            api: ApiRequests::default(),
            group_routes: GroupRoutes::default(),
        }
    }

    /// Whether the queue is below its limit. Publishes that cannot be deferred ignore the limit.
    pub(crate) fn has_room(&self) -> bool {
        self.items.len() < BACKLOG_MAX
    }

    /// How many publishes wait.
    pub(crate) const fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether no publish waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// The publisher and arrival time of each retained message that a replay may have to wait for.
    pub(crate) fn unrouted_retained(&self) -> impl Iterator<Item = (PublisherId, Instant)> {
        let items = self.retained.iter().filter_map(|key| self.items.get(*key));
        items.map(|it| (it.message.publisher(), it.message.received_at()))
    }

    /// Queues a publish to all subscribers. `after` is written once the deliveries are durable.
    pub(crate) fn push(&mut self, message: Arc<Message>, after: Vec<Operation>) -> InternalKey {
        self.push_to(Scope::All, message, after)
    }

    /// The same for the subscriptions in `scope`.
    pub(crate) fn push_to(
        &mut self,
        scope: Scope,
        message: Arc<Message>,
        after: Vec<Operation>,
    ) -> InternalKey {
        self.push_ready(InternalPublish::new(message, scope, after))
    }

    /// Marks a publish as a will, which its client's next connection waits for.
    pub(crate) fn mark_will(&mut self, key: InternalKey, retaining: Retaining) {
        if let Some(item) = self.items.get_mut(key) {
            item.will = Some(retaining);
            self.retained.remove(&key);
            self.wills.add(item.message.publisher());
        }
    }

    /// Names the client of a will for rules.
    pub(crate) fn set_author(&mut self, key: InternalKey, author: Arc<Publisher>) {
        if let Some(item) = self.items.get_mut(key) {
            item.author = Some(author);
        }
    }

    /// Attaches a rule job that starts with this publish.
    pub(super) fn set_job(&mut self, key: InternalKey, job: Job) {
        if let Some(item) = self.items.get_mut(key) {
            item.job = Some(Box::new(job));
        }
    }

    /// Queues the next message of a job, which continues once it is routed.
    pub(super) fn push_job(&mut self, message: Arc<Message>, job: Box<Job>) {
        self.push_ready(InternalPublish {
            job: Some(job),
            ..InternalPublish::new(message, Scope::All, Vec::new())
        });
    }

    /// Adds an outbox record, which is deleted once its deliveries are confirmed. The caller must call [`Self::make_ready`].
    pub(crate) fn insert_record(
        &mut self,
        message: Arc<Message>,
        record: OutboxRecord,
        scope: Scope,
    ) -> InternalKey {
        let DelayedKey { due, number } = record.key;
        self.insert(InternalPublish {
            stored: !record.is_new() || !message.retain(),
            outbox_record: Some(record),
            ..InternalPublish::new(message, scope, vec![Operation::DropDelayed { due, number }])
        })
    }

    /// Makes a publish to a shared subscription prefer the members on one shard or node.
    pub(super) fn set_destination(&mut self, key: InternalKey, to: ShardId) {
        if let Some(item) = self.items.get_mut(key) {
            item.destination = Some(to);
        }
    }

    /// Records why a message of a shared subscription has left its member.
    pub(crate) fn set_discard_reason(&mut self, key: InternalKey, reason: Discard) {
        if let Some(item) = self.items.get_mut(key) {
            item.discard_reason = reason;
        }
    }

    pub(crate) fn contains(&self, key: InternalKey) -> bool {
        self.items.contains(key)
    }

    /// Drops a publish that has not been routed.
    pub(crate) fn cancel(&mut self, key: InternalKey) {
        self.finish(key);
    }

    /// Drops the waiting outputs of rules whose input its client would repeat, and returns those connections to close.
    pub(crate) fn void_rule_outputs(&mut self, clients: &Clients) -> Vec<ConnectionKey> {
        let (keys, publishers): (Vec<_>, Vec<_>) = self
            .items
            .iter()
            .filter_map(|(key, item)| Some((key, item.job.as_ref()?.repeating_publisher(clients)?)))
            .unzip();
        for key in keys {
            self.cancel(key);
        }
        publishers
    }

    fn insert(&mut self, mut item: InternalPublish) -> InternalKey {
        item.serial = self.group_routes.next_serial();
        let is_awaited =
            item.message.retain() && item.scope == Scope::All && item.outbox_record.is_none();
        let key = self.items.insert(item);
        if is_awaited {
            self.retained.insert(key);
        }
        key
    }

    fn push_ready(&mut self, item: InternalPublish) -> InternalKey {
        let key = self.insert(item);
        self.make_ready(key);
        key
    }

    /// Takes out a publish that is done.
    fn finish(&mut self, key: InternalKey) -> Option<InternalPublish> {
        let item = self.items.remove(key)?;
        if item.message.retain() {
            self.retained.remove(&key);
        }
        if item.will.is_some() {
            let held = self.wills.remove(item.message.publisher());
            self.ready.extend(held.map(Ready::Connection));
        }
        Some(item)
    }

    /// Like [`Self::push_to`], but the caller must call [`Self::make_ready`].
    pub(crate) fn insert_waiting(
        &mut self,
        scope: Scope,
        message: Arc<Message>,
        dedup: Option<InternalDedup>,
        after: Vec<Operation>,
    ) -> InternalKey {
        self.insert(InternalPublish {
            dedup,
            ..InternalPublish::new(message, scope, after)
        })
    }

    /// Takes the answer to a query for a group, which covers the publishes up to `serial`.
    pub(crate) fn group_routed(&mut self, group: u64, serial: u64, route: &PinnedRoute) {
        // In front, because they are older than the work that is ready.
        for key in self
            .group_routes
            .insert(group, serial, route)
            .into_iter()
            .rev()
        {
            self.ready.push_front(Ready::Item(key));
        }
    }

    /// Schedules a publish to run.
    pub(crate) fn make_ready(&mut self, key: InternalKey) {
        self.ready.push_back(Ready::Item(key));
    }

    /// Schedules the work of streams.
    pub(crate) fn wake_streams(&mut self) {
        self.ready.push_back(Ready::Streams);
    }

    /// Schedules an inbound link to run.
    pub(crate) fn wake(&mut self, key: InboundLinkKey) {
        self.ready.push_back(Ready::InboundLink(key));
    }

    /// Blocks an inbound link until there is ring space or the store catches up.
    pub(crate) fn block(&mut self, key: InboundLinkKey) {
        self.blocked.push(Ready::InboundLink(key));
    }

    /// The deduplication state of a publish.
    pub(crate) fn dedup(&mut self, key: InternalKey) -> Option<&mut InternalDedup> {
        self.items.get_mut(key)?.dedup.as_mut()
    }

    /// Removes a publish that is fully delivered and returns its cleanup. `None` if it still has to
    /// be retained.
    pub(crate) fn take_delivered(
        &mut self,
        key: InternalKey,
    ) -> Option<(InternalDedup, Vec<Operation>)> {
        self.items.get(key).filter(|item| item.stored)?;
        let item = self.finish(key)?;
        Some((item.dedup?, item.after))
    }
}

impl InternalPublish {
    fn new(message: Arc<Message>, scope: Scope, after: Vec<Operation>) -> Self {
        Self {
            stored: scope != Scope::All || !message.retain(),
            message,
            scope,
            waits: Watermarks::NONE,
            after,
            route: None,
            dedup: None,
            serial: 0,
            destination: None,
            discard_reason: Discard::SessionEnded,
            will: None,
            author: None,
            job: None,
            outbox_record: None,
        }
    }
}
