//! Subscriptions that operators make and end for clients.

use shard_topics::Subscription;
use wire_message::{FilterTarget, Instant};
use wire_mqtt::{ReasonCode, UserProperties};

use crate::engine::Engine;
use crate::output::Outputs;
use crate::settings::RewriteAction;
use crate::subscribe::Asked;

impl Engine {
    /// Subscribes for a client, and gives what SUBACK would say; `None`: the client is not there.
    pub(super) fn subscribe_client(
        &mut self,
        client: &str,
        asked: &Asked<'_>,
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

/// What an operator wants a client to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionWish {
    /// The client id.
    pub client: Box<str>,
    /// The filter as the client would name it.
    pub filter: Box<str>,
    /// How.
    pub subscription: Subscription,
}
