//! Watching topics: publishes to them, whoever sends or gets one.
//!
//! While a topic is watched, the packets of every client are looked at.

use core::net::SocketAddr;
use core::num::NonZeroU16;
use std::sync::Arc;

use wire_message::{Instant, Qos, TopicFilter, TopicName, TopicRef};
use wire_mqtt::{Frame, Packet, PacketType, Side, Version, frame};

use crate::engine::Engine;
use crate::interface::{Outputs, TopicCounts, TraceEvent, TraceTarget};
use crate::key::ConnectionKey;

/// A client whose packets are looked at for their topics.
#[derive(Debug)]
pub(super) struct TracedClient {
    client: Arc<str>,
    peer: SocketAddr,
    version: Version,
    /// What stands before its topics in the broker's names.
    mount: Box<str>,
}

impl Engine {
    /// How many there were so far on topics that are counted.
    pub(crate) fn topic_counts(&self) -> Vec<(TopicFilter, TopicCounts)> {
        let tracer = self.tracer.as_ref();
        tracer.map_or_else(Vec::new, |tracer| tracer.counts.clone())
    }

    /// Those that are to be counted from now on, with what there was so far.
    pub(super) fn counts_of(&self, wanted: &[TraceTarget]) -> Vec<(TopicFilter, TopicCounts)> {
        let before = self.topic_counts();
        let known = |filter: &TopicFilter| before.iter().find(|(known, _)| known == filter);
        let counted = wanted.iter().filter_map(|watched| match watched {
            TraceTarget::Counted(filter) => {
                let counts = known(filter).map_or_else(TopicCounts::default, |(_, counts)| *counts);
                Some((filter.clone(), counts))
            }
            TraceTarget::Address(_)
            | TraceTarget::Client(_)
            | TraceTarget::Rule(_)
            | TraceTarget::Topic(_) => None,
        });
        counted.collect()
    }

    /// Counts a publish wherever its topic is counted.
    fn count(&mut self, topic: TopicRef<'_>, qos: Qos, is_from_client: bool) {
        let counts = self.tracer.iter_mut().flat_map(|tracer| &mut tracer.counts);
        for (_, counts) in counts.filter(|(filter, _)| filter.as_ref().matches(topic)) {
            let side = if is_from_client {
                &mut counts.received
            } else {
                &mut counts.sent
            };
            side[usize::from(qos.bits())] += 1;
        }
    }

    /// Whether any topic is watched.
    pub(super) fn watches_topics(&self) -> bool {
        let tracer = self.tracer.as_ref();
        tracer.is_some_and(|tracer| tracer.has_topics)
    }

    /// Remembers whose packets come next, for it may say goodbye behind them.
    #[cold]
    pub(crate) fn look_ahead(&mut self, key: ConnectionKey) {
        self.look_at(key);
        let sender = self.party(key);
        if let Some(tracer) = &mut self.tracer {
            tracer.sender = sender;
        }
    }

    /// Who is behind a connection, if any topic is watched.
    fn party(&self, key: ConnectionKey) -> Option<TracedClient> {
        if !self.watches_topics() {
            return None;
        }
        let connection = self.clients.connections.get(key)?;
        let session = self.clients.sessions.get(connection.session?)?;
        Some(TracedClient {
            client: session.client.as_str().into(),
            peer: connection.peer.into(),
            version: connection.version,
            mount: session.mount().into(),
        })
    }

    /// Tells those of these packets that are published to a topic that is watched.
    pub(super) fn see_topics(
        &mut self,
        key: ConnectionKey,
        is_from_client: bool,
        packets: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) {
        let sender = self.tracer.as_mut().and_then(|it| it.sender.take());
        let known = sender.filter(|_| is_from_client);
        let Some(party) = known.or_else(|| self.party(key)) else {
            return;
        };
        let mut rest = packets;
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            let (packet, more) = rest.split_at(size as usize);
            rest = more;
            let Some((topic, qos)) = self.published(key, &party, is_from_client, packet) else {
                continue;
            };
            self.count(topic.as_ref(), qos, is_from_client);
            if self.shows(topic.as_ref()) {
                let sight = TraceEvent {
                    client: Arc::clone(&party.client),
                    peer: party.peer,
                    version: party.version,
                    at: self.info.clock.at(now),
                    is_from_client,
                    packets: packet.to_vec(),
                    topic: Some(topic),
                    acl_trace: None,
                    missed: 0,
                };
                self.send_trace_event(sight, now, out);
            }
        }
    }

    /// Whether publishes to a topic are to be told, and not just counted.
    fn shows(&self, topic: TopicRef<'_>) -> bool {
        let mut wanted = self.tracer.iter().flat_map(|tracer| &*tracer.wanted);
        wanted.any(|it| matches!(it, TraceTarget::Topic(filter) if filter.as_ref().matches(topic)))
    }

    /// Topic and quality of service of a packet, if it is a publish.
    fn published(
        &self,
        key: ConnectionKey,
        party: &TracedClient,
        is_from_client: bool,
        packet: &[u8],
    ) -> Option<(TopicName, Qos)> {
        if PacketType::of(*packet.first()?) != Some(PacketType::Publish) {
            return None;
        }
        let side = if is_from_client {
            Side::Server
        } else {
            Side::Client
        };
        let Ok(Packet::Publish(publish)) = Packet::decode(packet, party.version, side) else {
            return None;
        };
        let topic = match publish.topic {
            Some(topic) => topic.to_owned(),
            None => self.aliased(key, publish.properties.topic_alias?, is_from_client)?,
        };
        // In the broker's words, as subscriptions are listed.
        let topic = match &*party.mount {
            "" => topic,
            mount => TopicName::try_from(&*format!("{mount}{}", topic.as_str())).ok()?,
        };
        Some((topic, publish.qos))
    }

    /// The topic that an alias stands for.
    fn aliased(
        &self,
        key: ConnectionKey,
        alias: NonZeroU16,
        is_from_client: bool,
    ) -> Option<TopicName> {
        let aliases = self.clients.connections.get(key)?.aliases.as_ref()?;
        let topic = if is_from_client {
            let maximum = self.clients.mqtt_at(key).connect.topic_alias_max;
            aliases.inbound.get(alias.get(), maximum).ok()
        } else {
            aliases.outbound.topic(alias)
        };
        topic.map(TopicRef::to_owned)
    }
}
