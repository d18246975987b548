//! Records the packets from the broker, and checks each by itself.

use wire_client::Event as Decoded;
use wire_message::Qos;
use wire_mqtt::{PacketId, PacketType, ReasonCode, Version};

use super::{Arrival, Client, Connection, Event, Recorder};
use crate::faulty_client::FAULTY_PAYLOAD;
use crate::history::{Delivery, History, PublishId, Published, mount_of};
use crate::rules::ALERTS;
use crate::violation::{Checked, Violation, ensure};

/// A packet that does not borrow from the input.
#[derive(Debug)]
enum Packet {
    /// Not a packet: the broker has discarded the session of this in-flight message.
    Abandoned(PacketId),
    /// SUBACK or UNSUBACK.
    Answer(PacketId, Vec<ReasonCode>),
    /// PUBACK, PUBCOMP, or PUBREC with an error.
    Published(PacketId, ReasonCode),
    /// PUBREC.
    Received(PacketId),
    /// A PUBREL whose PUBCOMP was lost with a connection.
    Repeated(PacketId),
    /// One that a conforming client must never receive.
    Unexpected(String),
    Other(Event),
}

impl From<Decoded<'_>> for Packet {
    fn from(event: Decoded<'_>) -> Self {
        match event {
            Decoded::Abandoned(id) => Self::Abandoned(id),
            Decoded::Connected(it) => Self::Other(Event::Connected {
                is_present: it.session_present,
            }),
            Decoded::Delivered(it) => Self::Other(Event::Delivered(Box::new(it.into()))),
            Decoded::Disconnected(it) => Self::Other(Event::Disconnected(it.reason)),
            Decoded::Pong => Self::Other(Event::Pong),
            Decoded::Published(id, reason) => Self::Published(id, reason),
            Decoded::Received(id, _) => Self::Received(id),
            Decoded::Refused(it) => Self::Other(Event::Refused(it.reason)),
            Decoded::Released(id) => Self::Other(Event::Released(id)),
            Decoded::Stray(PacketType::Pubrel, id, ReasonCode::Success) => Self::Repeated(id),
            Decoded::Auth(_) | Decoded::Stray(..) => Self::Unexpected(format!("{event:?}")),
            Decoded::Subscribed(it) => Self::Answer(it.packet_id, it.codes.iter().collect()),
            Decoded::Unsubscribed(it) => Self::Answer(it.packet_id, it.codes.iter().collect()),
        }
    }
}

impl Client {
    /// Handles bytes from its connection.
    pub(crate) fn receive(
        &mut self,
        bytes: &[u8],
        to: &mut Recorder<'_>,
    ) -> Result<Vec<Event>, Violation> {
        let (mut packets, mut events) = (Vec::new(), Vec::new());
        let Some(connection) = &mut self.connection else {
            return Ok(events);
        };
        self.protocol
            .handle_input(bytes, to.now, &mut connection.unsent, |it| {
                packets.push(Packet::from(it));
            })
            .map_err(|error| Violation::new("well_formed", format!("{}: {error}", self.id)))?;
        for packet in packets {
            self.record(packet, &mut events, to)?;
        }
        for event in &events {
            if let Event::Delivered(it) = event {
                let (message, topic, qos, id) = (it.message, &it.topic, it.qos, it.packet_id);
                let (dup, retain) = (it.dup, it.retain);
                let text = format_args!(
                    "gets {message:?} {topic} {qos:?} {id:?} dup {dup} retain {retain}"
                );
                self.log(text, to);
            } else {
                self.log(format_args!("gets {event:?}"), to);
            }
        }
        Ok(events)
    }

    pub(super) fn current(&mut self) -> &mut Connection {
        let connection = self.connection.as_mut();
        connection.expect("a packet implies a connection")
    }

    fn record(
        &mut self,
        packet: Packet,
        events: &mut Vec<Event>,
        to: &mut Recorder<'_>,
    ) -> Checked {
        match packet {
            Packet::Abandoned(id) => _ = self.outbound.remove(&id),
            Packet::Answer(id, codes) => events.push(self.answered(id, &codes, to)?),
            Packet::Published(id, reason) => {
                let message = self.outbound.remove(&id).expect("it is in flight");
                if reason.is_error() {
                    to.history.published[message.0].refused = Some((to.history.next(), reason));
                } else {
                    events.extend(accept(message, to.history));
                }
                events.push(Event::Finished(message, reason));
            }
            Packet::Received(id) => events.extend(accept(self.outbound[&id], to.history)),
            Packet::Repeated(id) => {
                let is_resumed = to.history.connection(self.current().link).is_resumed;
                ensure(is_resumed, "well_formed", || {
                    format!("{} got a stray PUBREL in a new session", self.id)
                })?;
                events.push(Event::Released(id));
            }
            Packet::Unexpected(text) => {
                let text = format!("{} got {text}", self.id);
                return Err(Violation::new("well_formed", text));
            }
            Packet::Other(mut event) => {
                if let Event::Connected { is_present } = event {
                    self.connected(is_present, to);
                } else if let Event::Delivered(arrival) = &mut event {
                    self.delivered(arrival, to)?;
                } else if let Event::Disconnected(reason) = event {
                    self.current().disconnect_reason = Some(reason);
                } else if let Event::Released(id) = event {
                    self.unreleased.remove(&id);
                }
                events.push(event);
            }
        }
        Ok(())
    }

