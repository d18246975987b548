//! The state of one session: a small entry, with rarely needed parts boxed.

use std::sync::Arc;

use shard_session::{Inbound, Outbound, Queue, SessionExpiry, Subscriptions, Will};
use shard_topics::{Mark, SubscriptionId};
use store_model::{ExpirySource, Number};
use wire_message::{ClientId, Instant, PublisherId};

use super::connection::Connection;
use super::listeners::Listeners;
use super::origin::Origin;
use super::retained_replay::RetainedReplays;
use crate::access::{AclRequest, Grant, Granted, Principal};
use crate::admission::TenantPermit;
use crate::interface::OwnedPrincipal;
use crate::key::ConnectionKey;
use crate::persistence::StoredState;
use crate::settings::Zone;

/// One session, with or without a connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) client: ClientId,
    /// The connection, or `None` while offline.
    pub(crate) connection: Option<ConnectionKey>,
    /// Identifies the client in the messages that it publishes.
    pub(crate) publisher: PublisherId,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) outbound: Outbound,
    pub(crate) queue: Queue,
    pub(crate) inbound: Inbound,
    /// Rarely used fields, allocated on demand.
    pub(crate) extras: Option<Box<SessionExtras>>,
    /// What a stored session has on the disk that is not in memory.
    pub(crate) disk: Option<Box<StoredState>>,
    /// Its number in the store; zero: it is not stored.
    pub(crate) number: Number,
    /// When the next timer of the session fires, if one is armed.
    pub(crate) armed: Instant,
    /// When it began, and the user of its latest connection.
    pub(crate) origin: Origin,
    /// When the connection was lost; meaningless while there is one.
    pub(crate) detached_at: Instant,
    /// The interval that was granted. [`super::Clients::expiry_of`] has the one in force.
    pub(crate) expiry: SessionExpiry,
    pub(crate) expiry_source: ExpirySource,
    /// Whether its filters are registered with their owners as persistent or transient. Removal must use the same value.
    pub(crate) mark: Mark,
    /// The zone of the listener that the client last connected through.
    pub(crate) zone: Zone,
    /// Whether it was recovered at startup and is not yet loaded.
    pub(crate) never_loaded: bool,
}

/// Session fields that few clients need, boxed.
#[derive(Debug, Default)]
pub(crate) struct SessionExtras {
    /// Retained messages on their way to new subscriptions.
    replays: Option<Box<RetainedReplays>>,
    will: Option<Box<Will>>,
    /// The principal and ACL request of a delayed will, for rechecks if the ACL changes.
    will_principal: Option<Box<(OwnedPrincipal, AclRequest)>>,
    /// The connected client's identity, set on every connect.
    identity: Identity,
}

/// A client's identity apart from its ID.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    /// User name.
    pub(crate) username: Option<Box<str>>,
    /// The mount point, or empty.
    pub(crate) mount: Box<str>,
    /// The result of authentication.
    pub(crate) grant: Granted,
}

impl Identity {
    fn is_empty(&self) -> bool {
        let has_grant = self.grant.full.is_some() || self.grant.user_key.is_some();
        self.username.is_none() && self.mount.is_empty() && !has_grant
    }
}

impl Session {
    /// Whether it is in the store.
    pub(crate) const fn is_stored(&self) -> bool {
        self.number.0 != 0
    }

    /// Whether it was copied from another broker, and no client has resumed it.
    pub(crate) const fn is_imported(&self) -> bool {
        matches!(self.expiry_source, ExpirySource::Import)
    }

    /// Whether the queue is empty, both in memory and on disk.
    pub(crate) fn is_drained(&self) -> bool {
        self.queue.is_empty() && self.disk.as_ref().is_none_or(|disk| !disk.more)
    }

    /// The mount point, or empty.
    pub(crate) fn mount(&self) -> &str {
        self.extras
            .as_ref()
            .map_or("", |extras| &extras.identity.mount)
    }

    /// The connected client's ID without its tenant.
    pub(crate) fn own_id(&self) -> &str {
        Grant::own_id(self.grant(), self.client.as_str())
    }

    /// The user name.
    pub(crate) fn username(&self) -> Option<&str> {
        self.extras.as_ref()?.identity.username.as_deref()
    }

    /// The result of authentication.
    pub(crate) fn grant(&self) -> Option<&Grant> {
        self.shared_grant().map(|grant| &**grant)
    }

    /// The result of authentication in its compact form.
    pub(crate) fn granted(&self) -> Option<&Granted> {
        Some(&self.extras.as_ref()?.identity.grant)
    }

