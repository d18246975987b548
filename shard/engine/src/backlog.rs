//! Publishes of the engine itself: wills, delayed messages, events, redispatched ones.
//!
//! They take the way of a client's publish; where that would hold the client's packet, these wait
//! here, each for itself.

mod retain;
mod run;

use std::collections::VecDeque;
use std::sync::Arc;

use shard_table::{Key, Slab};
use store_model::Operation;
use wire_message::{Instant, Message};

use crate::cluster::{InletKey, Stranded};
use crate::entry::Retaining;
use crate::key::ConnectionKey;
use crate::limits::BACKLOG_MAX;
use crate::offer::Offer;
use crate::persist::{Once, Waits};
use crate::route::{HeldRoute, Scope};
use crate::rules::{Job, Publisher};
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
    /// The client whose will it is, if rules may ask.
    author: Option<Arc<Publisher>>,
    /// Present if a rule republishes it.
    job: Option<Box<Job>>,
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

    /// Names the client of a will for rules.
    pub(crate) fn set_author(&mut self, key: ItemKey, author: Arc<Publisher>) {
        if let Some(item) = self.items.get_mut(key) {
            item.author = Some(author);
        }
    }

    /// Adds the next message of a job, which goes on when that is routed.
    pub(crate) fn push_job(&mut self, message: Arc<Message>, job: Box<Job>) {
        let key = self.items.insert(Item {
            job: Some(job),
            ..Item::new(message, Scope::All, Vec::new())
        });
        self.make_ready(key);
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
            author: None,
            job: None,
        }
    }
}
