//! What the engine keeps of one session: a small entry, with boxes for what few need.

use std::sync::Arc;

use shard_session::{Inbound, Outbound, Queue, SessionExpiry, Subscriptions, Will};
use shard_topics::{Mark, SubscriptionId};
use store_model::Number;
use wire_message::{ClientId, Instant, PublisherId};

use crate::access::{Grant, Granted, Who};
use crate::connection::Connection;
use crate::control::{Asker, Wish};
use crate::feed::Feeds;
use crate::key::ConnectionKey;
use crate::listeners::Listeners;
use crate::persist::Disk;
use crate::settings::Zone;
use crate::tenant::Seat;

/// One session, with or without a connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client: ClientId,
    /// The connection of its client, if it is there.
    pub(crate) connection: Option<ConnectionKey>,
    /// The client's name in the messages it publishes.
    pub(crate) publisher: PublisherId,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) outbound: Outbound,
    pub(crate) queue: Queue,
    pub(crate) inbound: Inbound,
    /// What only some clients have, if this one has any of it.
    pub(crate) rare: Option<Box<Rare>>,
    /// What a stored session has on the disk that is not in memory.
    pub(crate) disk: Option<Box<Disk>>,
    /// Its number in the store; zero: it is not stored.
    pub(crate) number: Number,
    /// When the next timer of the session fires, if one is armed.
    pub(crate) armed: Instant,
    /// When the connection was lost; meaningless while there is one.
    pub(crate) detached_at: Instant,
    pub(crate) expiry: SessionExpiry,
    /// How its subscriptions are marked at the owners of their filters: as it was when the
    /// session began, for it must be unmarked the same way.
    pub(crate) mark: Mark,
    /// Whose limits hold for it: those of the listener that its client came through last.
    pub(crate) zone: Zone,
    /// It is of an earlier run and its state is still to be read.
    pub(crate) unread: bool,
}

/// What only some clients have.
#[derive(Debug, Default)]
pub(crate) struct Rare {
    /// Retained messages on their way to new subscriptions.
    feeds: Option<Box<Feeds>>,
    will: Option<Box<Will>>,
    /// Who has left it to be published later, and as what, for rules that change until then.
    author: Option<Box<(Asker, Wish)>>,
    /// Of the client that is connected; one that comes back tells it anew.
    identity: Identity,
}

/// Who a client says it is, beside its id.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    /// User name.
    pub(crate) username: Option<Box<str>>,
    /// What stands before the client's topics in the broker; empty: nothing.
    pub(crate) mount: Box<str>,
    /// What its authentication brought.
    pub(crate) grant: Granted,
}

impl Identity {
    /// Whether there is nothing to keep.
    fn is_empty(&self) -> bool {
        self.username.is_none() && self.mount.is_empty() && self.grant.more.is_none()
    }
}

impl Session {
    /// Whether it is in the store.
    pub(crate) const fn is_stored(&self) -> bool {
        self.number.0 != 0
    }

    /// Whether nothing stands before a message that comes now.
    pub(crate) fn is_drained(&self) -> bool {
        self.queue.is_empty() && self.disk.as_ref().is_none_or(|disk| !disk.more)
    }

    /// What stands before the client's topics in the broker; empty: nothing.
    pub(crate) fn mount(&self) -> &str {
        self.rare.as_ref().map_or("", |rare| &rare.identity.mount)
    }

    /// The user name.
    pub(crate) fn username(&self) -> Option<&str> {
        self.rare.as_ref()?.identity.username.as_deref()
    }

    /// What the client's authentication brought, if anything.
    pub(crate) fn grant(&self) -> Option<&Grant> {
        self.shared_grant().map(|grant| &**grant)
    }

    /// The same, for those who keep it.
    pub(crate) fn shared_grant(&self) -> Option<&Arc<Grant>> {
        self.rare.as_ref()?.identity.grant.more.as_ref()
    }

    /// The client's place among those of its tenant, if it has one.
    pub(crate) fn seat(&self) -> Option<&Seat> {
        self.grant()?.tenant.as_deref()
    }

