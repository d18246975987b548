//! Loading a client's stored ACL rules at CONNECT, and keeping its copy up to date.

use wire_message::ClientId;
use wire_mqtt::{Connect, ReasonCode};

use super::{Clients, Wait};
use crate::access::{Granted, LoadedRules, set_stored_rules};
use crate::interface::{ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};

impl Clients {
    /// Adds the current stored rules to an authenticated client's grant. Returns `None` while they are being read.
    ///
    /// This runs again whenever the CONNECT is retried, so a session begins with all changes that the shard knows.
    pub(crate) fn load_stored_rules(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        granted: &mut Granted,
        out: &mut Outputs,
    ) -> Option<Result<(), ReasonCode>> {
        let Some(changes) = self.authorizer.policy().rule_changes() else {
            return Some(Ok(()));
        };
        match self.pending(key).and_then(|it| it.loaded_rules.as_deref()) {
            Some(Err(reason)) => Some(Err(*reason)),
            Some(Ok(loaded)) if loaded.version >= changes.oldest_version() => {
                set_stored_rules(&mut granted.full, loaded.rules.clone());
                let connect = granted.apply(connect);
                let principal = self.connecting_principal(key, &connect, client, granted)?;
                if let Some(rules) = changes.updated(&principal) {
                    set_stored_rules(&mut granted.full, Some(rules));
                }
                Some(Ok(()))
            }
            Some(Ok(_)) | None => {
                self.park(key, Wait::StoredRules);
                out.control(ControlOutput::LoadRules {
                    connection: key,
                    client: ClientId::new(granted.own_id(client)),
                    username: granted.apply(connect).username.map(Into::into),
                });
                None
            }
        }
    }

    /// Keeps the control plane's reply, and retries the CONNECT.
    pub(crate) fn handle_loaded_rules(
        &mut self,
        key: ConnectionKey,
        loaded: Option<LoadedRules>,
        out: &mut Outputs,
    ) {
        let connection = self.connections.get_mut(key);
        if let Some(pending) = connection.and_then(|it| it.pending.as_mut()) {
            if loaded.is_none() {
                pending.refusal_detail = Some("its built-in ACL rules cannot be read".into());
            }
            pending.loaded_rules = Some(Box::new(loaded.ok_or(ReasonCode::ServerUnavailable)));
        }
        self.resume(key, Wait::StoredRules, out);
    }

    /// Applies the policy's recent changes to each copy of a session's rules.
    pub(crate) fn update_stored_rules(&mut self, key: SessionKey) {
        let changes = self.authorizer.policy().rule_changes();
        let Some((changes, session)) = changes.zip(self.sessions.get_mut(key)) else {
            return;
        };
        if let Some(connection) = session.connection.and_then(|it| self.connections.get(it))
            && let Some(rules) = changes.updated(&session.who(connection, &self.listeners))
        {
            set_stored_rules(session.grant_mut(), Some(rules));
        }
        let offline = [session.will_principal_mut(), self.filtered.offline_mut(key)];
        for owner in offline.into_iter().flatten() {
            if let Some(rules) = changes.updated(&owner.principal()) {
                set_stored_rules(&mut owner.grant, Some(rules));
            }
        }
    }
}
