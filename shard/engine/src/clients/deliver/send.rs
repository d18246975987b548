//! Encoding a delivery as a PUBLISH for one connection.

use shard_session::{AliasUse, Delivery};
use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;
use wire_mqtt::forward::{Form, size};

use crate::clients::Clients;
use crate::clients::tap::Dropped;
use crate::interface::{Cause, Output, Outputs};
use crate::key::ConnectionKey;
use crate::metrics::{Discard, Traffic};
use crate::routing::{DeliveryOptions, Encoded, Envelope};

impl Clients {
    /// Sends a PUBLISH with DUP, \[v5 3.3.1-1\], \[v311 3.3.1-1\]; false if the client does not
    /// accept a packet of its size.
    pub(crate) fn send_again(
        &mut self,
        connection: ConnectionKey,
        id: PacketId,
        delivery: &Delivery,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let Some(version) = self.connections.get(connection).map(|c| c.version) else {
            return true;
        };
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let options = DeliveryOptions::of(delivery, &ids);
        let mount = self.mount_bytes(connection);
        let mut envelope = Envelope::shared(delivery.message(), now);
        if self.discard_if_too_large(connection, &options, &envelope) {
            return false;
        }
        let form = Form {
            dup: true,
            ..envelope.form(version, &options)
        };
        let encoded = envelope.encode(&form, mount, &mut out.bytes);
        let qos = delivery.qos();
        self.emit(connection, encoded, Some(id), &mut envelope, qos, out);
        true
    }

    /// Like [`Self::is_too_large`], for a delivery that nothing else keeps.
    pub(super) fn discard_if_too_large(
        &mut self,
        connection: ConnectionKey,
        options: &DeliveryOptions<'_>,
        envelope: &Envelope<'_>,
    ) -> bool {
        let is_too_large = self.is_too_large(connection, options, envelope);
        if is_too_large
            && options.qos != Qos::AtMostOnce
            && let Some(key) = self.connections.get(connection).and_then(|it| it.session)
        {
            self.discard(key, Discard::TooLarge, 1);
        }
        is_too_large
    }

    /// Whether the packet exceeds the client's Maximum Packet Size. If so, it is counted as dropped
    /// and treated as delivered.
    ///
    /// # Specification
    ///
    /// \[v5 3.1.2-24\], \[v5 3.1.2-25\].
    pub(crate) fn is_too_large(
        &mut self,
        connection: ConnectionKey,
        options: &DeliveryOptions<'_>,
        envelope: &Envelope<'_>,
    ) -> bool {
        let Some(receiver) = self.connections.get(connection) else {
            return false;
        };
        let limit = receiver.packet_bytes_max;
        if limit == u32::MAX {
            return false;
        }
        let form = envelope.form(receiver.version, options);
        // The mount point is stripped before sending.
        let limit = limit as usize + self.mount_bytes(connection);
        let too_large = size(envelope.message(), &form) > limit;
        if too_large {
            if let Some(session) = receiver.session {
                let topic = envelope.message().topic.as_str();
                self.note(session, Cause::TooLarge, Some(topic));
                self.raise_delivery_dropped(session, envelope.message(), Dropped::TOO_LARGE);
            }
            self.counters.delivery_dropped += 1;
            self.counters.delivery_dropped_too_large += 1;
        }
        too_large
    }

    /// Sends a PUBLISH for the first time, by alias if the client allows.
    pub(crate) fn send_publish(
        &mut self,
        key: ConnectionKey,
        options: &DeliveryOptions<'_>,
        id: Option<PacketId>,
        envelope: &mut Envelope<'_>,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let (version, topic_alias_max) = (connection.version, connection.topic_alias_max);
        let mounted = connection.mounted;
        if options.qos == Qos::AtMostOnce && self.is_too_large(key, options, envelope) {
            return;
        }
        let mount = if mounted { self.mount_bytes(key) } else { 0 };
        let alias = (topic_alias_max > 0).then(|| self.alias(key, options, envelope));
        let encoded = match alias.flatten() {
            Some(AliasUse { alias, first_time }) => {
                let topic_alias = Some((alias.get(), first_time));
                let form = Form {
                    topic_alias,
                    ..envelope.form(version, options)
                };
                envelope.encode(&form, mount, &mut out.bytes)
            }
            None if mounted => {
                envelope.encode(&envelope.form(version, options), mount, &mut out.bytes)
            }
            None => envelope.encoded(version, options, &mut out.bytes),
        };
        self.counters.messages_delivered += 1;
        self.raise_delivered(key, envelope.message(), (options.qos, options.retain));
        self.emit(key, encoded, id, envelope, options.qos, out);
    }

    /// Bytes of the client's mount point, which its deliveries leave out of their topics.
    pub(crate) fn mount_bytes(&self, key: ConnectionKey) -> usize {
        let session = self.connections.get(key);
        let session = session.and_then(|connection| connection.session);
        let session = session.and_then(|session| self.sessions.get(session));
        session.map_or(0, |session| session.mount().len())
    }

    /// Emits an encoded PUBLISH to the driver.
    pub(super) fn emit(
        &mut self,
        connection: ConnectionKey,
        encoded: Encoded,
        id: Option<PacketId>,
        envelope: &mut Envelope<'_>,
        qos: Qos,
        out: &mut Outputs,
    ) {
        out.send(connection, encoded.start..encoded.end, encoded.patch(id));
        if envelope.has_shared_payload() {
            let message = envelope.owned().clone();
            out.actions.push(Output::SendPayload {
                connection,
                message,
            });
        }
        self.counters.packets_sent += 1;
        self.counters.count_publish_sent(qos);
        self.add_unsent(connection, encoded.packet_bytes, Traffic::of_messages(1));
    }
}
