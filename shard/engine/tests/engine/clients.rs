//! Shared set-up and client actions.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclTrigger, AdminQuery, AdminReply, ConnectionKey, ControlInput, ControlOutput,
    ControlRequestId, ExternalAccess, Input, ListenerSettings, Permission, Settings,
};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{
    Ack, Connect, Disconnect, FilterRequest, FilterRequests, Filters, Packet, PacketId, Publish,
    ReasonCode, Subscribe, SubscribeProperties, Unsubscribe, UserProperties, Version, Will,
    WillProperties,
};

use super::harness::{Broker, Client};

pub(crate) fn id(value: u16) -> PacketId {
    PacketId::new(value).expect("a test's packet id is not zero")
}

pub(crate) fn topic(text: &str) -> TopicRef<'_> {
    TopicRef::new(text).expect("a test's topic is valid")
}

/// The control plane authorizes.
pub(crate) const EXTERNAL_ACL: ExternalAccess = ExternalAccess {
    connecting: false,
    acting: true,
};

/// The control plane authenticates.
pub(crate) const EXTERNAL_AUTHENTICATION: ExternalAccess = ExternalAccess {
    connecting: true,
    acting: false,
};

/// The default settings with another access policy.
pub(crate) fn settings_with_access(access: impl Access + 'static) -> Settings {
    Settings {
        access: Arc::new(access),
        ..Settings::default()
    }
}

/// The default settings with another listener.
pub(crate) fn settings_with_listener(listener: ListenerSettings) -> Settings {
    Settings {
        listeners: vec![listener],
        ..Settings::default()
    }
}

/// The default listener with a mount point.
pub(crate) fn mounted_at(mountpoint: &str) -> ListenerSettings {
    ListenerSettings {
        mountpoint: mountpoint.into(),
        ..ListenerSettings::default()
    }
}

/// The control plane's answer about a packet.
pub(crate) const fn acl_answer(
    connection: ConnectionKey,
    verdicts: Vec<Permission>,
    ttl: Duration,
) -> ControlInput {
    ControlInput::Authorized {
        connection,
        trigger: AclTrigger::Packet,
        verdicts,
        ttl,
    }
}

/// A SUBSCRIBE without properties.
pub(crate) fn subscribe_packet<'a>(
    packet_id: u16,
    requests: &'a [FilterRequest<'a>],
) -> Subscribe<'a> {
    Subscribe {
        packet_id: id(packet_id),
        properties: SubscribeProperties::default(),
        requests: FilterRequests::new(requests),
    }
}

/// A QoS 1 or 2 PUBLISH.
pub(crate) fn publish_packet<'a>(
    to: &'a str,
    payload: &'a [u8],
    qos: Qos,
    packet_id: u16,
) -> Publish<'a> {
    Publish {
        qos,
        packet_id: Some(id(packet_id)),
        ..Publish::new(topic(to), payload)
    }
}

/// A will without properties that is not retained.
pub(crate) fn plain_will<'a>(to: &'a str, payload: &'a [u8], qos: Qos) -> Will<'a> {
    Will {
        topic: topic(to),
        payload,
        qos,
        retain: false,
        properties: WillProperties::default(),
    }
}

/// The packet IDs of the deliveries since the last call.
pub(crate) fn packet_ids(broker: &mut Broker, client: Client) -> Vec<u16> {
    let mut ids = Vec::new();
    broker.take_publishes(client, |it| {
        ids.extend(it.packet_id.map(PacketId::value));
    });
    ids
}

impl Broker {
    /// The payloads received since the last call.
    pub(crate) fn payloads(&mut self, client: Client) -> Vec<String> {
        let messages = self.messages(client);
        messages.into_iter().map(|(_, payload)| payload).collect()
    }

    /// A broker with changes to the default settings.
    pub(crate) fn configured(shards: usize, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings::default();
        change(&mut settings);
        Self::with(settings, shards)
    }

    /// A client ID with this prefix whose home is `shard`.
    pub(crate) fn id_on(&self, shard: usize, prefix: &str) -> String {
        let mut ids = (0..1_000).map(|number| format!("{prefix}{number}"));
        ids.find(|id| self.home(id) == shard)
            .expect("IDs are spread over all shards")
    }

    /// Runs an admin query that is answered immediately.
    pub(crate) fn query(&mut self, shard: usize, query: AdminQuery) -> AdminReply {
        let id = ControlRequestId(7);
        self.control_input(shard, ControlInput::Query { id, query });
        match self.control.pop() {
            Some(ControlOutput::Reply { id: replied, reply }) if replied == id => reply,
            other => unreachable!("expected a reply: {other:?}"),
        }
    }

