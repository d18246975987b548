//! A client's identity, and the mount point and auto-subscriptions that derive from it.

use std::sync::Arc;

use store_model::ClientSession;
use wire_message::ClientId;
use wire_mqtt::Connect;

use super::connection::Connection;
use super::{Clients, Identity, Owner, Placeholders, rewrite_and_mount};
use crate::access::{Certificate, Granted, Principal};
use crate::key::ConnectionKey;
use crate::settings::RewriteAction;

impl Clients {
    pub(crate) fn identity(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
    ) -> Identity {
        let Some(connection) = self.connections.get(key) else {
            return Identity::default();
        };
        let mountpoint = granted.mountpoint(&self.listeners.of(connection.listener).mountpoint);
        let username = connect.username;
        let (peer, name) = (connection.peer.into(), username.unwrap_or(""));
        let placeholders = Placeholders {
            client: granted.own_id(client),
            username: name,
            peer,
            grant: granted.full.as_deref(),
        };
        let settings = &self.settings;
        let mount = settings
            .mount_in_tenant(placeholders.fill(mountpoint), granted)
            .into();
        Identity {
            username: username.map(Into::into),
            mount,
            grant: granted.clone(),
        }
    }

    /// The owner of a session whose client has this user name.
    pub(crate) fn owner(&self, username: Option<&str>, is_account: bool) -> Option<Owner> {
        Owner::of(username, is_account, self.seed)
    }

    /// The owner that a session's record names.
    pub(crate) fn stored_owner(&self, record: &ClientSession) -> Option<Owner> {
        self.owner(record.username.as_deref(), record.is_of_account())
    }

    /// The effective filters of a client's auto-subscriptions, which are exempt from the ACL.
    pub(crate) fn auto_subscription_filters(
        &self,
        connection: &Connection,
        placeholders: &Placeholders<'_>,
        mount: &str,
    ) -> Vec<String> {
        let settings = self.generations.of(connection.generation);
        let names = (placeholders.client, placeholders.username);
        let action = RewriteAction::Subscribe;
        let filters = settings.auto_subscribe.iter().map(|automatic| {
            let filter = placeholders.fill(&automatic.filter);
            let canonical = self.catalog.canonical(&filter, mount);
            let filter = canonical.as_deref().unwrap_or(&filter);
            rewrite_and_mount(&settings.rewrite, mount, filter, action, names).into_owned()
        });
        filters.collect()
    }

    /// The result of a connecting client's successful authentication, once available.
    pub(crate) fn granted_at(&self, key: ConnectionKey) -> Option<&Granted> {
        let pending = self.connections.get(key)?.pending.as_ref()?;
        pending.authenticated.as_ref()?.as_ref().ok()
    }

    /// The client certificate. After CONNACK it is available only if the session's grant keeps it,
    /// as for re-authentication.
    pub(crate) fn certificate_of(&self, key: ConnectionKey) -> Option<Arc<Certificate>> {
        let connection = self.connections.get(key)?;
        let pending = connection.pending.as_ref();
        let presented = pending.and_then(|it| it.certificate.clone());
        let session = connection.session.and_then(|key| self.sessions.get(key));
        presented.or_else(|| session?.grant()?.certificate.clone())
    }

    /// Whether a connecting client's user may have been revoked since its authentication began.
    pub(crate) fn is_login_revoked(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        granted: &Granted,
    ) -> bool {
        granted.user_key.is_some()
            && self
                .connecting_principal(key, &granted.apply(connect), client, granted)
                .is_some_and(|principal| self.revoked_users.has_overtaken(granted, &principal))
    }

    /// The ACL principal of a connecting client, or `None` if the connection is closed.
    pub(crate) fn connecting_principal<'a>(
        &'a self,
        key: ConnectionKey,
        connect: &Connect<'a>,
        client: &'a ClientId,
        granted: &'a Granted,
    ) -> Option<Principal<'a>> {
        let connection = self.connections.get(key)?;
        let listener = self.listeners.of(connection.listener);
        Some(Principal {
            client: granted.own_id(client),
            username: connect.username,
            is_user: granted.is_user,
            address: connection.peer.ip(),
            listener: &listener.name,
            zone: self.listeners.zone_name(connection.zone),
            grant: granted.full.as_deref(),
        })
    }
}
