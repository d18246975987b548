//! Subscriptions that operators make and end for clients.

use wire_message::{FilterTarget, Instant};
use wire_mqtt::{ReasonCode, UserProperties};

use crate::engine::Engine;
use crate::engine::subscribe::Requested;
use crate::interface::Outputs;
use crate::settings::RewriteAction;

impl Engine {
    /// Subscribes for a client, and gives what SUBACK would say; `None`: the client is not there.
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

    /// Ends a subscription of a client, and gives what UNSUBACK would say; `None`: there is no such client.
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
