//! A client that wants its session wherever it connects.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, Frame, Packet, PacketId, Publish, ReasonCode, Side,
    SubscribeProperties, Version, frame,
};

use super::machine::LineId;

/// Which node a connection goes to, and which one it is there.
pub(super) type Call = (usize, LineId);

/// A message that arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Got {
    pub(super) message: usize,
    pub(super) retain: bool,
}

/// What a person was told, kept until the next look.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Told {
    /// The connection stands; whether the session was there.
    Connected(bool),
    /// The broker has a message.
    Taken(usize),
}

#[derive(Debug)]
pub(super) struct Person {
    pub(super) id: String,
    pub(super) filter: String,
    protocol: Client,
    pub(super) call: Option<Call>,
    /// The node that it has gone to last.
    pub(super) home: Option<usize>,
    /// Whether it has changed its node while not all nodes saw each other.
    pub(super) has_roamed: bool,
    /// Connections to other nodes of a client that is in two places at once.
    pub(super) ghosts: Vec<Call>,
    /// When it has made the last one.
    haunted_at: Instant,
    subscribing: Option<PacketId>,
    pub(super) is_subscribed: bool,
    under_way: BTreeMap<PacketId, usize>,
    pub(super) got: Vec<Got>,
    /// When the client may miss something: since when, and until when, if that is over.
    gaps: Vec<(Instant, Option<Instant>)>,
}

impl Person {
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
            ghosts: Vec::new(),
            haunted_at: Instant::ZERO,
            subscribing: None,
            is_subscribed: false,
            under_way: BTreeMap::new(),
            got: Vec::new(),
            gaps: Vec::new(),
        }
    }

    /// The client may miss what is taken from `broken_at` on, until all nodes see each other again.
    pub(super) fn begin_gap(&mut self, broken_at: Instant) {
        let last = self.gaps.last();
        if last.is_none_or(|(begin, end)| end.is_some() || broken_at < *begin) {
            self.gaps.push((broken_at, None));
        }
    }

    /// The client is told that it has a new session, which need not get what was published until `now`.
    pub(super) fn begin_anew(&mut self, broken_at: Instant, now: Instant) {
        self.gaps.push((broken_at, Some(now)));
    }

    /// All nodes see each other again.
    pub(super) fn end_gap(&mut self, now: Instant) {
        for (_, end) in &mut self.gaps {
            end.get_or_insert(now);
        }
    }

    /// Whether the client has ever changed its node, or begun anew, while not all saw each other.
    pub(super) const fn is_unsteady(&self) -> bool {
        self.has_roamed || !self.gaps.is_empty()
    }

    /// Whether a message may have passed the client by that was on its way for so long.
    pub(super) fn may_miss(&self, sent_at: Instant, taken_at: Instant) -> bool {
        let mut gaps = self.gaps.iter();
        gaps.any(|(begin, end)| taken_at >= *begin && end.is_none_or(|end| sent_at <= end))
    }

    /// Goes somewhere; what to send first.
    pub(super) fn connect(&mut self, call: Call, now: Instant) -> Vec<u8> {
        let mut out = Vec::new();
        let written = self.protocol.connect(&lasting(&self.id), now, &mut out);
        written.expect("it is short");
        self.subscribing = None;
        (self.call, self.home) = (Some(call), Some(call.0));
        out
    }

    /// Is somewhere else at the same time; what to send there.
    pub(super) fn haunt(&mut self, call: Call, now: Instant) -> Vec<u8> {
        let mut out = Vec::new();
        let packet = Packet::Connect(lasting(&self.id));
        packet.encode(Version::V5, &mut out).expect("it is short");
        self.ghosts.push(call);
        self.haunted_at = now;
        out
    }

    /// Whether another node may still be about to fetch the session for a ghost.
    pub(super) fn is_awaited_elsewhere(&self, now: Instant) -> bool {
        !self.ghosts.is_empty() && now.since(self.haunted_at) < Duration::from_secs(1)
    }

    /// Whether a ghost was told that there was no session.
    pub(super) fn is_new_to(bytes: &[u8]) -> bool {
        let Ok(Frame::Whole { size }) = frame(bytes, u32::MAX) else {
            return false;
        };
        let packet = Packet::decode(&bytes[..size as usize], Version::V5, Side::Client);
        matches!(packet, Ok(Packet::Connack(connack))
            if connack.reason == ReasonCode::Success && !connack.session_present)
    }

    pub(super) fn lose(&mut self) -> Option<Call> {
        self.protocol.connection_lost();
        self.subscribing = None;
        self.call.take()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.protocol.state() == State::Connected
    }

    /// Whether nothing is awaited.
    pub(super) fn is_served(&self) -> bool {
        self.is_connected() && self.is_subscribed && self.protocol.unfinished() == 0
    }

    /// Subscribes, if the session does not know; what to send.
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

    /// Publishes a message; what to send, or nothing if too many are under way.
    pub(super) fn publish(
        &mut self,
        message: usize,
        (topic, qos, retain): (&str, Qos, bool),
        now: Instant,
    ) -> Option<Vec<u8>> {
        let number = u32::try_from(message).expect("few messages").to_le_bytes();
        let topic = TopicRef::new(topic).expect("it is a topic");
        let publish = Publish {
            qos,
            retain,
            ..Publish::new(topic, &number)
        };
        let mut out = Vec::new();
        let id = self.protocol.publish(&publish, now, &mut out).ok()?;
        if let Some(id) = id {
            self.under_way.insert(id, message);
        }
        Some(out)
    }

    /// Takes what the broker sent; what to answer.
    ///
    /// # Panics
    ///
    /// If it broke a rule.
    pub(super) fn take(&mut self, bytes: &[u8], now: Instant, told: &mut Vec<Told>) -> Vec<u8> {
        let mut out = Vec::new();
        let Self {
            protocol,
            under_way,
            got,
            subscribing,
            is_subscribed,
            ..
        } = self;
        let result = protocol.handle_input(bytes, now, &mut out, |event| match event {
            Event::Abandoned(id) => {
                under_way.remove(&id);
            }
            Event::Connected(connack) => {
                *is_subscribed &= connack.session_present;
                told.push(Told::Connected(connack.session_present));
            }
            Event::Delivered(delivery) => {
                let publish = delivery.publish;
                let number = publish.payload.first_chunk().copied().unwrap_or_default();
                got.push(Got {
                    message: u32::from_le_bytes(number) as usize,
                    retain: publish.retain,
                });
            }
            Event::Published(id, reason) => {
                let message = under_way.remove(&id).filter(|_| !reason.is_error());
                told.extend(message.map(Told::Taken));
            }
            Event::Received(id, reason) => {
                let message = under_way.get(&id).filter(|_| !reason.is_error());
                told.extend(message.copied().map(Told::Taken));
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
        result.expect("the broker keeps the rules");
        out
    }
}

/// The CONNECT of a client that wants its session back.
fn lasting(id: &str) -> Connect<'_> {
    let mut connect = Connect {
        clean_start: false,
        keep_alive_s: 0,
        ..Connect::new(Version::V5, id)
    };
    connect.properties.session_expiry_interval_s = Some(100_000);
    connect
}
