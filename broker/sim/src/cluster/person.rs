//! A client that resumes its persistent session on any node.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, Frame, Packet, PacketId, Publish, ReasonCode, Side,
    SubscribeProperties, Version, frame,
};

use super::machine::LineId;

/// A node index and a connection on that node.
pub(super) type Endpoint = (usize, LineId);

/// A received message.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceivedMessage {
    pub(super) message: usize,
    pub(super) retain: bool,
}

/// An event for the world to process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ClientEvent {
    /// CONNACK, with its Session Present flag.
    Connected(bool),
    /// The broker acknowledged a message.
    Taken(usize),
}

#[derive(Debug)]
pub(super) struct ClusterClient {
    pub(super) id: String,
    pub(super) filter: String,
    protocol: Client,
    pub(super) call: Option<Endpoint>,
    /// The node that it last connected to.
    pub(super) home: Option<usize>,
    /// Whether it has changed its node while not all nodes saw each other.
    pub(super) has_roamed: bool,
    /// Concurrent connections with the same client id.
    pub(super) duplicates: Vec<Endpoint>,
    /// When the last duplicate connection was opened.
    raced_at: Instant,
    subscribing: Option<PacketId>,
    pub(super) is_subscribed: bool,
    inflight: BTreeMap<PacketId, usize>,
    pub(super) got: Vec<ReceivedMessage>,
    /// Intervals in which the client may miss messages; open ones have no end.
    gaps: Vec<(Instant, Option<Instant>)>,
}

impl ClusterClient {
    pub(super) fn new(id: String, filter: String) -> Self {
        Self {
            id,
            filter,
            protocol: Client::new(Settings {
                inflight_max: 10,
                ..Settings::default()
            }),
            call: None,
            home: None,
            has_roamed: false,
            duplicates: Vec::new(),
            raced_at: Instant::ZERO,
            subscribing: None,
            is_subscribed: false,
            inflight: BTreeMap::new(),
            got: Vec::new(),
            gaps: Vec::new(),
        }
    }

    /// Opens a gap at `broken_at`, which lasts until the cluster converges.
    pub(super) fn begin_gap(&mut self, broken_at: Instant) {
        let last = self.gaps.last();
        if last.is_none_or(|(begin, end)| end.is_some() || broken_at < *begin) {
            self.gaps.push((broken_at, None));
        }
    }

    /// Records a new session, which may miss messages published up to `now`.
    pub(super) fn record_new_session(&mut self, broken_at: Instant, now: Instant) {
        self.gaps.push((broken_at, Some(now)));
    }

    /// Closes all gaps once the cluster has converged.
    pub(super) fn end_gap(&mut self, now: Instant) {
        for (_, end) in &mut self.gaps {
            end.get_or_insert(now);
        }
    }

    /// Whether the client ever migrated or lost its session during a fault.
    pub(super) const fn is_unsteady(&self) -> bool {
        self.has_roamed || !self.gaps.is_empty()
    }

    /// Whether a gap overlaps the time from a publish to its acknowledgement.
    pub(super) fn may_miss(&self, sent_at: Instant, taken_at: Instant) -> bool {
        let mut gaps = self.gaps.iter();
        gaps.any(|(begin, end)| taken_at >= *begin && end.is_none_or(|end| sent_at <= end))
    }

    /// Starts a connection and returns its CONNECT.
    pub(super) fn connect(&mut self, call: Endpoint, now: Instant) -> Vec<u8> {
        let mut out = Vec::new();
        let written = self
            .protocol
            .connect(&persistent_connect(&self.id), now, &mut out);
        written.expect("the size is within the limit");
        self.subscribing = None;
        (self.call, self.home) = (Some(call), Some(call.0));
        out
    }

    /// Starts a duplicate connection and returns its CONNECT.
    pub(super) fn connect_duplicate(&mut self, call: Endpoint, now: Instant) -> Vec<u8> {
        let mut out = Vec::new();
        let packet = Packet::Connect(persistent_connect(&self.id));
        packet
            .encode(Version::V5, &mut out)
            .expect("the size is within the limit");
        self.duplicates.push(call);
        self.raced_at = now;
        out
    }

    /// Whether a duplicate connection may still trigger a session migration.
    pub(super) fn is_awaited_elsewhere(&self, now: Instant) -> bool {
        !self.duplicates.is_empty() && now.since(self.raced_at) < Duration::from_secs(1)
    }

