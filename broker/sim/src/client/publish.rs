//! Messages to the broker.

use wire_client::VerbError;
use wire_message::{Qos, TopicRef};
use wire_mqtt::{PacketId, Publish, PublishProperties, ReasonCode, UserProperties, Version};

use super::connect::request_violation;
use super::{Client, Kind};
use crate::context::SimContext;
use crate::history::{PublishId, Published, Transmission};
use crate::violation::{Checked, Violation, ensure};

/// The user property of messages that have one.
pub(super) const USER_PROPERTY: (&str, &str) = ("colour", "blue");

impl Client {
    /// Publishes to a random topic, if the in-flight window has room.
    pub(super) fn publish(&mut self, context: &mut SimContext) -> Checked {
        let mut topic = self.topic(context);
        let bursts = if context.plan.is_selective() {
            300
        } else {
            100
        };
        if !context.rng.chance(bursts) {
            return self.publish_to(topic, context);
        }
        // A burst, which the broker is likely to read at once: on one topic, or on ones that were never used.
        let qos = context.rng.pick(&[Qos::AtMostOnce, Qos::AtLeastOnce]);
        let (retain, is_new) = (context.rng.chance(400), context.rng.chance(500));
        if self.kind != Kind::Transient && context.rng.chance(400) {
            let clients = u32::try_from(context.plan.clients).expect("a run has few clients");
            topic = format!("inbox/{}/0", context.rng.between(1, clients));
        }
        for _ in 0..context.rng.between(2, 6) {
            if is_new {
                topic.truncate(topic.rfind('/').map_or(0, |slash| slash + 1));
                topic += &(context.history.published.len() + 1_000).to_string();
            }
            self.publish_as(topic.clone(), (qos, retain), context)?;
        }
        Ok(())
    }

    /// Publishes something to `topic`, if there is room in the window.
    pub(crate) fn publish_to(&mut self, topic: String, context: &mut SimContext) -> Checked {
        let rng = &mut context.rng;
        let qos = rng.pick(&[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]);
        let retain = rng.chance(250);
        self.publish_as(topic, (qos, retain), context)
    }

    fn publish_as(
        &mut self,
        topic: String,
        (qos, retain): (Qos, bool),
        context: &mut SimContext,
    ) -> Checked {
        if !self.is_connected() {
            return Ok(());
        }
        let rng = &mut context.rng;
        let needs_disk = self.kind != Kind::Transient;
        let delay_s = (needs_disk && rng.chance(30)).then(|| rng.between(1, 3));
        let retain = needs_disk && delay_s.is_none() && retain;
        let payload_bytes = match rng.below(20) {
            0 if retain => 0,
            1 => context.plan.payload_bytes_max,
            _ => 4 + rng.between(0, context.plan.payload_bytes_max.min(40)),
        };
        let is_v5 = self.version == Version::V5;
        let may_expire = is_v5 && delay_s.is_none() && rng.chance(100);
        let published = Published {
            publisher: self.number,
            session: self.session_state.session,
            topic,
            qos,
            retain,
            payload_bytes,
            has_properties: is_v5 && rng.chance(200),
            expiry_s: may_expire.then(|| rng.between(1, 3)),
            delay_s,
            transmissions: Vec::new(),
            accepted: None,
            acknowledged: None,
            may_be_lost: false,
        };
        let id = PublishId(context.history.published.len());
        let packet_id = match self.transmit(id, &published, context) {
            Err(VerbError::WindowFull) => return Ok(()),
            other => other.map_err(request_violation)?,
        };
        let Some(transport) = &self.transport else {
            return Ok(());
        };
        let (link, end) = (transport.link, transport.end(context));
        context.log(format_args!(
            "{} publishes {} on {} {link:?}: {qos:?} {packet_id:?} retain {retain} expiry {:?} size {payload_bytes}",
            self.id, id.0, published.topic, published.expiry_s
        ));
        let sent = context.history.next();
        context.history.publish(published);
        context.history.published[id.0]
            .transmissions
            .push(Transmission {
                sent,
                at: context.now,
            });
        context
            .history
            .connection(link)
            .awaiting
            .push_back((end, id));
        context.stats.published += 1;
        if let Some(packet_id) = packet_id {
            self.session_state.outbound.insert(packet_id, id);
        }
        Ok(())
    }

