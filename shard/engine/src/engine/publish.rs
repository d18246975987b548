//! PUBLISH from a client.

mod ack;
mod adoption;
mod allowed;
mod api;
mod assignment;
mod backlog;
mod backpressure;
mod broadcast;
mod delayed;
mod delivery_ack;
mod dispatch;
mod fan_out;

mod internal;
mod job;
mod lookahead;
mod outbox;

mod redispatch;
mod retain_or_delay;
mod route;
mod rules;
mod sources;

use core::num::NonZeroU16;

use shard_session::InboundOutcome;
use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, Serial, TopicRef};
use wire_mqtt::{PayloadFormat, Publish, ReasonCode};

use super::Engine;
use super::receive::Step;
use crate::clients::{Author, EffectiveTopic, is_within_limits, limit};
use crate::interface::{Outputs, Violation};
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Watermarks;

pub(crate) use self::assignment::{Assignment, add_header, split_header};
pub(crate) use self::backpressure::{BackpressureHandler, Shedding};
pub(crate) use self::broadcast::{BroadcastHandler, Broadcasts};
pub(crate) use self::delayed::{DelayError, Delayed, DelayedHandler, split_delay};

pub(crate) use self::internal::{InternalPublishes, RetainHandler};
pub(crate) use self::outbox::{OutboxRecord, OutboxWriter};
pub(crate) use self::route::{DeliveryMode, RoutePlan, Routed, Scope};

/// Why a PUBLISH is rejected.
enum Fault {
    /// The connection ends with this reason.
    Disconnect(ReasonCode),
    /// The message is dropped. The acknowledgement carries this reason, where QoS and version
    /// allow.
    Refuse(ReasonCode),
}

impl Engine {
    /// Handles a PUBLISH, either completely or by parking it.
    pub(super) fn handle_publish(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let Some((session, _)) = self.clients.session_of(key) else {
            return Step::Gone;
        };
        if self.clients.cluster.is_holding_input()
            && let Some(step) = self.park_after_pause(key, publish.retain, now)
        {
            return step;
        }
        // First, because an alias mapping applies even if the message is rejected.
        let topic = match self.resolve_alias(key, publish) {
            Ok(topic) => topic,
            Err(reason @ ReasonCode::QuotaExceeded) => {
                return self.disconnect_over_limit(key, reason, limit::ALIAS_BYTES, now, out);
            }
            Err(ReasonCode::ProtocolError) => {
                return self.disconnect_violator(key, Violation::UnknownAlias, now, out);
            }
            Err(reason) => return self.disconnect(key, reason, now, out),
        };
        let arrival = self.admit_inbound(session, publish, now);
        // A crash may have come between storing the message and storing its retained copy or the outputs of its rules.
        let is_tapped_again =
            |id| self.clients.rules.is_active() && self.clients.is_recovered_exchange(session, id);
        let is_repeated = arrival == InboundOutcome::Duplicate
            && (publish.packet_id.is_some_and(is_tapped_again)
                || self.clients.unretained_since(session, publish).is_some());
        let step = match arrival {
            InboundOutcome::Duplicate if is_repeated => {
                self.new_publish((key, session), publish, (topic.as_ref(), true), now, out)
            }
            InboundOutcome::New => {
                self.new_publish((key, session), publish, (topic.as_ref(), false), now, out)
            }
            InboundOutcome::Duplicate => {
                self.clients.counters.packets_publish_inuse += 1;
                let waits = publish
                    .packet_id
                    .map(|id| self.duplicate_watermarks(session, id));
                let waits = waits.unwrap_or_default();
                self.acknowledge(key, publish, ReasonCode::Success, waits, out);
                Step::Done
            }
            // Only a 5.0 client has this limit.
            InboundOutcome::TooManyAwaited => {
                let topic = Some(topic.as_ref().as_str());
                self.clients.note_limit(session, limit::AWAITING_REL, topic);
                self.clients.counters.packets_publish_quota_exceeded += 1;
                let reason = ReasonCode::QuotaExceeded;
                self.acknowledge(key, publish, reason, Watermarks::NONE, out);
                Step::Done
            }
            InboundOutcome::Violation(reason) => {
                self.clients.counters.packets_publish_quota_exceeded += 1;
                self.disconnect(key, reason, now, out)
            }
        };
        match step {
            Step::Done => self
                .clients
                .counters
                .count_publishes_received(publish.qos, 1),
            // Undo the admission: the packet will be retried, possibly on another connection.
            Step::Parked | Step::Gone | Step::Last if arrival == InboundOutcome::New => {
                self.undo_inbound(session, publish);
            }
            Step::Parked | Step::Gone | Step::Last => {}
        }
        step
    }

