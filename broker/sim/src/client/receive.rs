//! Handling of packets from the broker.

use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::connect::request_violation;
use super::event::{Arrival, OwnedEvent};
use super::{Behavior, Client};
use crate::context::SimContext;
use crate::history::{Delivery, PublishId, publish_id_in};
use crate::violation::{Checked, Violation, ensure};

impl Client {
    /// Handles one event.
    pub(super) fn handle(&mut self, event: OwnedEvent, context: &mut SimContext) -> Checked {
        context.log(format_args!("{} on {:?}: {event:?}", self.id, self.link()));
        match event {
            OwnedEvent::Abandoned(packet_id) => self.handle_abandoned(packet_id),
            OwnedEvent::Connected { is_present } => self.handle_connack(is_present, context),
            OwnedEvent::Delivered(arrival) => self.handle_arrival(*arrival, context),
            OwnedEvent::Disconnected(reason) => {
                if let Some(transport) = &mut self.transport {
                    transport.disconnect_reason = Some(reason);
                }
                Ok(())
            }
            OwnedEvent::Published(packet_id, reason) => {
                self.handle_published(packet_id, reason, context)
            }
            OwnedEvent::Received(packet_id) => self.handle_received(packet_id, context),
            OwnedEvent::Refused(reason) => self.handle_refusal(reason, context),
            OwnedEvent::Released(packet_id) => {
                self.session_state.unreleased.remove(&packet_id);
                self.session_state.retained.remove(&packet_id);
                Ok(())
            }
            OwnedEvent::Subscribed(packet_id, codes) => {
                self.handle_suback(packet_id, &codes, context)
            }
            OwnedEvent::Unsubscribed(packet_id) => self.handle_unsuback(packet_id, context),
            OwnedEvent::Pong => Ok(()),
            OwnedEvent::Repeated => {
                let link = self.link().expect("a packet implies a connection");
                ensure(
                    context.history.connection(link).is_resumed,
                    "well_formed",
                    || format!("{} got a stray PUBREL in a new session", self.id),
                )
            }
            OwnedEvent::Unexpected(text) => Err(Violation::new(
                "well_formed",
                format!("{} got {text}", self.id),
            )),
        }
    }

    fn handle_arrival(&mut self, arrival: Arrival, context: &mut SimContext) -> Checked {
        let transport = self
            .transport
            .as_mut()
            .expect("a packet implies a connection");
        let link = transport.link;
        let session = self.session_state.session.ok_or_else(|| {
            Violation::new(
                "well_formed",
                format!("{} got PUBLISH before CONNACK", self.id),
            )
        })?;
        let position = context.history.session(session).deliveries.len();
        transport
            .due
            .extend(arrival.packet_id.map(|it| (it, position)));
        if arrival.qos == Qos::ExactlyOnce {
            self.session_state.unreleased.extend(arrival.packet_id);
            if arrival.retain {
                self.session_state.retained.extend(arrival.packet_id);
            }
        }
        let id = publish_id_in(&arrival.payload);
        if let Some(id) = id {
            self.check(&arrival, id, context)?;
        }
        context.stats.delivered += 1;
        context.stats.redelivered += u64::from(arrival.dup);
        context.stats.retained += u64::from(arrival.retain);
        context.stats.wills += u64::from(arrival.topic.starts_with("will/"));
        let delivery = Delivery {
            arrived: context.history.next(),
            link,
            message: id,
            topic: arrival.topic,
            qos: arrival.qos,
            retain: arrival.retain,
            dup: arrival.dup,
            identifiers: arrival.identifiers,
            is_acknowledged: false,
        };
        context.history.session(session).deliveries.push(delivery);
        Ok(())
    }

    /// Checks that topic, payload and properties are preserved, [v5 3.3.2-17], [v5 3.3.2-6].
    fn check(&self, arrival: &Arrival, id: PublishId, context: &SimContext) -> Checked {
        let message = context.history.published.get(id.0);
        let Some(message) = message else {
            return Err(Violation::new(
                "well_formed",
                format!("{} got {arrival:?}", self.id),
            ));
        };
        let is_v5 = self.version == Version::V5;
        let is_intact = message.payload(id) == arrival.payload
            && message.topic == arrival.topic
            && arrival.has_property == (message.has_properties && is_v5)
            && arrival.expiry_s.is_some() == (message.expiry_s.is_some() && is_v5)
            && arrival.expiry_s <= message.expiry_s;
        ensure(is_intact, "well_formed", || {
            format!("{} got {arrival:?}, which was {message:?}", self.id)
        })
    }

    /// Sends acknowledgements that are due, sometimes late, always in order.
    pub(super) fn acknowledge(&mut self, behavior: Behavior, context: &mut SimContext) -> Checked {
        let is_hung =
            behavior == Behavior::Random && self.pod.is_some_and(|it| it.is_hung(context));
        if !self.is_connected() || self.stalled_until > context.now || is_hung {
            return Ok(());
        }
        let Some(transport) = &mut self.transport else {
            return Ok(());
        };
        while let Some((packet_id, position)) = transport.due.front().copied() {
            if behavior == Behavior::Random && context.rng.chance(300) {
                break;
            }
            transport.due.pop_front();
            if let Some(session) = self.session_state.session {
                context.history.session(session).deliveries[position].is_acknowledged = true;
            }
            self.protocol
                .acknowledge(
                    packet_id,
                    ReasonCode::Success,
                    context.now,
                    &mut transport.unsent,
                )
                .map_err(request_violation)?;
        }
        Ok(())
    }
}
