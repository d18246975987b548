//! The script of a clean client that stays connected to one machine.

use std::sync::Arc;

use shard_engine::Engine;
use shard_replication::{self as replication, PartitionMap};
use wire_client::Settings;
use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use crate::client::Event;
use crate::history::{Ending, PublishId, Published};
use crate::replicated::context::{Context, label};
use crate::replicated::node::Node;
use crate::replicated::node_client::{Environment, NodeClient, session};
use crate::replicated::world::running;
use crate::violation::{Violation, ensure};

/// No wildcard of the other clients matches it.
const TOPIC: &str = "$clean/t";

/// For a delayed message without subscribers.
const PROBE_TOPIC: &str = "$clean/probe";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    /// It has a connection of its own, because a publisher's messages wait behind its due delayed ones.
    Probe,
    Publish,
    Subscribe,
}

pub(super) struct Script {
    job: Job,
    machine: usize,
    client: NodeClient,
    is_subscribed: bool,
    /// Its node's generation in each shard's map when it last knew of a complete exchange, or first connected.
    generations: Vec<Option<replication::Version>>,
    /// Whether its node has been paused during this connection.
    pub(super) has_seen_pause: bool,
    /// Whether a path from its node has been unhealthy since it last had all its acknowledgements.
    has_seen_cut: bool,
    pub(super) exchange: Option<Exchange>,
}

/// The status exchange of the client's node in one epoch.
pub(super) struct Exchange {
    pub(super) map: Arc<PartitionMap>,
    /// The message whose acknowledgement will show that it is complete.
    probe: Option<PublishId>,
}