    /// Tells the client's tenant how many subscriptions it has.
    pub(crate) fn tell_tenant(&self) {
        if let Some(seat) = self.seat() {
            seat.set_subscriptions(self.subscriptions.len());
        }
    }

    /// Whether the client has proved to be the user that it calls itself.
    pub(crate) fn is_user(&self) -> bool {
        let rare = self.rare.as_ref();
        rare.is_some_and(|rare| rare.identity.grant.is_user)
    }

    /// The user that the client has proved to be.
    pub(crate) fn user(&self) -> Option<&str> {
        self.username().filter(|_| self.is_user())
    }

    /// The client as rules see it.
    pub(crate) fn who<'a>(&'a self, connection: &Connection, listeners: &'a Listeners) -> Who<'a> {
        let listener = listeners.of(connection.listener);
        Who {
            client: self.client.as_str(),
            username: self.username(),
            is_user: self.is_user(),
            address: connection.peer.ip(),
            listener: &listener.name,
            zone: listeners.zone_name(connection.zone),
            grant: self.grant(),
        }
    }

    /// Takes note of who the client is; [`Identity::default`]: it is gone, or has not said.
    pub(crate) fn set_identity(&mut self, identity: Identity) {
        if self.rare.is_some() || !identity.is_empty() {
            self.rare.get_or_insert_default().identity = identity;
            self.tidy_rare();
        }
    }

    /// Takes note of what the client has proved anew.
    pub(crate) fn set_grant(&mut self, grant: Granted) {
        self.rare.get_or_insert_default().identity.grant = grant;
        self.tidy_rare();
    }

    pub(crate) fn will(&self) -> Option<&Will> {
        self.rare.as_ref()?.will.as_deref()
    }

    pub(crate) fn will_mut(&mut self) -> Option<&mut Will> {
        self.rare.as_mut()?.will.as_deref_mut()
    }

    pub(crate) fn set_will(&mut self, will: Box<Will>) {
        self.rare.get_or_insert_default().will = Some(will);
    }

    /// Takes the will away from the client.
    pub(crate) fn take_will(&mut self) -> Option<Box<Will>> {
        let rare = self.rare.as_mut()?;
        rare.author = None;
        let will = rare.will.take();
        self.tidy_rare();
        will
    }

    /// Whose the will is if the client is gone, and what it wants by it.
    pub(crate) fn author(&self) -> Option<&(Asker, Wish)> {
        self.rare.as_ref()?.author.as_deref()
    }

    /// The client is gone, and its will is still to be published.
    pub(crate) fn set_author(&mut self, asker: Asker, wish: Wish) {
        self.rare.get_or_insert_default().author = Some(Box::new((asker, wish)));
    }

    /// Retained messages on their way to new subscriptions.
    pub(crate) fn feeds_mut(&mut self) -> Option<&mut Feeds> {
        self.rare.as_mut()?.feeds.as_deref_mut()
    }

    /// The same, made if there are none.
    pub(crate) fn feeds_or_default(&mut self) -> &mut Feeds {
        let rare = self.rare.get_or_insert_default();
        rare.feeds.get_or_insert_default()
    }

    /// Whether retained messages are still to be sent for a subscription, and are part of the session's state.
    pub(crate) fn owes_retained(&self, id: SubscriptionId) -> bool {
        let feeds = self.rare.as_ref().and_then(|rare| rare.feeds.as_ref());
        feeds.is_some_and(|feeds| feeds.owe(id))
    }

    /// Whether there are any.
    pub(crate) fn is_fed(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.feeds.is_some())
    }

    /// All retained messages are out.
    pub(crate) fn end_feeds(&mut self) {
        if let Some(rare) = self.rare.as_mut() {
            rare.feeds = None;
            self.tidy_rare();
        }
    }

    /// Gives the memory back of what nothing is left of.
    fn tidy_rare(&mut self) {
        let is_empty =
            |rare: &Rare| rare.feeds.is_none() && rare.will.is_none() && rare.identity.is_empty();
        if self.rare.as_deref().is_some_and(is_empty) {
            self.rare = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_small() {
        assert!(size_of::<Session>() <= 136, "{}", size_of::<Session>());
    }
}
