//! Publishes of the engine itself: wills, delayed messages, events, redispatched ones.
//!
//! They take the way of a client's publish; where that would hold the client's packet, these wait
//! here, each for itself.

mod retain;

use std::collections::VecDeque;
use std::sync::Arc;

use shard_table::{Key, Slab};
use shard_topics::{Pending, TopicKey};
use store_model::Operation;
use wire_message::{Instant, Message, TopicRef};

use crate::cluster::{InletKey, Stranded};
use crate::engine::Engine;
use crate::entry::Retaining;
use crate::key::ConnectionKey;
use crate::limits::{BACKLOG_MAX, PUMP_MESSAGES_MAX};
use crate::offer::Offer;
use crate::output::Outputs;
use crate::parcel::Parcel;
use crate::persist::{Once, Waits};
use crate::route::{HeldRoute, Routed, Scope, Waiter};
use crate::will::PendingWills;

/// Marks keys of the backlog's publishes.
#[derive(Debug)]
pub(crate) enum OfItem {}

pub(crate) type ItemKey = Key<OfItem>;

#[derive(Debug)]
struct Item {
    message: Arc<Message>,
    scope: Scope,
    /// Its retained message is stored, or it has none.
    stored: bool,
    /// What must be durable for that.
    waits: Waits,
    /// What is written down when everything it was for is durable.
    after: Vec<Operation>,
    route: Option<Box<HeldRoute>>,
    /// Present if no session may get it twice.
    once: Option<Once>,
    /// Present while it is still another client's.
    offer: Option<Box<Offer>>,
    /// Present while it is still to go to another node, which is away.
    stranded: Option<Stranded>,
    /// Since when its group has no member that is known.
    alone_since: Option<Instant>,
    /// Present if it is a will.
    will: Option<Retaining>,
}

/// Publishes of the engine itself.
#[derive(Debug)]
pub(crate) struct Backlog {
    items: Slab<Item, OfItem>,
    /// Those that may go on.
    ready: VecDeque<Turn>,
    /// Those that wait for room in a ring.
    blocked: Vec<Turn>,
    /// The wills among the items.
    pub(crate) wills: PendingWills,
}

/// What goes on when it may.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Turn {
    /// A connection that waited for its predecessor's will.
    Connection(ConnectionKey),
    /// The messages of another node.
    Inlet(InletKey),
    /// A publish of the engine itself.
    Item(ItemKey),
}

impl Backlog {
    pub(crate) fn new() -> Self {
        Self {
            items: Slab::new(),
            ready: VecDeque::new(),
            blocked: Vec::new(),
            wills: PendingWills::default(),
        }
    }

    /// Whether another publish may be added; those that can't be put off are added all the same.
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

    /// Adds a publish to all that want it; `after` is written down when it is durable there.
    pub(crate) fn push(&mut self, message: Arc<Message>, after: Vec<Operation>) -> ItemKey {
        let key = self.items.insert(Item::new(message, Scope::All, after));
        self.make_ready(key);
        key
    }

    /// Marks a publish as a will, which its client's next connection waits for.
    pub(crate) fn mark_will(&mut self, key: ItemKey, retaining: Retaining) {
        if let Some(item) = self.items.get_mut(key) {
            item.will = Some(retaining);
            self.wills.add(item.message.publisher());
        }
    }

    /// Takes out a publish that is done.
    fn finish(&mut self, key: ItemKey) -> Option<Item> {
        let item = self.items.remove(key)?;
        if item.will.is_some() {
            let held = self.wills.remove(item.message.publisher());
            self.ready.extend(held.map(Turn::Connection));
        }
        Some(item)
    }

    /// The same, for a message that no session may get twice; [`Self::make_ready`] must follow.
    pub(crate) fn push_once(
        &mut self,
        message: Arc<Message>,
        once: Once,
        after: Vec<Operation>,
    ) -> ItemKey {
        self.items.insert(Item {
            once: Some(once),
            ..Item::new(message, Scope::All, after)
        })
    }

