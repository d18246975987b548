//! Subscriptions, MESSAGE frames and their acknowledgement.
//!
//! Each subscription has an MQTT subscription identifier, its *number*. A message ID is that number
//! and a serial number, so an ACK of any version names its subscription.

use wire_message::Qos;
use wire_mqtt::{
    Ack, FilterRequest, FilterRequests, Filters, Packet, PacketId, Publish, ReasonCode, Subscribe,
    SubscribeProperties, Unsubscribe, UserProperties, VARINT_MAX,
};
use wire_stomp::{Command, Frame, Version};

use super::receipts::Receipts;
use super::{Refusal, is_reserved, required};
use crate::upstream::is_filter;
use crate::{Context, Counter};

/// Limit on subscriptions per client. Exceeding it sends ERROR.
const SUBSCRIPTIONS_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Auto,
    /// An acknowledgement covers all earlier messages of the subscription.
    Client,
    ClientIndividual,
}

#[derive(Debug)]
struct Subscription {
    number: u32,
    id: Box<str>,
    destination: Box<str>,
    mode: Mode,
    /// Its SUBSCRIBE, until that is answered.
    awaits: Option<PacketId>,
}

/// A MESSAGE whose PUBACK waits for the client. The engine's in-flight window bounds them.
#[derive(Clone, Copy, Debug)]
struct Unacknowledged {
    number: u32,
    serial: u64,
    packet_id: PacketId,
}

/// The subscriptions of one client.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// Ordered by number.
    all: Vec<Subscription>,
    unacknowledged: Vec<Unacknowledged>,
    last_number: u32,
    last_serial: u64,
}

impl Subscriptions {
    pub(super) fn subscribe(
        &mut self,
        frame: &Frame<'_>,
        receipts: &mut Receipts,
        context: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let destination = required(frame, "destination")?;
        // In 1.0 the ID is optional.
        let id = frame.header("id").unwrap_or(destination);
        let (mode, qos) = match frame.header("ack").unwrap_or("auto") {
            "auto" => (Mode::Auto, Qos::AtMostOnce),
            "client" => (Mode::Client, Qos::AtLeastOnce),
            "client-individual" => (Mode::ClientIndividual, Qos::AtLeastOnce),
            other => return Err(Refusal::Fatal(format!("Unknown ack mode {other}"))),
        };
        if self
            .all
            .iter()
            .any(|it| *it.id == *id || *it.destination == *destination)
        {
            let message =
                format!("A subscription has the id {id} or the destination {destination} already");
            return Err(Refusal::Ignored(message));
        }
        if self.all.len() == SUBSCRIPTIONS_MAX {
            return Err(Refusal::Ignored(format!(
                "More than {SUBSCRIPTIONS_MAX} subscriptions"
            )));
        }
        if self.last_number == VARINT_MAX {
            return Err(Refusal::Fatal(
                "Subscription identifiers are used up".to_owned(),
            ));
        }
        self.last_number += 1;
        let packet_id = receipts.await_packet(frame.header("receipt"));
        let requests = [FilterRequest::new(destination, qos)];
        let subscribe = Subscribe {
            packet_id,
            properties: SubscribeProperties {
                subscription_id: Some(self.last_number),
                user_properties: UserProperties::default(),
            },
            requests: FilterRequests::new(&requests),
        };
        if is_filter(destination) && context.mqtt(&Packet::Subscribe(subscribe)) {
            self.all.push(Subscription {
                number: self.last_number,
                id: id.into(),
                destination: destination.into(),
                mode,
                awaits: Some(packet_id),
            });
        } else {
            receipts.answer(packet_id, ReasonCode::TopicFilterInvalid);
        }
        Ok(())
    }

    /// Handles a SUBACK, and removes the subscription if it was refused.
    pub(super) fn answer(&mut self, packet_id: PacketId, reason: ReasonCode) {
        self.all.retain_mut(|it| {
            it.awaits.take_if(|id| *id == packet_id).is_none() || !reason.is_error()
        });
    }

