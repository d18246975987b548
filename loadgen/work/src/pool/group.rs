//! Per-group state of a pool.

use core::time::Duration;
use std::collections::VecDeque;

use loadgen_plan::random::mix;
use loadgen_plan::{Group, PAYLOAD_BYTES_MAX, Plan, Publishing, Reading, Size, Worker};
use wire_message::{Instant, Qos};
use wire_mqtt::Version;

use crate::pacer::Pacer;
use crate::stamp::JsonPayloads;

/// Message limit of an unlimited publisher; leaves room for an exclusive end.
const NO_LIMIT: u32 = u32::MAX - 1;

/// The part of a group that this pool drives.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent and occur in all combinations"
)]
pub(super) struct GroupState {
    /// The number of its first client in the run.
    pub(super) first: u32,
    /// Number of clients over all workers.
    pub(super) clients: u32,
    /// Index of its first client in the pool's `members`.
    pub(super) members: u32,
    /// Number of clients in this pool.
    pub(super) share: u32,
    /// Index of its first client in the pool's `publishers`.
    pub(super) publishers: u32,
    /// The stream of its first client in the run.
    pub(super) first_stream: u32,
    pub(super) version: Version,
    pub(super) settings: Option<MessageSettings>,
    /// Whether delivery latencies are recorded.
    pub(super) is_measured: bool,
    /// Whether its clients have persistent sessions.
    pub(super) keeps_session: bool,
    /// Whether its clients publish a birth message after each connect.
    pub(super) has_birth: bool,
    /// Whether they publish birth messages or responses.
    pub(super) has_outbox: bool,
    pub(super) ack_delay: Duration,
    /// Whether its clients publish.
    pub(super) publishing: bool,
    /// Whether its clients connect and disconnect in a loop.
    pub(super) cycling: bool,
    /// Open-loop send times.
    pub(super) pacer: Option<Pacer>,
    /// Messages per send time.
    pub(super) burst: u32,
    /// Churn times.
    pub(super) churn_pacer: Option<Pacer>,
    /// Round-robin cursor for publishing.
    pub(super) publish_cursor: u32,
    /// Round-robin cursor for churn.
    pub(super) churn_cursor: u32,
    /// Number of ready clients.
    pub(super) online: u32,
    /// Intended times of messages that fell due while no client was online.
    pub(super) backlog: VecDeque<Instant>,
    /// Messages remaining until all clients reach their limit.
    pub(super) left: u64,
}

/// The properties of a publishing group that the receive path needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) first_stream: u32,
    pub(super) clients: u32,
    /// Index of its first client in the pool's `publishers`.
    pub(super) publishers: u32,
    pub(super) group: u16,
    /// Whether deliveries release window slots.
    pub(super) is_closed_loop: bool,
    /// The QoS that its messages are published with.
    pub(super) qos: Qos,
}

/// Message settings of a group.
#[derive(Debug)]
pub(super) struct MessageSettings {
    pub(super) qos: Qos,
    pub(super) retain: bool,
    /// Never fixed if the payloads are JSON.
    pub(super) size: Size,
    pub(super) json: Option<Box<JsonPayloads>>,
    /// Maximum number of messages per publisher.
    pub(super) limit: u32,
    /// Whether the topic contains the sequence number.
    pub(super) has_sequence: bool,
    /// Whether messages are requests.
    pub(super) is_request: bool,
}

impl GroupState {
    pub(super) fn new(
        plan: &Plan,
        at: u16,
        group: &Group,
        worker: Worker,
        members: u32,
        publishers: u32,
    ) -> Self {
        let has_birth = group.connect.will.as_ref().is_some_and(|will| will.birth);
        Self {
            first: group.first,
            clients: group.clients,
            members,
            share: worker.share(group.clients),
            publishers,
            first_stream: plan.first_stream(at),
            version: if plan.target.raw {
                Version::V311
            } else {
                group.connect.version
            },
            settings: group
                .publish
                .as_ref()
                .map(|of| MessageSettings::new(of, JsonPayloads::new(plan, at, group))),
            is_measured: group.reading == Reading::Full && group.respond.is_none(),
            keeps_session: group.connect.keeps_session(),
            has_birth,
            has_outbox: has_birth || group.respond.is_some(),
            ack_delay: group.ack_delay,
            publishing: false,
            cycling: false,
            pacer: None,
            burst: group.publish.as_ref().map_or(1, |of| of.burst),
            churn_pacer: None,
            publish_cursor: 0,
            churn_cursor: 0,
            online: 0,
            backlog: VecDeque::new(),
            left: 0,
        }
    }

    /// Whether this pool is still publishing for the group.
    pub(super) fn is_sending(&self) -> bool {
        let limited = self
            .settings
            .as_ref()
            .is_some_and(|settings| settings.limit < NO_LIMIT);
        self.publishing && (self.left > 0 || !limited)
    }
}

impl MessageSettings {
    fn new(publishing: &Publishing, json: Option<JsonPayloads>) -> Self {
        let limit = publishing
            .limit
            .map_or(NO_LIMIT, |limit| u32::try_from(limit).unwrap_or(NO_LIMIT));
        Self {
            qos: publishing.qos,
            retain: publishing.retain,
            size: if json.is_some() {
                Size::Range(0, PAYLOAD_BYTES_MAX)
            } else {
                publishing.size.clone()
            },
            json: json.map(Box::new),
            limit,
            has_sequence: publishing.topic.has_sequence(),
            is_request: publishing.response.is_some(),
        }
    }

    /// Payload size of a message; deterministic, so that a retransmission is identical.
    pub(super) fn payload_bytes(&self, stream: u32, sequence: u32, seed: u64) -> u32 {
        if let Size::Fixed(bytes) = self.size {
            return bytes;
        }
        if let Some(json) = &self.json {
            return json.bytes(stream, sequence);
        }
        let message = u64::from(stream) << 32 | u64::from(sequence);
        self.size.pick(mix(seed ^ mix(message)))
    }
}