    /// Whether `bytes` start with a successful CONNACK without Session Present.
    pub(super) fn is_new_to(bytes: &[u8]) -> bool {
        let Ok(Frame::Whole { size }) = frame(bytes, u32::MAX) else {
            return false;
        };
        let packet = Packet::decode(&bytes[..size as usize], Version::V5, Side::Client);
        matches!(packet, Ok(Packet::Connack(connack))
            if connack.reason == ReasonCode::Success && !connack.session_present)
    }

    pub(super) fn lose(&mut self) -> Option<Endpoint> {
        self.protocol.connection_lost();
        self.subscribing = None;
        self.call.take()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.protocol.state() == State::Connected
    }

    /// Whether no work is pending.
    pub(super) fn is_served(&self) -> bool {
        self.is_connected() && self.is_subscribed && self.protocol.unfinished() == 0
    }

    /// Returns a SUBSCRIBE if the session lacks the subscription.
    pub(super) fn subscribe(&mut self, now: Instant) -> Vec<u8> {
        let mut out = Vec::new();
        if self.is_connected() && !self.is_subscribed && self.subscribing.is_none() {
            let request = FilterRequest::new(&self.filter, Qos::ExactlyOnce);
            let properties = SubscribeProperties::default();
            let asked = self
                .protocol
                .subscribe(&[request], properties, now, &mut out);
            self.subscribing = asked.ok();
        }
        out
    }

    /// Returns a PUBLISH, or `None` if the in-flight window is full.
    pub(super) fn publish(
        &mut self,
        message: usize,
        (topic, qos, retain): (&str, Qos, bool),
        now: Instant,
    ) -> Option<Vec<u8>> {
        let number = u32::try_from(message)
            .expect("the message count fits in 32 bits")
            .to_le_bytes();
        let topic = TopicRef::new(topic).expect("it is a topic");
        let publish = Publish {
            qos,
            retain,
            ..Publish::new(topic, &number)
        };
        let mut out = Vec::new();
        let id = self.protocol.publish(&publish, now, &mut out).ok()?;
        if let Some(id) = id {
            self.inflight.insert(id, message);
        }
        Some(out)
    }

    /// Handles bytes from the broker and returns the reply.
    ///
    /// # Panics
    ///
    /// If the broker violates the protocol.
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        now: Instant,
        told: &mut Vec<ClientEvent>,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        let Self {
            protocol,
            inflight,
            got,
            subscribing,
            is_subscribed,
            ..
        } = self;
        let result = protocol.handle_input(bytes, now, &mut out, |event| match event {
            Event::Abandoned(id) => {
                inflight.remove(&id);
            }
            Event::Connected(connack) => {
                *is_subscribed &= connack.session_present;
                told.push(ClientEvent::Connected(connack.session_present));
            }
            Event::Delivered(delivery) => {
                let publish = delivery.publish;
                let number = publish.payload.first_chunk().copied().unwrap_or_default();
                got.push(ReceivedMessage {
                    message: u32::from_le_bytes(number) as usize,
                    retain: publish.retain,
                });
            }
            Event::Published(id, reason) => {
                let message = inflight.remove(&id).filter(|_| !reason.is_error());
                told.extend(message.map(ClientEvent::Taken));
            }
            Event::Received(id, reason) => {
                let message = inflight.get(&id).filter(|_| !reason.is_error());
                told.extend(message.copied().map(ClientEvent::Taken));
            }
            Event::Subscribed(suback) => {
                if *subscribing == Some(suback.packet_id) {
                    (*subscribing, *is_subscribed) = (None, true);
                }
            }
            Event::Auth(_)
            | Event::Disconnected(_)
            | Event::Pong
            | Event::Refused(_)
            | Event::Released(_)
            | Event::Stray(..)
            | Event::Unsubscribed(_) => {}
        });
        result.expect("the broker follows the protocol");
        out
    }
}

/// A CONNECT that resumes the session.
fn persistent_connect(id: &str) -> Connect<'_> {
    let mut connect = Connect {
        clean_start: false,
        keep_alive_s: 0,
        ..Connect::new(Version::V5, id)
    };
    connect.properties.session_expiry_interval_s = Some(100_000);
    connect
}