    fn connected(&mut self, is_present: bool, to: &mut Recorder<'_>) {
        let now = to.history.next();
        if is_present {
            self.session = self.stored;
        } else {
            self.end_session(to);
            self.session = None;
            self.unreleased.clear();
        }
        let connection = self.connection.as_mut();
        let connection = connection.expect("a packet implies a connection");
        connection.is_accepted = true;
        let id = *self.session.get_or_insert_with(|| {
            to.history
                .begin_session(self.number, &self.id, connection.begun)
        });
        let session = to.history.session(id);
        session.is_stored = connection.options.expiry_s > 0;
        if session.is_stored {
            self.stored = Some(id);
        }
        session.tenant = self.tenant;
        session.reads_stream = self.reads_stream;
        // The packet that was to end it has had no effect. The script judges whether that may be.
        if let Some(ended) = session.ended.take() {
            session.doubt_subscriptions(ended);
        }
        let record = to.history.connection(connection.link);
        record.session = Some(id);
        record.connected = Some((now, to.now));
        record.is_resumed = is_present;
        record.ends_session = connection.options.expiry_s == 0;
        for message in self.outbound.values() {
            connection.record_transmission(*message, to);
        }
    }

    fn delivered(&mut self, arrival: &mut Arrival, to: &mut Recorder<'_>) -> Checked {
        let mount = mount_of(self.tenant);
        let message = arrival
            .message
            .and_then(|id| to.history.published.get(id.0));
        ensure(
            message.is_none_or(|it| it.topic.starts_with(&mount)),
            "tenants",
            || {
                format!(
                    "{} below {mount} got a message of another tenant: {message:?}",
                    self.id
                )
            },
        )?;
        arrival.topic.insert_str(0, &mount);
        self.check_intact(arrival, to.history)?;
        let (arrived, is_acknowledged) = (to.history.next(), self.acknowledges_at_once());
        let session = to.history.session(self.session.expect("CONNACK is first"));
        if arrival.qos == Qos::ExactlyOnce {
            self.unreleased.extend(arrival.packet_id);
        }
        let connection = self.current();
        if let Some(id) = arrival.packet_id.filter(|_| !is_acknowledged) {
            connection.due.push_back((id, session.deliveries.len()));
        }
        if let Some(id) = arrival.message {
            arrival.is_repeated = *session.arrived.entry(id).or_insert(arrived) != arrived;
        }
        session.deliveries.push(Delivery {
            arrived,
            at: to.now,
            link: connection.link,
            message: arrival.message,
            topic: arrival.topic.clone(),
            qos: arrival.qos,
            retain: arrival.retain,
            dup: arrival.dup,
            identifiers: arrival.identifiers.clone(),
            is_acknowledged,
        });
        Ok(())
    }

    /// Checks that topic, payload and properties are preserved, [v5 3.3.2-17], [v5 3.3.2-6].
    ///
    /// A stream also tells its reader of gaps, and has dead letters under a topic of their own.
    fn check_intact(&self, arrival: &Arrival, history: &History) -> Checked {
        let is_v5 = self.version == Version::V5;
        let message = arrival.message.and_then(|id| history.published.get(id.0));
        // A stored expiry is a wall time, so a step backwards prolongs it.
        let step_s = history.clock_step.as_millis().div_ceil(1000);
        let longest_s = |expiry_s| u128::from(expiry_s) + step_s;
        let clears = |it: &Published| it.payload_bytes == 0 && it.topic == arrival.topic;
        let is_intact = match arrival.message.zip(message) {
            None if self.reads_stream => arrival.offset.is_none(),
            None if arrival.topic.contains(ALERTS) => arrival.payload.is_empty(),
            None if arrival.payload.is_empty() => history.published.iter().any(clears),
            None => arrival.payload == FAULTY_PAYLOAD,
            Some((id, message)) => {
                message.payload(id) == arrival.payload
                    && (message.topic == arrival.topic || self.reads_stream)
                    && arrival.has_property == (message.has_properties && is_v5)
                    && arrival.expiry_s.is_some() == (message.expiry_s.is_some() && is_v5)
                    && arrival.expiry_s.map(u128::from) <= message.expiry_s.map(longest_s)
            }
        };
        ensure(is_intact, "well_formed", || {
            format!("{} got {arrival:?}, which was {message:?}", self.id)
        })
    }
}

/// Records the acknowledgement that transfers a message to the broker, unless an earlier one has.
fn accept(id: PublishId, history: &mut History) -> Option<Event> {
    let now = history.next();
    let first = *history.published[id.0].acknowledged.get_or_insert(now);
    (first == now).then_some(Event::Accepted(id))
}
