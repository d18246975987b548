//! A clean client that stays connected to one machine.

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_engine::Engine;
use shard_replication::{self as replication, Member, PartitionMap};
use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Connect, FilterRequest, PacketId, Publish, SubscribeProperties, Version};

use crate::replicated::context::{Context, label};
use crate::replicated::machine::ConnectionId;
use crate::replicated::node::Node;
use crate::violation::{Checked, Violation, ensure};

/// No wildcard of the other clients matches it.
const TOPIC: &str = "$clean/t";

/// A delayed message without subscribers.
const PROBE_TOPIC: &str = "$delayed/0/$clean/probe";

/// The DISCONNECT for a publisher whose PUBREC has waited for `store.wait_max`.
const QUOTA_EXCEEDED: [u8; 3] = [0xE0, 1, 0x97];

/// The DISCONNECT for a publisher whose node has voided its unacknowledged messages.
const USE_ANOTHER_SERVER: [u8; 3] = [0xE0, 1, 0x9C];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    /// It has a connection of its own, because a publisher's messages wait behind its due delayed ones.
    Probe,
    Publish,
    Subscribe,
}

pub(super) struct CleanClient {
    job: Job,
    is_subscribed: bool,
    protocol: Client,
    node: Option<Member>,
    /// Its node's generation in each shard's map when it last knew of a complete exchange, or first connected.
    generations: Vec<Option<replication::Version>>,
    /// Whether its node has been paused during this connection.
    pub(super) has_seen_pause: bool,
    /// Whether a path from its node has been unhealthy since it last had all its acknowledgements.
    has_seen_cut: bool,
    pub(super) exchange: Option<Exchange>,
    unacknowledged: BTreeMap<PacketId, usize>,
    acknowledged: Vec<usize>,
}

/// The status exchange of the client's node in one epoch.
pub(super) struct Exchange {
    pub(super) map: Arc<PartitionMap>,
    /// The message whose acknowledgement will show that it is complete.
    probe: Option<PacketId>,
}

