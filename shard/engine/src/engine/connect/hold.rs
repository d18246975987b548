//! A CONNECT that stops after authentication, so that a gateway learns the verdict before anything changes.

use wire_mqtt::{Auth, AuthProperties, Packet, ReasonCode};

use crate::access::Granted;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::Outputs;
use crate::key::ConnectionKey;

impl Engine {
    /// Sets whether the CONNECT of a connection stops after authentication. Void keys are ignored.
    ///
    /// A held CONNECT is refused as usual, or else answered with AUTH and left unconsumed. It stays
    /// on this shard and touches no session. After clearing the flag, the driver feeds a CONNECT
    /// **with the same credentials**, which are not checked again. The connect timeout applies.
    pub fn set_held(&mut self, connection: ConnectionKey, is_held: bool) {
        if let Some(connection) = self.clients.connections.get_mut(connection) {
            connection.pending_mut().is_held = is_held;
        }
    }

    pub(super) fn is_held(&self, key: ConnectionKey) -> bool {
        self.clients.pending(key).is_some_and(|it| it.is_held)
    }

    /// Keeps the result of the authentication, and reports it.
    #[cold]
    pub(super) fn hold(&mut self, key: ConnectionKey, granted: Granted, out: &mut Outputs) -> Step {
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
