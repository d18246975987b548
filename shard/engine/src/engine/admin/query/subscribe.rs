//! Subscribing and unsubscribing on behalf of a client.

use wire_message::{FilterTarget, Instant};
use wire_mqtt::{ReasonCode, UserProperties};

use crate::engine::Engine;
use crate::engine::subscribe::Requested;
use crate::interface::Outputs;
use crate::settings::RewriteAction;

impl Engine {
    /// Subscribes a client. Returns the SUBACK reason code, or `None` if it is not connected.
    pub(super) fn subscribe_client(
        &mut self,
        client: &str,
        asked: &Requested<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<ReasonCode> {
        let key = self.clients.find(client)?;
        let connection = self.clients.sessions.get(key)?.connection?;
        Some(self.subscribe_for_operator(connection, key, asked, now, out))
    }

    /// Unsubscribes a client. Returns the UNSUBACK reason code, or `None` if it has no session.
    pub(super) fn unsubscribe_client(
        &mut self,
        client: &str,
        filter: &str,
        out: &mut Outputs,
    ) -> Option<ReasonCode> {
        let key = self.clients.find(client)?;
        let named = self.clients.name(key, filter, RewriteAction::Subscribe);
        Some(match FilterTarget::parse(&named) {
            Err(_) => ReasonCode::TopicFilterInvalid,
            Ok(target) => self.unsubscribe(key, target, UserProperties::default(), out),
        })
    }
}