    /// The grant as a shared reference.
    pub(crate) fn shared_grant(&self) -> Option<&Arc<Grant>> {
        self.extras.as_ref()?.identity.grant.full.as_ref()
    }

    pub(super) fn grant_mut(&mut self) -> &mut Option<Arc<Grant>> {
        &mut self.extras.get_or_insert_default().identity.grant.full
    }

    /// The client's tenant permit, if any.
    pub(crate) fn permit(&self) -> Option<&TenantPermit> {
        self.grant()?.tenant.as_deref()
    }

    /// Adds a subscription to its list, unless it is there.
    pub(crate) fn add_subscription(&mut self, id: SubscriptionId, is_wildcard: bool) {
        if self.subscriptions.add(id.to_bits()) && is_wildcard {
            self.subscriptions.count_wildcard(1);
        }
    }

    /// Updates the tenant's subscription count.
    pub(crate) fn update_tenant(&self) {
        if let Some(permit) = self.permit() {
            permit.set_subscriptions(self.subscriptions.len());
        }
    }

    /// Whether the username is authenticated.
    pub(crate) fn is_user(&self) -> bool {
        let extras = self.extras.as_ref();
        extras.is_some_and(|extras| extras.identity.grant.is_user)
    }

    /// The authenticated username.
    pub(crate) fn user(&self) -> Option<&str> {
        self.username().filter(|_| self.is_user())
    }

    /// The client's principal, for ACL checks.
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

    /// Sets the identity. [`Identity::default`] stands for an offline or anonymous client.
    pub(crate) fn set_identity(&mut self, identity: Identity) {
        if self.extras.is_some() || !identity.is_empty() {
            self.extras.get_or_insert_default().identity = identity;
            self.shrink_extras();
        }
    }

    /// Replaces the grant after re-authentication.
    pub(crate) fn set_grant(&mut self, grant: Granted) {
        self.extras.get_or_insert_default().identity.grant = grant;
        self.shrink_extras();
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

    pub(crate) fn take_will(&mut self) -> Option<Box<Will>> {
        let extras = self.extras.as_mut()?;
        extras.will_principal = None;
        let will = extras.will.take();
        self.shrink_extras();
        will
    }

    /// The principal and ACL request of a delayed will, for rechecks if the ACL changes.
    pub(crate) fn will_principal(&self) -> Option<&(OwnedPrincipal, AclRequest)> {
        self.extras.as_ref()?.will_principal.as_deref()
    }

    pub(super) fn will_principal_mut(&mut self) -> Option<&mut OwnedPrincipal> {
        Some(&mut self.extras.as_mut()?.will_principal.as_mut()?.0)
    }

    /// Stores the principal and ACL request of a will that is pending after a disconnect.
    pub(crate) fn set_will_principal(&mut self, principal: OwnedPrincipal, request: AclRequest) {
        self.extras.get_or_insert_default().will_principal = Some(Box::new((principal, request)));
    }

    /// Retained messages on their way to new subscriptions.
    pub(crate) fn replays_mut(&mut self) -> Option<&mut RetainedReplays> {
        self.extras.as_mut()?.replays.as_deref_mut()
    }

    /// The retained replays, created on demand.
    pub(crate) fn replays_or_default(&mut self) -> &mut RetainedReplays {
        let extras = self.extras.get_or_insert_default();
        extras.replays.get_or_insert_default()
    }

    /// Whether retained messages are still to be sent for a subscription, and are part of the session's state.
    pub(crate) fn owes_retained(&self, id: SubscriptionId) -> bool {
        let extras = self.extras.as_ref();
        let replays = extras.and_then(|extras| extras.replays.as_ref());
        replays.is_some_and(|replays| replays.has_pending(id))
    }

    /// Whether a retained replay is in progress.
    pub(crate) fn has_replays(&self) -> bool {
        let extras = self.extras.as_ref();
        extras.is_some_and(|extras| extras.replays.is_some())
    }

    /// Frees the finished replays.
    pub(crate) fn end_replays(&mut self) {
        if let Some(extras) = self.extras.as_mut() {
            extras.replays.take_if(|it| !it.has_readers);
            self.shrink_extras();
        }
    }

    /// Frees the extras if they are empty.
    fn shrink_extras(&mut self) {
        let is_empty = |extras: &SessionExtras| {
            extras.replays.is_none() && extras.will.is_none() && extras.identity.is_empty()
        };
        if self.extras.as_deref().is_some_and(is_empty) {
            self.extras = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_small() {
        assert!(size_of::<Session>() <= 144, "{}", size_of::<Session>());
    }
}
