//! Tracing and counting of topics: their PUBLISH packets, whichever client sends or receives them.
//!
//! While a topic is traced, the packets of every client are decoded.

use core::num::NonZeroU16;

use shard_topics::{FilterId, FilterSet};
use wire_message::{Qos, TopicFilter, TopicName, TopicRef};
use wire_mqtt::{Frame, Packet, PacketType, Side, frame_lenient};

use super::{TraceContext, TracedClient, Tracer};
use crate::access::AclRequest;
use crate::clients::{Clients, rewrite_and_mount, split_prefix};
use crate::interface::{Outputs, OwnedPrincipal, TopicCounts, TraceTarget, TracedPublish};
use crate::key::ConnectionKey;
use crate::settings::{RewriteAction, Settings};

/// A client whose packets are decoded for their topics.
#[derive(Debug)]
pub(super) struct MountedClient {
    client: TracedClient,
    /// Its mount point: the prefix of its topics within the broker.
    mount: Box<str>,
    /// Its identity, if publishers are traced.
    principal: Option<OwnedPrincipal>,
}

/// Finds the counters of a topic.
#[derive(Debug, Default)]
pub(super) struct CountedFilters {
    filters: FilterSet,
    scratch: Vec<FilterId>,
    positions: Vec<u32>,
}

impl CountedFilters {
    pub(super) fn new(targets: &[TraceTarget]) -> Self {
        let mut counted = Self::default();
        for (position, (filter, _)) in (0..).zip(counts_for(targets, &[])) {
            counted.filters.insert(filter.as_ref(), position);
        }
        counted
    }

    /// The positions in the result of [`counts_for`] whose filters match.
    fn matching(&mut self, topic: TopicRef<'_>) -> &[u32] {
        self.filters
            .owners(topic, &mut self.scratch, &mut self.positions);
        &self.positions
    }
}

impl Tracer {
    /// Publishes so far on the topics that are counted.
    pub(crate) fn topic_counts(&self) -> &[(TopicFilter, TopicCounts)] {
        &self.counts
    }

    /// Records the sender before its packets are handled, since they may end the connection.
    pub(crate) fn receiving(&mut self, clients: &Clients, key: ConnectionKey) {
        self.match_targets(clients, key);
        self.sender = self.client_at(clients, key);
    }

    /// Counts and traces those of these packets that are published to a target.
    pub(super) fn trace_topics(
        &mut self,
        context: TraceContext<'_>,
        key: ConnectionKey,
        is_from_client: bool,
        packets: &[u8],
        out: &mut Outputs,
    ) {
        let clients = context.clients;
        let sender = self.sender.take().filter(|_| is_from_client);
        let Some(mounted) = sender.or_else(|| self.client_at(clients, key)) else {
            return;
        };
        let mut rest = packets;
        while let Ok(Frame::Whole { size }) = frame_lenient(rest, u32::MAX) {
            let (packet, more) = rest.split_at(size as usize);
            rest = more;
            let Some((topic, qos, retain)) = mounted.decode(clients, key, is_from_client, packet)
            else {
                continue;
            };
            self.count(topic.as_ref(), qos, is_from_client);
            if is_from_client
                && let Some(publish) =
                    mounted.for_acl(clients.settings_at(key), &topic, qos, retain)
            {
                let mut event = mounted.client.event(context, true, Vec::new());
                (event.topic, event.publish) = (Some(topic.clone()), Some(Box::new(publish)));
                self.budget.send(event, context.now, out);
            }
            if self.is_traced(topic.as_ref(), is_from_client) {
                let mut event = mounted
                    .client
                    .event(context, is_from_client, packet.to_vec());
                event.topic = Some(topic);
                self.budget.send(event, context.now, out);
            }
        }
    }

    /// The client of a connection, if any topic is traced.
    fn client_at(&self, clients: &Clients, key: ConnectionKey) -> Option<MountedClient> {
        let connection = clients.connections.get(key).filter(|_| self.has_topics)?;
        let session = clients.sessions.get(connection.session?)?;
        let client = TracedClient {
            id: session.client.as_str().into(),
            peer: connection.peer.into(),
            version: connection.version,
        };
        let mount = session.mount().into();
        let publisher = connection
            .session
            .filter(|_| self.targets.contains(&TraceTarget::Publishers));
        let principal = publisher.and_then(|it| clients.principal(it));
        Some(MountedClient {
            client,
            mount,
            principal,
        })
    }

    /// Counts a publish wherever its topic is counted.
    fn count(&mut self, topic: TopicRef<'_>, qos: Qos, is_from_client: bool) {
        for position in self.counted.matching(topic) {
            let (_, counts) = &mut self.counts[*position as usize];
            let side = if is_from_client {
                &mut counts.received
            } else {
                &mut counts.sent
            };
            side[usize::from(qos.bits())] += 1;
        }
    }