    /// Connects a client, and returns it with the Session Present flag. Its packets are not consumed.
    pub(crate) fn resume(&mut self, connect: &Connect<'_>) -> (Client, bool) {
        let client = self.connect(connect);
        let mut present = None;
        self.peek(client, |packet| {
            if let Packet::Connack(connack) = packet {
                present = Some(connack.session_present);
            }
        });
        (client, present.expect("a CONNECT is answered"))
    }

    /// Gives a shard an input of the control plane.
    pub(crate) fn control_input(&mut self, shard: usize, input: ControlInput) {
        self.input(shard, Input::Control(Box::new(input)));
    }

    /// A connected MQTT 5 client with one subscription.
    pub(crate) fn subscriber(&mut self, id: &str, filter: &str, qos: Qos) -> Client {
        let client = self.client(Version::V5, id);
        self.subscribe(client, filter, qos);
        client
    }

    /// Gives the first shard an input of the control plane, and lets everything settle.
    pub(crate) fn control_and_settle(&mut self, input: ControlInput) {
        self.control_input(0, input);
        self.settle();
    }

    /// Subscribes and returns the codes of SUBACK.
    pub(crate) fn subscribe(&mut self, client: Client, filter: &str, qos: Qos) -> Vec<ReasonCode> {
        self.subscribe_with(client, &[FilterRequest::new(filter, qos)], None)
    }

    /// Subscribes and returns the SUBACK codes. Other received packets are discarded.
    pub(crate) fn subscribe_with(
        &mut self,
        client: Client,
        requests: &[FilterRequest<'_>],
        subscription_id: Option<u32>,
    ) -> Vec<ReasonCode> {
        let properties = SubscribeProperties {
            subscription_id,
            ..SubscribeProperties::default()
        };
        let subscribe = Subscribe {
            properties,
            ..subscribe_packet(77, requests)
        };
        self.send(client, &Packet::Subscribe(subscribe));
        let mut codes = None;
        self.take_with(client, |packet| {
            if let Packet::Suback(suback) = packet {
                codes = Some(suback.codes.iter().collect());
            }
        });
        codes.expect("a SUBSCRIBE is answered")
    }

    /// Sends UNSUBSCRIBE for one filter.
    pub(crate) fn unsubscribe(&mut self, client: Client, filter: &str) {
        let filters = [filter];
        let unsubscribe = Unsubscribe {
            packet_id: id(8),
            user_properties: UserProperties::NONE,
            filters: Filters::new(&filters),
        };
        self.send(client, &Packet::Unsubscribe(unsubscribe));
    }

    /// Publishes; QoS 1 and 2 with packet id 9.
    pub(crate) fn publish(&mut self, client: Client, topic_text: &str, payload: &str, qos: Qos) {
        let publish = Publish {
            qos,
            packet_id: (qos != Qos::AtMostOnce).then(|| id(9)),
            ..Publish::new(topic(topic_text), payload.as_bytes())
        };
        self.send(client, &Packet::Publish(publish));
    }

    /// Publishes one message for each number, with the number as its payload.
    pub(crate) fn publish_numbers(
        &mut self,
        client: Client,
        to: &str,
        all: Range<usize>,
        qos: Qos,
    ) {
        for number in all {
            self.publish(client, to, &number.to_string(), qos);
        }
    }

    /// Publishes a retained message at QoS 0.
    pub(crate) fn retain(&mut self, client: Client, topic_text: &str, payload: &str) {
        let publish = Publish {
            retain: true,
            ..Publish::new(topic(topic_text), payload.as_bytes())
        };
        self.send(client, &Packet::Publish(publish));
    }

    /// Acknowledges a QoS 1 delivery.
    pub(crate) fn puback(&mut self, client: Client, packet_id: u16) {
        let ack = Ack::new(id(packet_id), ReasonCode::Success);
        self.send(client, &Packet::Puback(ack));
    }

    /// Releases a QoS 2 publish.
    pub(crate) fn pubrel(&mut self, client: Client, packet_id: u16) {
        let ack = Ack::new(id(packet_id), ReasonCode::Success);
        self.send(client, &Packet::Pubrel(ack));
    }

    /// Sends a normal DISCONNECT.
    pub(crate) fn disconnect(&mut self, client: Client) {
        let disconnect = Disconnect::new(ReasonCode::Success);
        self.send(client, &Packet::Disconnect(disconnect));
    }
}

/// A CONNECT that resumes or creates a persistent session.
pub(crate) fn persistent(version: Version, id: &str) -> Connect<'_> {
    let mut connect = Connect::new(version, id);
    connect.clean_start = false;
    connect.properties.session_expiry_interval_s = (version == Version::V5).then_some(3_600);
    connect
}

/// An MQTT 5 CONNECT that resumes or creates a session with this expiry interval.
pub(crate) fn expiring(id: &str, expiry_s: u32) -> Connect<'_> {
    let mut connect = persistent(Version::V5, id);
    connect.properties.session_expiry_interval_s = Some(expiry_s);
    connect
}