    pub(super) fn unsubscribe(
        &mut self,
        frame: &Frame<'_>,
        receipts: &mut Receipts,
        context: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let index = if let (None, Some(wanted)) = (frame.header("id"), frame.header("destination"))
        {
            self.all.iter().position(|it| *it.destination == *wanted)
        } else {
            let id = required(frame, "id")?;
            self.all.iter().position(|it| *it.id == *id)
        };
        let Some(subscription) = index.map(|index| self.all.remove(index)) else {
            receipts.push(frame.header("receipt"));
            return Ok(());
        };
        context.mqtt(&Packet::Unsubscribe(Unsubscribe {
            packet_id: receipts.await_packet(frame.header("receipt")),
            user_properties: UserProperties::default(),
            filters: Filters::new(&[&subscription.destination]),
        }));
        self.release(|it| it.number == subscription.number, false, context);
        Ok(())
    }

    /// Sends a MESSAGE for each subscription that the PUBLISH is for.
    pub(super) fn deliver(
        &mut self,
        publish: &Publish<'_>,
        version: Version,
        context: &mut Context<'_>,
    ) {
        let (properties, before) = (
            &publish.properties,
            (self.last_serial, self.unacknowledged.len()),
        );
        for number in properties.subscription_ids {
            let Ok(index) = self.all.binary_search_by_key(&number, |it| it.number) else {
                continue;
            };
            self.last_serial += 1;
            let (subscription, serial) = (&self.all[index], self.last_serial);
            let (id, is_manual) = (
                format!("{number}-{serial}"),
                subscription.mode != Mode::Auto,
            );
            let headers = [
                ("subscription", &*subscription.id),
                ("message-id", &id),
                (
                    "destination",
                    publish.topic.map_or("", |topic| topic.as_str()),
                ),
                (
                    "content-type",
                    properties.content_type.unwrap_or("text/plain"),
                ),
            ];
            let others = properties
                .user_properties
                .iter()
                .filter(|(name, _)| !is_reserved(name));
            let headers = headers
                .into_iter()
                .chain(is_manual.then_some(("ack", &*id)));
            let headers = headers.chain(others);
            context.send_with(|out| {
                Frame::write(Command::Message, headers, publish.payload, version, out);
            });
            if let Some(packet_id) = publish.packet_id
                && is_manual
                && publish.qos == Qos::AtLeastOnce
            {
                self.unacknowledged.push(Unacknowledged {
                    number,
                    serial,
                    packet_id,
                });
            }
        }
        if self.last_serial == before.0 {
            context.count(Counter::MessagesDropped);
        }
        if let Some(id) = publish
            .packet_id
            .filter(|_| self.unacknowledged.len() == before.1)
        {
            let ack = Ack::new(id, ReasonCode::Success);
            let is_qos_2 = publish.qos == Qos::ExactlyOnce;
            context.mqtt(&if is_qos_2 {
                Packet::Pubrec(ack)
            } else {
                Packet::Puback(ack)
            });
        }
    }

    /// Handles ACK, or NACK unless `is_ack`. Unknown IDs are ignored: messages of QoS 0 are not tracked.
    pub(super) fn acknowledge(&mut self, id: &str, is_ack: bool, context: &mut Context<'_>) {
        let parts = id.split_once('-');
        let parts = parts.and_then(|(number, serial)| number.parse().ok().zip(serial.parse().ok()));
        let Some((number, serial)): Option<(u32, u64)> = parts else {
            return;
        };
        let is_cumulative = self
            .all
            .iter()
            .any(|it| it.number == number && it.mode == Mode::Client);
        let is_covered = |it: &Unacknowledged| {
            it.number == number && (it.serial == serial || is_cumulative && it.serial < serial)
        };
        self.release(is_covered, is_ack, context);
    }

    /// Forgets some messages, and sends PUBACK for those that no other subscription waits for.
    fn release(
        &mut self,
        is_covered: impl Fn(&Unacknowledged) -> bool,
        is_ack: bool,
        context: &mut Context<'_>,
    ) {
        let released: Vec<_> = self
            .unacknowledged
            .extract_if(.., |it| is_covered(it))
            .collect();
        let reason = if is_ack {
            ReasonCode::Success
        } else {
            ReasonCode::UnspecifiedError
        };
        for Unacknowledged { packet_id, .. } in released {
            if self
                .unacknowledged
                .iter()
                .all(|it| it.packet_id != packet_id)
            {
                context.mqtt(&Packet::Puback(Ack::new(packet_id, reason)));
            }
        }
    }
}
