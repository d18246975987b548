//! Publishes of the REST API. A request is answered once its QoS 1 and 2 messages are as durable as a client's.

use std::collections::BTreeMap;

use crate::interface::{AdminReply, ControlRequestId};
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

impl ApiRequests {
    /// Holds `reply` back until `unrouted` messages are routed.
    pub(super) fn insert(&mut self, id: ControlRequestId, unrouted: usize, reply: AdminReply) {
        let request = ApiRequest {
            unrouted,
            waits: Watermarks::NONE,
            reply,
        };
        self.0.insert(id, request);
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
