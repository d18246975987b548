//! Publishes of the REST API. A request is answered once its QoS 1 and 2 messages are as durable as a client's.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos};

use super::job::Job;
use crate::engine::Engine;
use crate::interface::{AdminReply, ControlRequestId, Outputs, PublishRequest};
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

impl Engine {
    /// Queues messages up to the first that is refused. Returns `None` if the reply follows later.
    pub(crate) fn publish_requests(
        &mut self,
        id: ControlRequestId,
        requests: &[PublishRequest],
        now: Instant,
    ) -> Option<AdminReply> {
        let cap = self.clients.settings.mqtt.message_expiry_max_s;
        let (mut reply, mut unrouted) = (AdminReply::Published(requests.len()), 0);
        for (taken, request) in requests.iter().enumerate() {
            if !self.internal.has_room() {
                reply = AdminReply::Published(taken);
                break;
            }
            let message = MessageRef {
                topic: request.topic.as_ref(),
                payload: &request.payload,
                properties: &request.properties,
                qos: request.qos,
                retain: request.retain,
                expiry: Expiry::after(request.expiry_s.into_iter().chain(cap).min(), now),
                received_at: self.clients.rules.stamp(now),
                publisher: PublisherId::BROKER,
            };
            if let Some(buffer) = self.refusing_buffer(&message, None, now) {
                self.clients.counters.messages_dropped += 1;
                reply = AdminReply::BufferFull(taken, (*buffer).into());
                break;
            }
            let key = self.internal.push(message.to_message().into(), Vec::new());
            if request.qos != Qos::AtMostOnce {
                self.internal.set_job(key, Job::api(id));
                unrouted += 1;
            }
        }
        if unrouted == 0 {
            return Some(reply);
        }
        let request = ApiRequest {
            unrouted,
            waits: Watermarks::NONE,
            reply,
        };
        self.internal.api.0.insert(id, request);
        None
    }

    /// One message of a request has been routed, with all that rules have made of it.
    pub(super) fn finish_api_message(
        &mut self,
        id: ControlRequestId,
        waits: &Watermarks,
        out: &mut Outputs,
    ) {
        if let Entry::Occupied(mut entry) = self.internal.api.0.entry(id) {
            entry.get_mut().waits.join(waits);
            entry.get_mut().unrouted -= 1;
            if entry.get().unrouted == 0 {
                let request = entry.remove();
                self.reply_when_durable(id, request.reply, request.waits, out);
            }
        }
    }
}
