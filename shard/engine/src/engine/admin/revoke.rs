//! Disconnecting the clients of revoked users. Their sessions stay.

use std::sync::Arc;

use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::access::{AclAction, Permission, RevokedUsers};
use crate::clients::{Clients, Identity, Session};
use crate::engine::Engine;
use crate::interface::{AdminReply, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{ADMIN_ROWS_MAX, ADMIN_WORK_MAX};

/// The Reason String of the DISCONNECT.
const WHY: &str = "The user was deleted, or is no longer a superuser";

impl Engine {
    /// Installs `users`, and applies its newest revocation to a bounded number of sessions, beginning at index `from`.
    pub(super) fn revoke_users(
        &mut self,
        users: Arc<RevokedUsers>,
        from: u32,
        now: Instant,
        out: &mut Outputs,
    ) -> AdminReply {
        self.clients.revoked_users = users;
        let (mut next, mut work) = (self.clients.sessions.key_from(from), 0);
        while let Some(key) = next.filter(|_| work < ADMIN_WORK_MAX) {
            work += 4;
            if let Some(connection) = revoked_connection(&self.clients, key) {
                work += ADMIN_WORK_MAX / ADMIN_ROWS_MAX;
                self.end_login(key, connection, now, out);
            }
            next = self.clients.sessions.key_from(key.index() + 1);
        }
        AdminReply::Revoked(next.map(SessionKey::index))
    }

    fn end_login(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        if will_needs_superuser(&self.clients, key, now) == Some(true) {
            self.clients.discard_will(key);
        }
        let session = self.clients.sessions.get(key);
        let username = session.and_then(Session::username).map(Box::from);
        let reason = ReasonCode::AdministrativeAction;
        self.disconnect_because(connection, reason, Some(WHY), now, out);
        // An operator who also ends the user's sessions finds them by this name.
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.set_identity(Identity {
                username,
                ..Identity::default()
            });
        }
    }
}

fn revoked_connection(clients: &Clients, key: SessionKey) -> Option<ConnectionKey> {
    let session = clients.sessions.get(key)?;
    let (granted, connection) = (session.granted()?, session.connection?);
    let principal = session.who(clients.connections.get(connection)?, &clients.listeners);
    let is_revoked = clients.revoked_users.ends(granted, &principal);
    is_revoked.then_some(connection)
}

/// Whether the local ACL would not allow a superuser's will without that flag. `None` for other clients.
fn will_needs_superuser(clients: &Clients, key: SessionKey, now: Instant) -> Option<bool> {
    let will = clients.sessions.get(key)?.will()?.message_at(now);
    let mut client = clients.principal(key)?;
    Arc::make_mut(client.grant.as_mut().filter(|it| it.superuser)?).superuser = false;
    let action = AclAction::Publish {
        topic: clients.acl_topic(key, will.topic.as_str()),
        qos: will.qos,
        retain: will.retain,
    };
    let policy = clients.authorizer.policy();
    Some(policy.permit(&client.principal(), &action) != Permission::Allow)
}
