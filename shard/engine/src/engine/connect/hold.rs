//! A CONNECT that stops after authentication, so that a gateway learns the verdict before anything changes.

use wire_mqtt::{Auth, AuthProperties, Packet, ReasonCode};

use super::authenticate::AuthHandler;
use crate::access::{Granted, set_stored_rules};
use crate::engine::receive::Step;
use crate::interface::Outputs;
use crate::key::ConnectionKey;

impl AuthHandler<'_> {
    pub(super) fn is_held(&self, key: ConnectionKey) -> bool {
        self.clients.pending(key).is_some_and(|it| it.is_held)
    }

    /// Keeps the result of the authentication, and reports it.
    pub(crate) fn hold(
        &mut self,
        key: ConnectionKey,
        mut granted: Granted,
        out: &mut Outputs,
    ) -> Step {
        // They may be deleted before the CONNECT continues.
        set_stored_rules(&mut granted.full, None);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection
                .pending_mut()
                .authenticated
                .get_or_insert(Ok(granted));
        }
        let auth = Auth {
            reason: ReasonCode::Success,
            properties: AuthProperties::default(),
        };
        self.clients.send(key, &Packet::Auth(auth), out);
        Step::Parked
    }
}
