//! Publishes of the REST API. A request is answered once its QoS 1 and 2 messages are as durable as a client's.

use std::collections::BTreeMap;

use wire_message::{Expiry, Instant, MessageRef, PublisherId};

use crate::clients::Clients;
use crate::interface::{AdminReply, ControlRequestId, PublishRequest};
use crate::persistence::Watermarks;

/// The requests whose messages are not all routed. Bounded by the internal publishes.
#[derive(Debug, Default)]
pub(super) struct ApiRequests(BTreeMap<ControlRequestId, ApiRequest>);

#[derive(Debug)]
struct ApiRequest {
    unrouted: usize,
    waits: Watermarks,
    reply: AdminReply,
}

impl Clients {
    /// The message of a request, as the broker's own.
    pub(crate) fn message_of<'a>(
        &self,
        request: &'a PublishRequest,
        now: Instant,
    ) -> MessageRef<'a> {
        let cap = self.settings.mqtt.message_expiry_max_s;
        MessageRef {
            topic: request.topic.as_ref(),
            payload: &request.payload,
            properties: &request.properties,
            qos: request.qos,
            retain: request.retain,
            expiry: Expiry::after(request.expiry_s.into_iter().chain(cap).min(), now),
            received_at: now,
            publisher: PublisherId::BROKER,
            provenance: request.serial.provenance(),
        }
    }
}

impl ApiRequests {
    /// Holds `reply` back until `unrouted` messages are routed, and `waits` is durable.
    pub(super) fn insert(
        &mut self,
        id: ControlRequestId,
        unrouted: usize,
        waits: Watermarks,
        reply: AdminReply,
    ) {
        self.0.insert(
            id,
            ApiRequest {
                unrouted,
                waits,
                reply,
            },
        );
    }

    /// Records that a message had no subscriber, if the reply lists those.
    pub(super) fn note_unmatched(&mut self, id: ControlRequestId, index: usize) {
        if let Some(AdminReply::Unmatched(all)) = self.0.get_mut(&id).map(|it| &mut it.reply) {
            all.push(index);
        }
    }

    /// Counts a routed message. After the last one, returns the reply and what must be durable before it is sent.
    pub(super) fn routed(
        &mut self,
        id: ControlRequestId,
        waits: &Watermarks,
    ) -> Option<(AdminReply, Watermarks)> {
        let request = self.0.get_mut(&id)?;
        request.waits.join(waits);
        request.unrouted -= 1;
        if request.unrouted > 0 {
            return None;
        }
        self.0.remove(&id).map(|it| (it.reply, it.waits))
    }
}