    /// Whether publishes to a topic are traced, and not just counted.
    fn is_traced(&self, topic: TopicRef<'_>, is_from_client: bool) -> bool {
        let mut targets = self.targets.iter();
        targets.any(|it| match it {
            TraceTarget::Published(filter) => is_from_client && filter.as_ref().matches(topic),
            TraceTarget::Topic(filter) => filter.as_ref().matches(topic),
            TraceTarget::Address(_)
            | TraceTarget::Client(_)
            | TraceTarget::Counted(_)
            | TraceTarget::Publishers
            | TraceTarget::Rule(_) => false,
        })
    }
}

impl MountedClient {
    /// A publish to the `mounted` topic as the ACL sees it, if publishers are traced.
    fn for_acl(
        &self,
        settings: &Settings,
        mounted: &TopicName,
        qos: Qos,
        retain: bool,
    ) -> Option<TracedPublish> {
        let principal = self.principal.clone()?;
        let (who, sent) = (principal.principal(), &mounted.as_str()[self.mount.len()..]);
        let client = (who.client, who.username.unwrap_or(""));
        let named = rewrite_and_mount(
            &settings.rewrite,
            &self.mount,
            sent,
            RewriteAction::Publish,
            client,
        );
        let (_, topic) = split_prefix(&named);
        let topic = settings
            .acl_topic(topic, &self.mount)
            .unwrap_or(topic)
            .into();
        let request = AclRequest::Publish { topic, qos, retain };
        Some(TracedPublish { principal, request })
    }

    /// Topic, QoS and retain flag of a packet, if it is a PUBLISH.
    fn decode(
        &self,
        clients: &Clients,
        key: ConnectionKey,
        is_from_client: bool,
        packet: &[u8],
    ) -> Option<(TopicName, Qos, bool)> {
        if PacketType::of(*packet.first()?) != Some(PacketType::Publish) {
            return None;
        }
        let side = if is_from_client {
            Side::Server
        } else {
            Side::Client
        };
        let decoded = Packet::decode_lenient(packet, self.client.version, side);
        let Ok(Packet::Publish(publish)) = decoded else {
            return None;
        };
        let topic = match publish.topic {
            Some(topic) => topic.to_owned(),
            None => aliased(
                clients,
                key,
                publish.properties.topic_alias?,
                is_from_client,
            )?,
        };
        // With the mount point, as subscriptions are listed.
        let topic = match &*self.mount {
            "" => topic,
            mount => TopicName::try_from(&*format!("{mount}{}", topic.as_str())).ok()?,
        };
        Some((topic, publish.qos, publish.retain))
    }
}

/// The counters for these targets, starting from their values `before`.
pub(super) fn counts_for(
    targets: &[TraceTarget],
    before: &[(TopicFilter, TopicCounts)],
) -> Vec<(TopicFilter, TopicCounts)> {
    let counted = targets.iter().filter_map(|target| {
        let TraceTarget::Counted(filter) = target else {
            return None;
        };
        let known = before.iter().find(|(known, _)| known == filter);
        let counts = known.map_or_else(TopicCounts::default, |(_, counts)| *counts);
        Some((filter.clone(), counts))
    });
    counted.collect()
}

/// The topic that an alias stands for.
fn aliased(
    clients: &Clients,
    key: ConnectionKey,
    alias: NonZeroU16,
    is_from_client: bool,
) -> Option<TopicName> {
    let aliases = clients.connections.get(key)?.aliases.as_ref()?;
    let topic = if is_from_client {
        let maximum = clients.mqtt_at(key).connect.topic_alias_max;
        aliases.inbound.get(alias.get(), maximum).ok()
    } else {
        aliases.outbound.topic(alias)
    };
    topic.map(TopicRef::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_the_counters_that_a_linear_search_finds() {
        let filters = ["a/+", "#", "a/b", "+/b", "$SYS/#", "a/#"];
        let filters = filters.map(|it| TopicFilter::try_from(it).unwrap());
        let mut targets = vec![TraceTarget::Publishers];
        targets.extend(filters.clone().map(TraceTarget::Counted));
        let mut counted = CountedFilters::new(&targets);
        for topic in ["a", "a/b", "a/c", "c/b", "a/b/c", "$SYS/b", "$x"] {
            let topic = TopicRef::new(topic).unwrap();
            let all = (0..).zip(&filters);
            let expected = all.filter(|(_, it)| it.as_ref().matches(topic));
            let expected: Vec<u32> = expected.map(|(position, _)| position).collect();
            assert_eq!(counted.matching(topic), expected);
        }
    }
}
