//! The state of one session: a small entry, with rarely needed parts boxed.

use std::sync::Arc;

use shard_session::{Inbound, Outbound, Queue, Record, SessionExpiry, Subscriptions, Will};
use shard_topics::{Mark, SubscriptionId};
use store_model::Number;
use wire_message::{ClientId, Instant, PublisherId};
use wire_mqtt::PacketId;

use super::connection::Connection;
use super::listeners::Listeners;
use super::retained_replay::RetainedReplays;
use crate::access::{AclRequest, Grant, Granted, Principal};
use crate::admission::TenantPermit;
use crate::interface::OwnedPrincipal;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::StoredState;
use crate::settings::Zone;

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
    pub(crate) extras: Option<Box<SessionExtras>>,
    /// What a stored session has on the disk that is not in memory.
    pub(crate) disk: Option<Box<StoredState>>,
    /// Its number in the store; zero: it is not stored.
    pub(crate) number: Number,
    /// When the next timer of the session fires, if one is armed.
    pub(crate) armed: Instant,
    /// When it began, or was loaded after a restart or a migration.
    pub(crate) created_at: Instant,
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

/// Session fields that few clients need, boxed.
#[derive(Debug, Default)]
pub(crate) struct SessionExtras {
    /// Retained messages on their way to new subscriptions.
    replays: Option<Box<RetainedReplays>>,
    will: Option<Box<Will>>,
    /// Who has left it to be published later, and as what, for rules that change until then.
    author: Option<Box<(OwnedPrincipal, AclRequest)>>,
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
        self.extras
            .as_ref()
            .map_or("", |extras| &extras.identity.mount)
    }

    /// The ID that the client knows itself by, while it is connected: without its tenant.
    pub(crate) fn own_id(&self) -> &str {
        Grant::own_id(self.grant(), self.client.as_str())
    }

    /// The user name.
    pub(crate) fn username(&self) -> Option<&str> {
        self.extras.as_ref()?.identity.username.as_deref()
    }

    /// What the client's authentication brought, if anything.
    pub(crate) fn grant(&self) -> Option<&Grant> {
        self.shared_grant().map(|grant| &**grant)
    }

    /// The same, for those who keep it.
    pub(crate) fn shared_grant(&self) -> Option<&Arc<Grant>> {
        self.extras.as_ref()?.identity.grant.more.as_ref()
    }

    /// The client's place among those of its tenant, if it has one.
    pub(crate) fn permit(&self) -> Option<&TenantPermit> {
        self.grant()?.tenant.as_deref()
    }

    /// Adds a subscription to its list, unless it is there.
    pub(crate) fn add_subscription(&mut self, id: SubscriptionId, is_wildcard: bool) {
        if self.subscriptions.add(id.to_bits()) && is_wildcard {
            self.subscriptions.count_wildcard(1);
        }
    }

    /// Tells the client's tenant how many subscriptions it has.
    pub(crate) fn update_tenant(&self) {
        if let Some(permit) = self.permit() {
            permit.set_subscriptions(self.subscriptions.len());
        }
    }

    /// Whether the client has proved to be the user that it calls itself.
    pub(crate) fn is_user(&self) -> bool {
        let extras = self.extras.as_ref();
        extras.is_some_and(|extras| extras.identity.grant.is_user)
    }

    /// The user that the client has proved to be.
    pub(crate) fn user(&self) -> Option<&str> {
        self.username().filter(|_| self.is_user())
    }

    /// The client as rules see it.
    pub(crate) fn who<'a>(
        &'a self,
        connection: &Connection,
        listeners: &'a Listeners,
    ) -> Principal<'a> {
        let listener = listeners.of(connection.listener);
        Principal {
            client: self.own_id(),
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
        if self.extras.is_some() || !identity.is_empty() {
            self.extras.get_or_insert_default().identity = identity;
            self.tidy_extras();
        }
    }

    /// Takes note of what the client has proved anew.
    pub(crate) fn set_grant(&mut self, grant: Granted) {
        self.extras.get_or_insert_default().identity.grant = grant;
        self.tidy_extras();
    }

    pub(crate) fn will(&self) -> Option<&Will> {
        self.extras.as_ref()?.will.as_deref()
    }

    pub(crate) fn will_mut(&mut self) -> Option<&mut Will> {
        self.extras.as_mut()?.will.as_deref_mut()
    }

    pub(crate) fn set_will(&mut self, will: Box<Will>) {
        self.extras.get_or_insert_default().will = Some(will);
    }

    /// Takes the will away from the client.
    pub(crate) fn take_will(&mut self) -> Option<Box<Will>> {
        let extras = self.extras.as_mut()?;
        extras.author = None;
        let will = extras.will.take();
        self.tidy_extras();
        will
    }

    /// Whose the will is if the client is gone, and what it wants by it.
    pub(crate) fn author(&self) -> Option<&(OwnedPrincipal, AclRequest)> {
        self.extras.as_ref()?.author.as_deref()
    }

    /// The client is gone, and its will is still to be published.
    pub(crate) fn set_author(&mut self, asker: OwnedPrincipal, request: AclRequest) {
        self.extras.get_or_insert_default().author = Some(Box::new((asker, request)));
    }

    /// Retained messages on their way to new subscriptions.
    pub(crate) fn replays_mut(&mut self) -> Option<&mut RetainedReplays> {
        self.extras.as_mut()?.replays.as_deref_mut()
    }

    /// The same, made if there are none.
    pub(crate) fn replays_or_default(&mut self) -> &mut RetainedReplays {
        let extras = self.extras.get_or_insert_default();
        extras.replays.get_or_insert_default()
    }

    /// Whether retained messages are still to be sent for a subscription, and are part of the session's state.
    pub(crate) fn owes_retained(&self, id: SubscriptionId) -> bool {
        let extras = self.extras.as_ref();
        let replays = extras.and_then(|extras| extras.replays.as_ref());
        replays.is_some_and(|replays| replays.owe(id))
    }

    /// Whether there are any.
    pub(crate) fn is_fed(&self) -> bool {
        let extras = self.extras.as_ref();
        extras.is_some_and(|extras| extras.replays.is_some())
    }

    /// All retained messages are out.
    pub(crate) fn end_replays(&mut self) {
        if let Some(extras) = self.extras.as_mut() {
            extras.replays = None;
            self.tidy_extras();
        }
    }

    /// Gives the memory back of what nothing is left of.
    fn tidy_extras(&mut self) {
        let is_empty = |extras: &SessionExtras| {
            extras.replays.is_none() && extras.will.is_none() && extras.identity.is_empty()
        };
        if self.extras.as_deref().is_some_and(is_empty) {
            self.extras = None;
        }
    }
}

/// The unacknowledged delivery that an internal publish redispatches.
#[derive(Debug)]
pub(crate) struct Redispatch {
    pub(crate) session: SessionKey,
    /// When the client went. If it has been back since, the delivery was sent to it again.
    pub(crate) since: Instant,
    pub(crate) packet_id: PacketId,
    /// Where the delivery is stored, if it is.
    pub(crate) record: Option<Record>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_small() {
        assert!(size_of::<Session>() <= 144, "{}", size_of::<Session>());
    }
}