impl CleanClient {
    pub(super) fn new(job: Job) -> Self {
        Self {
            job,
            is_subscribed: false,
            protocol: Client::new(Settings {
                inflight_max: 32,
                ..Settings::default()
            }),
            node: None,
            generations: Vec::new(),
            has_seen_pause: false,
            has_seen_cut: false,
            exchange: None,
            unacknowledged: BTreeMap::new(),
            acknowledged: Vec::new(),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.protocol.state() == State::Connected
            && (self.is_subscribed || self.job != Job::Subscribe)
    }

    /// Whether the bound applies to its messages.
    pub(super) fn is_bounded(&self, qos: Qos) -> bool {
        qos == Qos::AtMostOnce || self.exchange.as_ref().is_some_and(|it| it.probe.is_none())
    }

    /// Records whether all paths from its node are healthy. Its acknowledgements wait for each.
    pub(super) fn note_paths(&mut self, are_healthy: bool) {
        self.has_seen_cut = !are_healthy || self.has_seen_cut && self.protocol.unfinished() > 0;
    }

    /// Connects and subscribes if necessary, and returns the messages that have arrived.
    pub(super) fn poll(
        &mut self,
        node: Option<&mut Node>,
        context: &Context,
    ) -> Result<Vec<usize>, Violation> {
        if self.node.is_some() && self.node != node.as_ref().map(|it| it.process.member) {
            *self = Self::new(self.job);
        }
        let mut messages = Vec::new();
        match node.filter(|it| it.is_reading(context.now)) {
            Some(node) if self.node.is_none() => self.connect(node, context),
            Some(node) => self.receive(node, &mut messages, context)?,
            None => self.has_seen_pause = self.node.is_some(),
        }
        Ok(messages)
    }

    /// Returns whether the message was sent.
    pub(super) fn publish(
        &mut self,
        node: &mut Node,
        message: usize,
        qos: Qos,
        context: &mut Context,
    ) -> bool {
        let (payload, mut bytes) = (message.to_be_bytes(), Vec::new());
        let publish = packet(TOPIC, qos, &payload);
        if !self.is_ready() {
            return false;
        }
        let Ok(id) = self.protocol.publish(&publish, context.now, &mut bytes) else {
            return false;
        };
        self.unacknowledged.extend(id.map(|id| (id, message)));
        let name = label(node.process.member.node);
        context.log(format_args!("n{name} PUBLISH l{message} {qos:?}"));
        node.machine.send(self.socket(), &bytes, context.now);
        true
    }

    /// The messages that have been acknowledged since the last call.
    pub(super) fn take_acknowledged(&mut self) -> Vec<usize> {
        core::mem::take(&mut self.acknowledged)
    }

    /// Takes over a complete exchange, once its own messages from before are acknowledged.
    pub(super) fn adopt_exchange(&mut self, prober: &mut Self) {
        if self.is_ready() && self.protocol.unfinished() == 0 {
            self.exchange = prober.exchange.take_if(|it| it.probe.is_none());
        }
    }

    /// Sends a probe, if it knows of no exchange and all shards of its node have adopted the epoch of `map`.
    pub(super) fn probe_exchange(
        &mut self,
        node: &mut Node,
        map: &Arc<PartitionMap>,
        context: &mut Context,
    ) {
        let (probe, mut bytes) = (packet(PROBE_TOPIC, Qos::AtLeastOnce, b"probe"), Vec::new());
        // An exchange can't recover the filters of a partition without a leader.
        if self.exchange.is_none()
            && map.partitions().all(|(_, it)| it.leader.is_some())
            && self.is_ready()
            && self.protocol.unfinished() == 0
            && node
                .maps()
                .all(|it| it.is_some_and(|it| it.epoch() == map.epoch()))
            && node.machine.engines.iter().all(Engine::has_adopted_map)
            && let Ok(probe) = self.protocol.publish(&probe, context.now, &mut bytes)
        {
            let (name, map) = (label(node.process.member.node), Arc::clone(map));
            context.log(format_args!("n{name} probes v{}", map.version().0));
            self.exchange = Some(Exchange { map, probe });
            node.machine.send(self.socket(), &bytes, context.now);
        }
    }

    /// No other client uses these IDs.
    fn socket(&self) -> ConnectionId {
        ConnectionId(2 + self.job as usize)
    }

    fn connect(&mut self, node: &mut Node, context: &Context) {
        let (member, socket, mut bytes) = (node.process.member, self.socket(), Vec::new());
        let id = format!(
            "l{}-{}-{}",
            label(member.node),
            context.now.as_millis(),
            socket.0
        );
        let connect = Connect {
            clean_start: true,
            keep_alive_s: 0,
            ..Connect::new(Version::V5, &id)
        };
        let sent = self.protocol.connect(&connect, context.now, &mut bytes);
        sent.expect("the packet is valid");
        self.node = Some(member);
        if self.generations.is_empty() {
            self.generations = generations(node);
        }
        node.machine.open(socket, context.now);
        node.machine.send(socket, &bytes, context.now);
    }

    /// Whether its node was marked as failed, and may hold a publish of it: with QoS 0 only after a pause.
    fn may_be_void(&self, node: &Node, now: Instant) -> bool {
        // It may hear of that from the controller before it has the map.
        if self.has_seen_pause && now < node.excluded_until {
            return true;
        }
        let may_wait = match self.job {
            Job::Subscribe => self.has_seen_pause,
            Job::Probe | Job::Publish => !self.is_bounded(Qos::ExactlyOnce),
        };
        may_wait && (self.generations.contains(&None) || generations(node) != self.generations)
    }

    fn receive(
        &mut self,
        node: &mut Node,
        messages: &mut Vec<usize>,
        context: &Context,
    ) -> Checked {
        let (bytes, has_ended) = node.machine.take(self.socket());
        let is_stranded = self.has_seen_cut && self.protocol.unfinished() > 0;
        let may_time_out =
            is_stranded || self.job != Job::Subscribe && !self.is_bounded(Qos::ExactlyOnce);
        let is_void = bytes.ends_with(&USE_ANOTHER_SERVER)
            && (is_stranded || self.may_be_void(node, context.now));
        if has_ended && (is_void || may_time_out && bytes.ends_with(&QUOTA_EXCEEDED)) {
            self.generations = core::mem::replace(self, Self::new(self.job)).generations;
            return Ok(());
        }
        if self.is_bounded(Qos::ExactlyOnce) {
            self.generations = generations(node);
        }
        ensure(!has_ended, "liveness", || {
            let name = label(node.process.member.node);
            let job = self.job;
            format!("n{name} closes a clean connection ({job:?}) after {bytes:02x?}")
        })?;
        if bytes.is_empty() {
            return Ok(());
        }
        let (now, mut unsent, mut must_subscribe) = (context.now, Vec::new(), false);
        let result = self
            .protocol
            .handle_input(&bytes, now, &mut unsent, |event| {
                must_subscribe |=
                    self.job == Job::Subscribe && matches!(event, Event::Connected(_));
                self.is_subscribed |= matches!(event, Event::Subscribed(_));
                if let Event::Published(id, reason) = event {
                    let message = self.unacknowledged.remove(&id);
                    self.acknowledged
                        .extend(message.filter(|_| !reason.is_error()));
                }
                if let Event::Delivered(delivery) = event {
                    let number = delivery.publish.payload.try_into();
                    messages.push(usize::from_be_bytes(number.expect("a payload is a number")));
                } else if let Event::Published(id, reason) = event
                    && let Some(Exchange { map, .. }) =
                        self.exchange.take_if(|it| it.probe == Some(id))
                    && !reason.is_error()
                {
                    self.exchange = Some(Exchange { map, probe: None });
                }
            });
        result.map_err(|error| Violation::new("well_formed", error.to_string()))?;
        if must_subscribe {
            let filters = [FilterRequest::new(TOPIC, Qos::ExactlyOnce)];
            let properties = SubscribeProperties::default();
            let sent = self
                .protocol
                .subscribe(&filters, properties, now, &mut unsent);
            sent.expect("the client is connected");
        }
        if !unsent.is_empty() {
            node.machine.send(self.socket(), &unsent, now);
        }
        Ok(())
    }
}

fn packet<'a>(topic: &'a str, qos: Qos, payload: &'a [u8]) -> Publish<'a> {
    Publish {
        qos,
        ..Publish::new(TopicRef::new(topic).expect("the topic is valid"), payload)
    }
}

fn generations(node: &Node) -> Vec<Option<replication::Version>> {
    let id = node.process.member.node;
    node.maps().map(|map| map?.generation(id)).collect()
}