    /// Checks a PUBLISH against the receive quota, and detects QoS 2 duplicates.
    fn admit_inbound(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        now: Instant,
    ) -> InboundOutcome {
        if publish.qos == Qos::AtMostOnce {
            return InboundOutcome::New;
        }
        let limits = self.clients.inbound_limits(key);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return InboundOutcome::New;
        };
        match (publish.qos, publish.packet_id) {
            (Qos::AtLeastOnce, _) => session.inbound.publish_qos1(&limits),
            (Qos::ExactlyOnce, Some(id)) => session.inbound.publish_qos2(id, &limits, now),
            (Qos::AtMostOnce, _) | (Qos::ExactlyOnce, None) => InboundOutcome::New,
        }
    }

    fn undo_inbound(&mut self, key: SessionKey, publish: &Publish<'_>) {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        match (publish.qos, publish.packet_id) {
            (Qos::AtLeastOnce, _) => session.inbound.acknowledged(),
            (Qos::ExactlyOnce, Some(id)) => session.inbound.refused(id),
            (Qos::AtMostOnce, _) | (Qos::ExactlyOnce, None) => {}
        }
    }

    /// Validates a PUBLISH and returns its effective topic, or the outcome of rejecting it.
    fn checked_topic<'t>(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        topic: TopicRef<'t>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<EffectiveTopic<'t>, Step> {
        let checked = self.check_publish(key, publish, topic);
        let effective = checked.and_then(|()| {
            let effective = self.clients.effective_topic(Author::Client(session), topic);
            effective.map_err(Fault::Refuse)
        });
        match effective {
            Ok(effective) => Ok(effective),
            Err(Fault::Disconnect(reason)) => {
                self.clients.counters.packets_publish_error += 1;
                Err(self.disconnect(key, reason, now, out))
            }
            Err(Fault::Refuse(reason)) => {
                self.clients.counters.packets_publish_error += 1;
                if !is_within_limits(topic.as_str(), &self.clients.settings.mqtt) {
                    self.clients
                        .note_limit(session, limit::TOPIC, Some(topic.as_str()));
                }
                self.clients
                    .deny_topic(session, publish, topic, reason, out);
                Err(self.refuse_publish(key, publish, reason, out))
            }
        }
    }

    /// Validates, authorizes and publishes. One that `is_repeated` has been delivered before, and goes to no subscriber.
    fn new_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        (topic, is_repeated): (TopicRef<'_>, bool),
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let effective = match self.checked_topic((key, session), publish, topic, now, out) {
            Ok(effective) => effective,
            Err(step) => return step,
        };
        let check = ("publish", effective.as_ref().as_str(), 0);
        let (authorization, decision_counts) =
            self.acl_handler()
                .authorize_publish(key, session, publish, effective.as_ref(), out);
        if !authorization.allows_all() {
            self.clients
                .raise_authorization(session, check, (&authorization, decision_counts));
        }
        if let Some(step) = self.reject_unauthorized(key, publish, &authorization, now, out) {
            self.clients.counters.count_decisions(decision_counts);
            return step;
        }
        let mut scratch = Vec::new();
        let serial = self.clients.serial_of_packet(key);
        let message = MessageRef {
            provenance: serial.as_ref().map_or(Provenance::NONE, Serial::provenance),
            ..self.message_of(session, publish, effective.as_ref(), &mut scratch, now)
        };
        let step = self.publish_allowed((key, session), publish, (message, is_repeated), now, out);
        // A parked packet is counted on its retry.
        if step == Step::Done {
            self.clients.counters.count_decisions(decision_counts);
            self.clients
                .raise_authorization(session, check, (&authorization, decision_counts));
        } else if step == Step::Parked
            && serial.is_some()
            && let Some(connection) = self.clients.connections.get_mut(key)
        {
            connection.pending_mut().serial = serial;
        }
        step
    }

    /// Builds the message of a PUBLISH. Its properties may be encoded into `scratch`.
    fn message_of<'m>(
        &self,
        key: SessionKey,
        publish: &Publish<'m>,
        topic: TopicRef<'m>,
        scratch: &'m mut Vec<u8>,
        now: Instant,
    ) -> MessageRef<'m> {
        let session = self.clients.sessions.get(key);
        MessageRef {
            topic,
            payload: publish.payload,
            properties: publish.properties.forward(scratch),
            qos: publish.qos,
            retain: publish.retain,
            expiry: self.expiry(publish, now),
            publisher: session.map_or(PublisherId::BROKER, |session| session.publisher),
            received_at: now,
            provenance: Provenance::NONE,
        }
    }

    /// The topic, through its alias if the packet has one.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 3.3.2.3.4.
    fn resolve_alias<'p>(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'p>,
    ) -> Result<EffectiveTopic<'p>, ReasonCode> {
        let alias = publish.properties.topic_alias.map(NonZeroU16::get);
        let (Some(alias), maximum) = (alias, self.clients.mqtt_at(key).connect.topic_alias_max)
        else {
            // The decoder refuses a packet with neither.
            return publish
                .topic
                .map(EffectiveTopic::Borrowed)
                .ok_or(ReasonCode::ProtocolError);
        };
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return Err(ReasonCode::UnspecifiedError);
        };
        let aliases = &mut connection.aliases.get_or_insert_default().inbound;
        match publish.topic {
            Some(topic) => {
                aliases.set(alias, topic, maximum)?;
                Ok(EffectiveTopic::Borrowed(topic))
            }
            None => Ok(EffectiveTopic::Owned(
                aliases.get(alias, maximum)?.to_owned(),
            )),
        }
    }

    fn check_publish(
        &self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        topic: TopicRef<'_>,
    ) -> Result<(), Fault> {
        let mqtt = self.clients.mqtt_at(key);
        // [v5 3.2.2-11], [v5 3.2.2-14]: features that CONNACK declared unavailable.
        if publish.qos > mqtt.connect.qos_max {
            return Err(Fault::Disconnect(ReasonCode::QosNotSupported));
        }
        if publish.retain && !mqtt.connect.retain_available {
            return Err(Fault::Disconnect(ReasonCode::RetainNotSupported));
        }
        self.clients
            .check_topic(topic.as_str())
            .map_err(Fault::Refuse)?;
        let text_payload = publish.properties.payload_format == Some(PayloadFormat::Text);
        if mqtt.payload_format_validated
            && text_payload
            && core::str::from_utf8(publish.payload).is_err()
        {
            return Err(Fault::Refuse(ReasonCode::PayloadFormatInvalid));
        }
        Ok(())
    }

    fn expiry(&self, publish: &Publish<'_>, now: Instant) -> Expiry {
        let own = publish.properties.expiry_interval_s;
        let cap = self.clients.settings.mqtt.message_expiry_max_s;
        Expiry::after(own.into_iter().chain(cap).min(), now)
    }
}
