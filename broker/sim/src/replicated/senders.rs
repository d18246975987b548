//! Publishers that send numbered values one at a time, and repeat the current one through another node when theirs has failed.
//!
//! What a failed node has not acknowledged is void. So one stored subscriber must never get such a copy after a later value.

use std::collections::{BTreeMap, BTreeSet};

use shard_replication::Member;
use wire_client::Settings;
use wire_message::{Instant, Qos};

use super::context::Context;
use super::defect::ReplicatedDefect;
use super::machine::ConnectionId;
use super::node_client::{Abandoned, Environment, NodeClient, session};
use super::world::running;
use crate::client::Event;
use crate::history::{Ending, PublishId, Published};
use crate::known_fault::KnownFault;
use crate::violation::{Checked, ensure};

const TOPIC: &str = "$commands";
const SUBSCRIBER: &str = "valve";

/// Every second one has a stored session.
const PUBLISHERS: usize = 6;

#[derive(Default)]
pub(super) struct Senders {
    /// The publishers, and then the subscriber.
    scripts: Vec<Script>,
    /// The publisher and the value of each message.
    values: BTreeMap<PublishId, (usize, usize)>,
    /// The messages that were unacknowledged when their node was marked as failed.
    void: BTreeSet<PublishId>,
    /// Those of them whose node had not acknowledged anything since its start.
    void_at_start: BTreeSet<PublishId>,
    /// Per publisher: the latest value on the subscriber's connection. A new connection may begin with repetitions.
    latest: [usize; PUBLISHERS],
    /// The connections that clients have left.
    left: Vec<Abandoned>,
}

struct Script {
    client: NodeClient,
    is_stored: bool,
    /// The first value that is not acknowledged.
    value: usize,
    /// Where the session runs, from CONNACK on.
    host: Option<Member>,
    act_at: Instant,
}

impl Senders {
    pub(super) fn new(context: &mut Context) -> Self {
        let count = if context.has_senders() {
            PUBLISHERS + 1
        } else {
            0
        };
        let script = |number: usize| {
            let id = match number {
                PUBLISHERS => SUBSCRIBER.to_owned(),
                _ => format!("commander{number}"),
            };
            Script {
                client: NodeClient::new(id, Settings::default(), context),
                is_stored: number.is_multiple_of(2),
                value: 0,
                host: None,
                act_at: Instant::ZERO,
            }
        };
        Self {
            scripts: (0..count).map(script).collect(),
            ..Self::default()
        }
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        let (now, map) = (environment.context.now, environment.consensus.map());
        self.left.retain_mut(|it| it.flush(environment.nodes, now));
        for number in 0..self.scripts.len() {
            let client = &mut self.scripts[number].client;
            if client.connection.is_none() {
                self.connect(number, environment);
                continue;
            }
            if running(environment.nodes, client.node()).is_none() {
                client.leave(Ending::Broken, environment.context);
                continue;
            }
            let (events, has_ended) = client.poll(environment)?;
            for event in events {
                self.handle(number, event, environment)?;
            }
            let (script, context) = (&mut self.scripts[number], &mut *environment.context);
            let has_failed = script.host.is_some_and(|it| !map.is_live(it));
            for id in script.client.outbound.values().filter(|_| has_failed) {
                let is_new = self.void.insert(*id);
                context.stats.void_publishes += u64::from(is_new);
                if is_new
                    && !script
                        .host
                        .iter()
                        .any(|it| environment.oracle.serving.contains(it))
                {
                    self.void_at_start.insert(*id);
                }
            }
            let is_idle = script.host.is_some() && script.client.outbound.is_empty();
            if has_ended {
                script.client.leave(Ending::ByBroker, context);
            } else if now < script.act_at {
            } else if has_failed || !map.is_live(script.client.node()) {
                let old = script.client.leave(Ending::Cut, context);
                self.left
                    .extend(old.map(|it| it.closing_at(context.after(1, 5000))));
            } else if number < PUBLISHERS && is_idle && context.has_faults {
                self.publish(number, environment);
            }
            self.scripts[number].client.flush(environment.nodes, now);
        }
        Ok(())
    }

    fn publish(&mut self, number: usize, environment: &mut Environment<'_>) {
        let script = &mut self.scripts[number];
        // A larger value has more digits.
        let bytes = 12 + script.value.to_string().len();
        let message = Published::new(TOPIC, Qos::AtLeastOnce, bytes);
        if let Some(id) = script.client.publish(message, environment) {
            self.values.insert(id, (number, script.value));
            let void = self.void.iter().find(|it| self.values[it].0 == number);
            if let Some(void) = void.filter(|it| self.values[it].1 + 1 < script.value)
                && environment
                    .context
                    .injects(ReplicatedDefect::VoidPublishRepeated)
                && environment.context.history.message(*void).payload_bytes == bytes
            {
                replace_payload(&mut script.client, *void, environment);
            }
        }
        script.act_at = environment.context.after(50, 400);
    }

    fn connect(&mut self, number: usize, environment: &mut Environment<'_>) {
        let (script, context) = (&mut self.scripts[number], &mut *environment.context);
        if context.now < script.act_at {
            return;
        }
        script.act_at = context.after(1, 100);
        let machine = context.rng.below(environment.nodes.len());
        if environment.is_reading(machine) {
            script.host = None;
            script.client.forget_in_flight();
            script
                .client
                .connect(machine, session(script.is_stored), environment);
            if number == PUBLISHERS {
                self.latest.fill(0);
            }
        }
    }

    fn handle(
        &mut self,
        number: usize,
        event: Event,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let script = &mut self.scripts[number];
        if let Event::Connected { .. } = event {
            let leader = script.client.leader_in(environment.consensus.map());
            let leader = leader.filter(|_| script.is_stored);
            script.host = Some(leader.map_or(script.client.node(), |it| it.member));
            if number == PUBLISHERS {
                script
                    .client
                    .subscribe(&[TOPIC], Qos::AtLeastOnce, environment);
            }
        } else if let Event::Accepted(_) = event {
            script.value += 1;
        } else if let Event::Delivered(arrival) = event
            && let Some(id) = arrival.message
        {
            let (publisher, value) = self.values[&id];
            let latest = &mut self.latest[publisher];
            let is_in_order = ensure(value >= *latest || !self.void.contains(&id), "void", || {
                format!("{id} with value {value} arrives after value {latest}")
            });
            if self.void_at_start.contains(&id) {
                let findings = &mut environment.context.findings;
                findings.record(KnownFault::StartingNodeKeepsVoidPublish, is_in_order);
            } else {
                is_in_order?;
            }
            *latest = value.max(*latest);
        }
        Ok(())
    }
}

/// Sends the PUBLISH that a client has just encoded with the payload of an earlier message of the same size.
fn replace_payload(client: &mut NodeClient, earlier: PublishId, environment: &mut Environment<'_>) {
    let payload = environment
        .context
        .history
        .message(earlier)
        .payload(earlier);
    let node = running(environment.nodes, client.node());
    if let Some((node, connection)) = node.zip(client.connection.as_mut()) {
        let socket = ConnectionId(connection.link.0);
        connection.flush(|bytes| {
            let packet = [&bytes[..bytes.len() - payload.len()], &payload].concat();
            node.machine.send(socket, &packet, environment.context.now);
            bytes.len()
        });
    }
}