impl Script {
    pub(super) fn new(job: Job, machine: usize, context: &mut Context) -> Self {
        let settings = Settings {
            inflight_max: 32,
            ..Settings::default()
        };
        Self {
            job,
            machine,
            client: NodeClient::new(String::new(), settings, context),
            is_subscribed: false,
            generations: Vec::new(),
            has_seen_pause: false,
            has_seen_cut: false,
            exchange: None,
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.client.is_connected() && (self.is_subscribed || self.job != Job::Subscribe)
    }

    fn is_idle(&self) -> bool {
        self.is_ready() && self.client.outbound.is_empty()
    }

    /// Whether the bound applies to its messages.
    pub(super) fn is_bounded(&self, qos: Qos) -> bool {
        qos == Qos::AtMostOnce || self.exchange.as_ref().is_some_and(|it| it.probe.is_none())
    }

    /// Records whether all paths from its node are healthy. Its acknowledgements wait for each.
    pub(super) fn note_paths(&mut self, are_healthy: bool) {
        self.has_seen_cut = !are_healthy || self.has_seen_cut && !self.client.outbound.is_empty();
    }

    /// Connects and subscribes if necessary. Returns the messages that a subscriber has got, or that a publisher has finished.
    pub(super) fn poll(
        &mut self,
        environment: &mut Environment<'_>,
    ) -> Result<Vec<PublishId>, Violation> {
        if self.client.connection.is_some()
            && running(environment.nodes, self.client.node()).is_none()
        {
            self.reset(environment.context);
            self.generations.clear();
        }
        let has_connection = self.client.connection.is_some();
        if !environment.is_reading(self.machine) {
            self.has_seen_pause = has_connection;
        } else if has_connection {
            return self.receive(environment);
        } else {
            self.connect(environment);
        }
        Ok(Vec::new())
    }

    /// Sends a message, if it is ready and its window has room.
    pub(super) fn publish(
        &mut self,
        qos: Qos,
        environment: &mut Environment<'_>,
    ) -> Option<PublishId> {
        let message = self.is_ready().then(|| Published::new(TOPIC, qos, 8))?;
        self.send(message, environment)
    }

    /// Takes over a complete exchange, once its own messages from before are acknowledged.
    pub(super) fn adopt_exchange(&mut self, prober: &mut Self) {
        if self.is_idle() {
            self.exchange = prober.exchange.take_if(|it| it.probe.is_none());
        }
    }

    /// Sends a probe, if it knows of no exchange and all shards of its node have adopted the epoch of the latest map.
    pub(super) fn probe_exchange(&mut self, environment: &mut Environment<'_>) {
        let (map, node) = (environment.consensus.map(), self.node(environment));
        // An exchange can't recover the filters of a partition without a leader.
        if self.exchange.is_none()
            && map.partitions().all(|(_, it)| it.leader.is_some())
            && self.is_idle()
            && node
                .maps()
                .all(|it| it.is_some_and(|it| it.epoch() == map.epoch()))
            && node.machine.engines.iter().all(Engine::has_adopted_map)
        {
            let message = Published {
                delay_s: Some(0),
                ..Published::new(PROBE_TOPIC, Qos::AtLeastOnce, 5)
            };
            let probe = self
                .send(message, environment)
                .expect("the window is empty");
            self.exchange = Some(Exchange {
                map: Arc::clone(map),
                probe: Some(probe),
            });
        }
    }

    fn node<'a>(&self, environment: &'a Environment<'_>) -> &'a Node {
        environment.nodes[self.machine].as_ref().expect("it reads")
    }

    fn send(&mut self, message: Published, environment: &mut Environment<'_>) -> Option<PublishId> {
        let id = self.client.publish(message, environment);
        self.client
            .flush(environment.nodes, environment.context.now);
        id
    }

    fn connect(&mut self, environment: &mut Environment<'_>) {
        let (node, now) = (self.node(environment), environment.context.now);
        if self.generations.is_empty() {
            self.generations = generations(node);
        }
        let (name, job) = (label(node.process.member.node), 2 + self.job as usize);
        let id = format!("l{name}-{}-{job}", now.as_millis());
        self.client.rename(id, &mut environment.context.recorder());
        self.client
            .connect(self.machine, session(false), environment);
        self.client.flush(environment.nodes, now);
    }

    /// Forgets a connection that has ended.
    fn reset(&mut self, context: &mut Context) {
        self.client.leave(Ending::ByBroker, context);
        self.client.forget_in_flight();
        (self.is_subscribed, self.exchange) = (false, None);
        (self.has_seen_pause, self.has_seen_cut) = (false, false);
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

    fn receive(&mut self, environment: &mut Environment<'_>) -> Result<Vec<PublishId>, Violation> {
        let is_stranded = self.has_seen_cut && !self.client.outbound.is_empty();
        let ((events, has_ended), now) = (self.client.poll(environment)?, environment.context.now);
        let (node, mut messages) = (self.node(environment), Vec::new());
        if has_ended {
            let is_unbounded = self.job != Job::Subscribe && !self.is_bounded(Qos::ExactlyOnce);
            let is_justified = match events.last() {
                // Its node has voided its unacknowledged messages.
                Some(Event::Disconnected(ReasonCode::UseAnotherServer)) => {
                    is_stranded || self.may_be_void(node, now)
                }
                // Its PUBREC has waited for `store.wait_max`.
                Some(Event::Disconnected(ReasonCode::QuotaExceeded)) => is_stranded || is_unbounded,
                _ => false,
            };
            ensure(is_justified, "liveness", || {
                let (id, job) = (&self.client.id, self.job);
                format!("the clean connection of {id} ({job:?}) is closed after {events:?}")
            })?;
            self.reset(environment.context);
            return Ok(messages);
        }
        if self.is_bounded(Qos::ExactlyOnce) {
            self.generations = generations(node);
        }
        for event in events {
            if let (Event::Connected { .. }, Job::Subscribe) = (&event, self.job) {
                self.client
                    .subscribe(&[TOPIC], Qos::ExactlyOnce, environment);
            } else if let Event::Subscribed { .. } = event {
                self.is_subscribed = true;
            } else if let Event::Delivered(arrival) = event {
                messages.extend(arrival.message);
            } else if let Event::Finished(id, reason) = event {
                let probed = self.exchange.take_if(|it| it.probe == Some(id));
                match probed {
                    _ if reason.is_error() => {}
                    Some(Exchange { map, .. }) => {
                        self.exchange = Some(Exchange { map, probe: None });
                    }
                    None => messages.push(id),
                }
            }
        }
        self.client.flush(environment.nodes, now);
        Ok(messages)
    }
}

fn generations(node: &Node) -> Vec<Option<replication::Version>> {
    let id = node.process.member.node;
    node.maps().map(|map| map?.generation(id)).collect()
}
