//! Messages to the broker.

use wire_client::VerbError;
use wire_message::TopicRef;
use wire_mqtt::{Publish, PublishProperties, UserProperties};

use super::{Client, Connection, Recorder};
use crate::history::{PublishId, Published, Transmission, mount_of};

/// The user property of messages that have one.
pub(super) const USER_PROPERTY: (&str, &str) = ("colour", "blue");

impl Client {
    /// Sends a message, if the client is connected and its in-flight window has room.
    pub(crate) fn publish(
        &mut self,
        mut message: Published,
        to: &mut Recorder<'_>,
    ) -> Option<PublishId> {
        let is_connected = self.is_connected();
        let connection = self.connection.as_mut().filter(|_| is_connected)?;
        let id = to.history.next_message();
        let payload = message.payload(id);
        let pairs = &[USER_PROPERTY][..usize::from(message.has_properties)];
        let topic = match message.delay_s {
            Some(delay_s) => format!("$delayed/{delay_s}/{}", message.topic),
            None => message.topic.clone(),
        };
        let publish = Publish {
            qos: message.qos,
            retain: message.retain,
            properties: PublishProperties {
                expiry_interval_s: message.expiry_s,
                response_topic: message.response_topic.as_deref().map(topic_name),
                correlation_data: message.correlation_data.as_deref(),
                user_properties: UserProperties::new(pairs),
                ..PublishProperties::default()
            },
            ..Publish::new(topic_name(&topic), &payload)
        };
        let packet_id = match self
            .protocol
            .publish(&publish, to.now, &mut connection.unsent)
        {
            Err(VerbError::WindowFull) => return None,
            other => other.expect("the packet is valid"),
        };
        (message.publisher, message.session) = (self.number, self.session);
        message.since = to.now;
        let (qos, retain, size) = (message.qos, message.retain, payload.len());
        message.topic.insert_str(0, &mount_of(self.tenant));
        to.history.publish(message);
        to.history.expect(id);
        connection.record_transmission(id, to);
        self.outbound.extend(packet_id.map(|it| (it, id)));
        self.log(
            format_args!("PUBLISH {id} {topic} {qos:?} {packet_id:?} retain {retain} size {size}"),
            to,
        );
        Some(id)
    }
}

impl Connection {
    /// Records that a message is among the bytes so far, or will be once the window has room.
    pub(super) fn record_transmission(&self, id: PublishId, to: &mut Recorder<'_>) {
        let transmission = Transmission {
            sent: to.history.next(),
            at: to.now,
            link: self.link,
        };
        to.history.published[id.0].transmissions.push(transmission);
        let awaiting = &mut to.history.connection(self.link).awaiting;
        awaiting.push_back((self.end(), id));
    }
}

fn topic_name(text: &str) -> TopicRef<'_> {
    TopicRef::new(text).expect("the simulator's topics are valid")
}
