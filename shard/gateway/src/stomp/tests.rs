//! What the translator tells the broker, which real clients cannot observe.

use core::num::NonZeroU16;

use wire_message::{Qos, TopicRef};
use wire_mqtt::{Ack, Connack, ConnackProperties, PacketId, Publish, Side, SubscriptionIds};

use super::*;
use crate::Effects;

struct Client(Box<dyn Translator>, Effects);

impl Client {
    /// A connected client whose broker takes two unacknowledged messages.
    fn connected() -> Self {
        let gateway = Arc::new(Stomp {
            limits: Limits {
                headers_max: 10,
                header_bytes_max: 100,
                body_bytes_max: 100,
            },
            transaction_bytes_max: 200,
        });
        let mut client = Self(gateway.translator(), Effects::default());
        client.send("CONNECT\naccept-version:1.2\n\n\0");
        assert!(client.0.is_congested());
        client.deliver(&Packet::Connack(Connack {
            session_present: false,
            reason: ReasonCode::Success,
            properties: ConnackProperties {
                receive_maximum: NonZeroU16::new(2),
                ..ConnackProperties::default()
            },
        }));
        client
    }

    fn call(&mut self, call: impl FnOnce(&mut dyn Translator, &mut Context<'_>)) {
        self.1.clear();
        let mut context = Context {
            now: Instant::ZERO,
            peer: ([127, 0, 0, 1], 1).into(),
            identity: None,
            is_new_address: false,
            credit: usize::MAX,
            random: &mut || 4,
            effects: &mut self.1,
        };
        call(&mut *self.0, &mut context);
    }

    fn send(&mut self, text: &str) {
        self.call(|it, context| it.receive(text.as_bytes(), context));
    }

    fn deliver(&mut self, packet: &Packet<'_>) {
        self.call(|it, context| it.deliver(packet, context));
    }

    fn puback(&mut self, id: u16, reason: ReasonCode) {
        self.deliver(&Packet::Puback(Ack::new(
            PacketId::new(id).unwrap(),
            reason,
        )));
    }

    fn message(&mut self, id: u16, subscriptions: &[u32]) {
        let mut publish = Publish::new(TopicRef::new("t").unwrap(), b"x");
        (publish.qos, publish.packet_id) = (Qos::AtLeastOnce, PacketId::new(id));
        publish.properties.subscription_ids = SubscriptionIds::new(subscriptions);
        self.deliver(&Packet::Publish(publish));
    }

    fn frames(&self) -> &str {
        str::from_utf8(&self.1.device).unwrap()
    }

    /// The packet identifiers of the last call's PUBLISH and PUBACK packets.
    fn ids(&self) -> Vec<u16> {
        let (mut rest, mut ids) = (&self.1.mqtt[..], Vec::new());
        while let Ok(wire_mqtt::Frame::Whole { size }) = wire_mqtt::frame(rest, u32::MAX) {
            let bytes = rest.split_off(..size as usize).unwrap();
            let packet = Packet::decode(bytes, wire_mqtt::Version::V5, Side::Server).unwrap();
            if let Packet::Publish(Publish {
                packet_id: Some(id),
                ..
            })
            | Packet::Puback(Ack { packet_id: id, .. }) = packet
            {
                ids.push(id.value());
            }
        }
        ids
    }
}

#[test]
fn receipts_keep_their_order_and_the_receive_maximum() {
    let mut client = Client::connected();
    let frames = ["a", "b", "c"].map(|id| format!("SEND\ndestination:t\nreceipt:{id}\n\nx\0"));
    client.send(&frames.concat());
    assert_eq!((client.ids(), client.0.is_congested()), (vec![1, 2], true));
    client.puback(2, ReasonCode::NotAuthorized);
    assert_eq!(client.frames(), "");
    client.puback(1, ReasonCode::Success);
    assert!(
        client
            .frames()
            .starts_with("RECEIPT\nreceipt-id:a\n\n\0ERROR\nreceipt-id:b\n")
    );
    assert_eq!((client.ids(), client.0.is_congested()), (vec![3], false));
}

#[test]
fn a_commit_is_confirmed_after_all_its_messages() {
    let mut client = Client::connected();
    let sends = "SEND\ndestination:t\ntransaction:x\n\nx\0".repeat(3);
    client.send(&format!("BEGIN\ntransaction:x\n\n\0{sends}"));
    assert!(client.1.mqtt.is_empty());
    client.send("COMMIT\ntransaction:x\nreceipt:r\n\n\0");
    for id in 1..=3 {
        assert_eq!(client.frames(), "");
        client.puback(id, ReasonCode::Success);
    }
    assert_eq!(client.frames(), "RECEIPT\nreceipt-id:r\n\n\0");
    client.send(&format!("BEGIN\ntransaction:x\n\n\0{sends}{sends}"));
    assert!(client.1.close && client.frames().contains("More than 200 bytes"));
}

#[test]
fn a_commit_with_a_refused_message_gets_one_error_in_place_of_its_receipt() {
    for (destination, reason, cause) in [
        ("t", ReasonCode::NotAuthorized, "Refused: NotAuthorized"),
        ("#", ReasonCode::Success, "Invalid destination"),
    ] {
        let mut client = Client::connected();
        let sends =
            [destination, "t"].map(|it| format!("SEND\ndestination:{it}\ntransaction:x\n\nx\0"));
        client.send(&format!("BEGIN\ntransaction:x\n\n\0{}", sends.concat()));
        client.send("COMMIT\ntransaction:x\nreceipt:r\n\n\0");
        let mut frames = client.frames().to_owned();
        for (id, reason) in [(1, reason), (2, ReasonCode::Success)] {
            client.puback(id, reason);
            frames += client.frames();
        }
        assert!(
            frames.starts_with("ERROR\nreceipt-id:r\n") && frames.contains(cause),
            "{frames}"
        );
        assert_eq!(frames.matches('\0').count(), 1);
        client.send("BEGIN\ntransaction:y\nreceipt:s\n\n\0");
        assert_eq!(client.frames(), "RECEIPT\nreceipt-id:s\n\n\0");
    }
}

#[test]
fn puback_waits_for_every_subscription_and_client_mode_is_cumulative() {
    let mut client = Client::connected();
    client.send("SUBSCRIBE\nid:a\ndestination:t\nack:client\n\n\0");
    client.send("SUBSCRIBE\nid:b\ndestination:#\nack:client-individual\n\n\0");
    // Any answer frees the window.
    (1..=2).for_each(|id| client.puback(id, ReasonCode::Success));
    client.message(7, &[1]);
    client.message(8, &[1, 2]);
    client.message(9, &[2]);
    assert!(client.ids().is_empty() && client.frames().contains("ack:2-4\n"));
    for (id, released) in [("1-2", 7), ("2-4", 9), ("2-3", 8)] {
        client.send(&format!("ACK\nid:{id}\n\n\0"));
        assert_eq!(client.ids(), [released]);
    }
    client.message(10, &[]);
    assert_eq!((client.ids(), client.frames()), (vec![10], ""));
}
