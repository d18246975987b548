//! Subscriptions and publishes.

#![allow(dead_code, reason = "not every program has every kind of traffic")]

use std::io::Write as _;
use std::num::NonZeroU16;

use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet, PacketId, Publish, UserProperties};

use super::{Bench, BenchSettings, rules};

/// The offset of the topic: one byte of flags, two of packet length and two of topic length.
const TOPIC_AT: usize = 5;

/// The offset of the pair's number.
const PAIR_AT: usize = TOPIC_AT + "site/plant7/line".len();

/// The topics of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topics {
    /// One for each publisher, and all subscribers get all.
    Same,
    /// A new one for each message, to the publisher's subscriber.
    New,
}

/// The feature that messages use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Alias,
    Expiry,
    /// An expiry interval, and a setting that turns the fast path off.
    General,
    Property,
}

impl BenchSettings {
    /// Messages after which caches are in their steady state.
    pub(crate) fn warm_up(&self) -> usize {
        let filled = if matches!(self.topics, Topics::New) {
            self.shards * 2 * ROUTES_CACHED
        } else {
            0
        };
        filled.max(self.publishers * self.batch).max(1_000)
    }
}

/// The size of the route cache with new topics: small, so that it is full after few messages.
const ROUTES_CACHED: usize = 1_024;

impl Bench {
    /// The size of each route cache, if not the default.
    pub(super) const fn routes_cached(settings: &BenchSettings) -> Option<usize> {
        if matches!(settings.topics, Topics::New) {
            Some(ROUTES_CACHED)
        } else {
            None
        }
    }

    pub(super) fn add_clients(&mut self) {
        let settings = self.settings;
        let subscribers = match settings.topics {
            Topics::Same => settings.subscribers,
            Topics::New => settings.publishers,
        };
        for number in 0..subscribers {
            let name = format!("s{number}-");
            let client = self.connect(settings.shards - 1, &name);
            let filter = match settings.topics {
                Topics::Same if settings.publishers > 1 => "site/plant7/+/t1".into(),
                Topics::Same => self.topic_of(number),
                Topics::New => format!("site/plant7/line{number:04}/+"),
            };
            self.subscribe(client, &filter);
        }
        for number in 0..settings.publishers {
            let name = format!("p{number}-");
            let client = self.connect(0, &name);
            self.add_publisher(client, &self.topic_of(number));
        }
    }

    fn topic_of(&self, publisher: usize) -> String {
        match self.settings.topics {
            Topics::Same if self.settings.publishers > 1 => {
                format!("site/plant7/line{publisher}/t1")
            }
            Topics::Same => "site/plant7/line3/t1".into(),
            Topics::New => format!("site/plant7/line{publisher:04}/00000000"),
        }
    }

    fn add_publisher(&mut self, client: usize, topic: &str) {
        let settings = self.settings;
        let mut publish = Publish::new(TopicRef::new(topic).expect("valid"), rules::PAYLOAD);
        if settings.kind == Kind::Alias {
            publish.properties.topic_alias = NonZeroU16::new(1);
            self.feed(client, &Packet::Publish(publish));
            publish.topic = None;
        }
        if matches!(settings.kind, Kind::Expiry | Kind::General) {
            publish.properties.expiry_interval_s = Some(60);
        }
        if settings.kind == Kind::Property {
            publish.properties.user_properties = UserProperties::new(&[("site", "plant7")]);
        }
        publish.qos = settings.qos;
        if publish.qos != Qos::AtMostOnce {
            publish.packet_id = PacketId::new(1);
        }
        let mut packet = Vec::new();
        Packet::Publish(publish)
            .encode(settings.version, &mut packet)
            .expect("valid");
        self.packet_id_at = TOPIC_AT + publish.topic.map_or(0, |_| topic.len());
        self.publishers.push((client, packet));
    }

    /// Sends one batch.
    pub(super) fn publish(&mut self, publisher: usize) {
        let settings = self.settings;
        let (client, packet) = &self.publishers[publisher];
        let (client, at) = (*client, self.packet_id_at);
        let unsent = &mut self.clients[client].unsent;
        for _ in 0..settings.batch {
            let start = unsent.len();
            unsent.extend_from_slice(packet);
            if settings.topics == Topics::New {
                self.sequence += 1;
                write!(
                    &mut unsent[start + PAIR_AT..],
                    "{publisher:04}/{:08}",
                    self.sequence
                )
                .expect("it fits");
            }
            if settings.qos != Qos::AtMostOnce {
                let place = start + at;
                unsent[place..place + 2].copy_from_slice(&self.next_id.to_be_bytes());
                self.next_id = self.next_id % 60_000 + 1;
            }
        }
        self.send(client);
    }
}