    fn transmit(
        &mut self,
        id: PublishId,
        message: &Published,
        context: &SimContext,
    ) -> Result<Option<PacketId>, VerbError> {
        let transport = self.transport.as_mut().ok_or(VerbError::NotConnected)?;
        let payload = message.payload(id);
        let pairs: &[(&str, &str)] = if message.has_properties {
            &[USER_PROPERTY]
        } else {
            &[]
        };
        let topic = match message.delay_s {
            Some(delay_s) => format!("$delayed/{delay_s}/{}", message.topic),
            None => message.topic.clone(),
        };
        let topic = TopicRef::new(&topic).expect("the simulator's topics are valid");
        let publish = Publish {
            qos: message.qos,
            retain: message.retain,
            properties: PublishProperties {
                expiry_interval_s: message.expiry_s,
                user_properties: UserProperties::new(pairs),
                ..PublishProperties::default()
            },
            ..Publish::new(topic, &payload)
        };
        self.protocol
            .publish(&publish, context.now, &mut transport.unsent)
    }

    /// Records the retransmission of unacknowledged messages, which the window may defer.
    pub(super) fn record_resent(&self, context: &mut SimContext) {
        let Some(transport) = &self.transport else {
            return;
        };
        let (link, end) = (transport.link, transport.end(context));
        for id in self.session_state.outbound.values() {
            let sent = context.history.next();
            context.history.published[id.0]
                .transmissions
                .push(Transmission {
                    sent,
                    at: context.now,
                });
            context
                .history
                .connection(link)
                .awaiting
                .push_back((end, *id));
            context.stats.resent += 1;
        }
    }

    /// Handles PUBREC, which transfers ownership of the message to the broker.
    pub(super) fn handle_received(&self, packet_id: PacketId, context: &mut SimContext) -> Checked {
        let id = self.session_state.outbound.get(&packet_id).copied();
        ensure(id.is_some(), "acknowledged", || {
            format!("{} has no publish in flight with {packet_id:?}", self.id)
        })?;
        if let Some(id) = id {
            let now = context.history.next();
            context.history.published[id.0]
                .acknowledged
                .get_or_insert(now);
        }
        Ok(())
    }

    /// PUBACK or PUBCOMP arrived, or PUBREC with an error.
    pub(super) fn handle_published(
        &mut self,
        packet_id: PacketId,
        reason: ReasonCode,
        context: &mut SimContext,
    ) -> Checked {
        if reason == ReasonCode::QuotaExceeded && context.may_disk_fail() {
            context.stats.refused += 1;
            self.session_state.outbound.remove(&packet_id);
            return Ok(());
        }
        // No other refusal is allowed, except of a repeated PUBREL. Having no matching subscribers is not an error.
        let id = self.session_state.outbound.get(&packet_id);
        let is_repeated = id.is_some_and(|id| context.history.message(*id).transmissions.len() > 1);
        ensure(
            !reason.is_error() || is_repeated && reason == ReasonCode::PacketIdentifierNotFound,
            "acknowledged",
            || format!("{}: {packet_id:?} was refused: {reason:?}", self.id),
        )?;
        self.handle_received(packet_id, context)?;
        self.session_state.outbound.remove(&packet_id);
        Ok(())
    }

    /// Drops an unacknowledged message of a session that the broker discarded.
    pub(super) fn handle_abandoned(&mut self, packet_id: PacketId) -> Result<(), Violation> {
        let id = self.session_state.outbound.remove(&packet_id);
        ensure(id.is_some(), "acknowledged", || {
            format!("{} had no {packet_id:?}", self.id)
        })
    }

    fn topic(&self, context: &mut SimContext) -> String {
        let topics = context.plan.topics;
        let number = context.rng.below(topics);
        match self.kind {
            Kind::Ordinary if context.plan.members > 0 && context.rng.chance(250) => {
                format!("work/{number}")
            }
            Kind::Transient => format!("$passing/{number}"),
            Kind::Ordinary | Kind::Observer | Kind::Member => {
                format!("room/{}/{number}", number % 3)
            }
        }
    }
}