    /// Adds a publish to one shared subscription.
    pub(crate) fn push_group(&mut self, message: Arc<Message>, group: u64, after: Vec<Operation>) {
        let key = self.items.insert(Item {
            stored: true,
            ..Item::new(message, Scope::Group(group), after)
        });
        self.make_ready(key);
    }

    /// The same for a delivery that stays where it is if nobody else is in the group.
    pub(crate) fn push_offer(&mut self, message: Arc<Message>, group: u64, offer: Offer) {
        let key = self.items.insert(Item {
            stored: true,
            offer: Some(Box::new(offer)),
            ..Item::new(message, Scope::Group(group), Vec::new())
        });
        self.make_ready(key);
    }

    /// The same for a message that stays on its way to a node if there is nobody else in the group.
    pub(crate) fn push_stranded(&mut self, message: Arc<Message>, stranded: Stranded) {
        let key = self.items.insert(Item {
            stored: true,
            stranded: Some(stranded),
            ..Item::new(message, Scope::Group(stranded.group), Vec::new())
        });
        self.make_ready(key);
    }

    /// Nothing keeps a publish back any more.
    pub(crate) fn make_ready(&mut self, key: ItemKey) {
        self.ready.push_back(Turn::Item(key));
    }

    /// The messages of another node may go on.
    pub(crate) fn wake(&mut self, key: InletKey) {
        self.ready.push_back(Turn::Inlet(key));
    }

    /// They go on when there is room, or the store has caught up.
    pub(crate) fn block(&mut self, key: InletKey) {
        self.blocked.push(Turn::Inlet(key));
    }

    /// What is known of a publish that no session may get twice.
    pub(crate) fn once(&mut self, key: ItemKey) -> Option<&mut Once> {
        self.items.get_mut(key)?.once.as_mut()
    }

    /// Takes out a publish that everybody has; what is to be written down for it. `None`: it is still
    /// to be retained.
    pub(crate) fn give_up(&mut self, key: ItemKey) -> Option<(Once, Vec<Operation>)> {
        self.items.get(key).filter(|item| item.stored)?;
        let item = self.finish(key)?;
        Some((item.once?, item.after))
    }
}

impl Item {
    fn new(message: Arc<Message>, scope: Scope, after: Vec<Operation>) -> Self {
        Self {
            stored: !message.retain(),
            message,
            scope,
            waits: Waits::NONE,
            after,
            route: None,
            once: None,
            offer: None,
            stranded: None,
            alone_since: None,
            will: None,
        }
    }
}

impl Engine {
    /// Publishes in the engine's own name, unless the backlog is full: then the message is dropped
    /// and counted.
    pub(crate) fn publish_own(&mut self, message: Arc<Message>) {
        if self.backlog.has_room() {
            self.backlog.push(message, Vec::new());
        } else {
            self.clients.counters.messages_dropped += 1;
            self.clients.counters.messages_dropped_backlog_full += 1;
        }
    }

    /// Takes the engine's own publishes on as far as they go, within a budget.
    pub(crate) fn run_backlog(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..PUMP_MESSAGES_MAX {
            let Some(turn) = self.backlog.ready.pop_front() else {
                return;
            };
            match turn {
                Turn::Connection(key) => self.resume_behind_will(key, out),
                Turn::Inlet(key) => self.run_inlet(key, now, out),
                Turn::Item(key) => self.run_item(key, now, out),
            }
        }
    }

    /// Lets those go on that waited for room.
    pub(crate) fn unblock_backlog(&mut self) {
        let blocked = core::mem::take(&mut self.backlog.blocked);
        self.backlog.ready.extend(blocked);
    }

    /// Publishes that could go on now.
    #[inline]
    pub(crate) fn ready_backlog(&self) -> usize {
        self.backlog.ready.len()
    }

