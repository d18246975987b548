//! The MQTT connection of a CoAP client: how it is opened, replaced and lost.

use wire_coap::{Code, Kind, Message};
use wire_mqtt::ReasonCode;

use super::Client;
use crate::Context;
use crate::coap::identity::Identity;
use crate::coap::reply::{code_of, response};
use crate::coap::request::{Awaited, Operation, Refusal};
use crate::upstream::{self, BrokerAck};

const INVALID: Refusal = (Code::BAD_REQUEST, "invalid clientid or username");

impl Client {
    /// Connects or authenticates for a request, and returns the reply to wait for. `None` if the
    /// request may use the current MQTT connection.
    pub(super) fn authenticate(
        &mut self,
        request: &Message,
        operation: &Operation,
        context: &mut Context<'_>,
    ) -> Result<Option<Awaited>, Refusal> {
        let is_open = self.upstream.is_open();
        let Some(identity) =
            self.identity
                .replacement(request, operation, is_open, &self.settings)?
        else {
            return Ok(None);
        };
        if !is_open {
            return self.connect(identity, context).map(Some);
        }
        let is_valid = upstream::authenticate(&identity.connect(), context);
        is_valid
            .then_some(Some(Awaited::Authentication))
            .ok_or(INVALID)
    }

    /// Handles the verdict on the credentials of the first request. A refusal changes nothing else.
    pub(super) fn replace_connection(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        let first = self.requests.front().filter(|_| !reason.is_error());
        let Some(identity) = first.map(|(request, _)| Identity::of(request)) else {
            return self.finish(response(code_of(reason, Code::BAD_REQUEST)), context);
        };
        match self.connect(identity, context) {
            Ok(awaited) => self.awaited = Some(awaited),
            Err((code, _)) => self.finish(response(code), context),
        }
    }

    fn connect(
        &mut self,
        identity: Identity,
        context: &mut Context<'_>,
    ) -> Result<Awaited, Refusal> {
        let size_max = self.settings.body_size_max + 1024;
        if !self.upstream.connect(identity.connect(), size_max, context) {
            return Err(INVALID);
        }
        // The observer may be gone from this address, and must not hold up the new client.
        self.end_observations(Kind::NonConfirmable, Code::SERVICE_UNAVAILABLE, context);
        self.identity = identity;
        Ok(Awaited::Connack)
    }

    pub(super) fn connected(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        self.awaited = None;
        let mut answer = response(code_of(reason, Code::CREATED));
        if reason.is_error() {
            context.abort();
        } else if matches!(self.requests.front(), Some((_, Operation::Connect))) {
            let token = self.identity.token.insert(context.random() >> 1);
            answer.payload = token.to_string().into_bytes();
        } else {
            return;
        }
        self.finish(answer, context);
    }

    /// Handles the broker closing the connection. `code` is its reason as a CoAP response code.
    pub(super) fn lose_connection(&mut self, code: Code, context: &mut Context<'_>) {
        let kind = match self.settings.confirm_notifications {
            Some(false) => Kind::NonConfirmable,
            Some(true) | None => Kind::Confirmable,
        };
        let code = match code {
            Code::UNAUTHORIZED | Code::FORBIDDEN => Code::UNAUTHORIZED,
            _ => Code::SERVICE_UNAVAILABLE,
        };
        self.end_observations(kind, code, context);
        // Leaves time for retransmissions.
        self.heard_at = context.now;
    }

    /// Drops what belonged to the MQTT connection, and ends each observation with a notification
    /// that has an error code, RFC 7641 section 4.2.
    pub(super) fn end_observations(&mut self, kind: Kind, code: Code, context: &mut Context<'_>) {
        (self.identity.token, self.awaited) = (None, None);
        self.endpoint.clear();
        for token in core::mem::take(&mut self.subscriptions).tokens() {
            // It would be taken for the response to a request that has reused the token.
            if self.requests.iter().all(|(one, _)| one.token != token) {
                let mut last = Message::new(kind, code, 0);
                last.token = token;
                self.endpoint.send(last, BrokerAck::default(), context);
            }
        }
    }
}