    fn run_item(&mut self, key: ItemKey, now: Instant, out: &mut Outputs) {
        if self.is_settling_in(now) {
            self.backlog.blocked.push(Turn::Item(key));
            return;
        }
        let Some(item) = self.backlog.items.get_mut(key) else {
            return;
        };
        let message = Arc::clone(&item.message);
        let (scope, route) = (item.scope, item.route.take());
        if !item.stored && !self.retain_item(key, now, out) {
            return;
        }
        if scope != Scope::All && route.is_none() && !self.place.epochs.is_alone() {
            // Whatever was known led to members that have gone. One shard alone knows its own.
            self.ask_route(&message.topic().to_owned(), Waiter::Item(key), true, out);
            return;
        }
        let pending = route.as_ref().map(|held| &held.pending);
        if !self.is_free(key, pending) {
            return;
        }
        if let (Scope::Group(group), Some(route)) = (scope, pending)
            && self.waits_for_member(key, group, route, now)
        {
            return;
        }
        let mut parcel = Parcel::shared(&message, now);
        let once = self.backlog.once(key).cloned();
        parcel.taking = once.as_ref().map(|once| Box::new(once.taking(self, now)));
        // What is removed for it goes into the batch in which it is stored.
        self.clients.journal.begin();
        match self.route(&mut parcel, route.as_deref(), scope, now, out) {
            Routed::Sent(any, mut waits) => {
                if let Some(item) = self.backlog.finish(key) {
                    let after = match once {
                        Some(once) => once.with_receipts(item.after, &waits, self),
                        None => item.after,
                    };
                    waits.join(&item.waits);
                    self.write_after(waits, after);
                }
                self.note_published(message.topic(), any);
            }
            Routed::NoRoom(_) | Routed::Behind => {
                if let Some(item) = self.backlog.items.get_mut(key) {
                    item.route = route;
                    self.backlog.blocked.push(Turn::Item(key));
                }
            }
            Routed::Unknown => {
                let topic = message.topic().to_owned();
                self.ask_route(&topic, Waiter::Item(key), false, out);
            }
        }
    }

    /// A publish of the engine's own is on its way, to `any` or to nobody.
    fn note_published(&mut self, topic: TopicRef<'_>, any: bool) {
        let is_system = topic.as_str().starts_with("$SYS/");
        // What the broker says about itself is no loss if nobody listens.
        self.count_published(any || is_system);
        if is_system {
            // Most of these topics name a client, and are published on once in its life; a remembered
            // route for each would cost more than the client itself.
            self.routes.forget(TopicKey::new(topic, self.place.seed));
        }
    }

    /// Whether a publish is no other client's delivery, or not any more. Otherwise it is forgotten.
    fn is_free(&mut self, key: ItemKey, route: Option<&Pending>) -> bool {
        let Some(item) = self.backlog.items.get_mut(key) else {
            return false;
        };
        if let Some(stranded) = item.stranded.take() {
            let is_free = self.inherits(stranded, route);
            if is_free {
                self.clients.counters.delivery_redispatched += 1;
            } else {
                self.backlog.items.remove(key);
            }
            return is_free;
        }
        let (Scope::Group(group), Some(offer)) = (item.scope, item.offer.take()) else {
            return true;
        };
        let message = Arc::clone(&item.message);
        let is_wanted = self.has_other_member(group, route);
        let after = is_wanted.then(|| self.clients.part_with(&offer, &message));
        let item = self.backlog.items.get_mut(key);
        if let (Some(after), Some(item)) = (after.flatten(), item) {
            item.after = after;
            self.clients.counters.delivery_redispatched += 1;
            return true;
        }
        self.backlog.items.remove(key);
        false
    }

    /// Since when nobody is known to whom a publish could go, which is so now.
    pub(crate) fn alone_since(&mut self, key: ItemKey, now: Instant) -> Option<Instant> {
        let item = self.backlog.items.get_mut(key)?;
        Some(*item.alone_since.get_or_insert(now))
    }

    /// The owners have told an item's route.
    pub(crate) fn item_routed(&mut self, key: ItemKey, route: Box<HeldRoute>) {
        if let Some(item) = self.backlog.items.get_mut(key) {
            item.route = Some(route);
            self.backlog.make_ready(key);
        }
    }

    /// Counts a publish, and whether anybody wanted it.
    pub(crate) fn count_published(&mut self, any: bool) {
        let counters = &mut self.clients.counters;
        counters.messages_publish += 1;
        if !any {
            counters.messages_dropped += 1;
            counters.messages_dropped_no_subscribers += 1;
        }
    }
}
