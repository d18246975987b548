//! The properties checked in cluster runs.
//!
//! | property | in short |
//! | --- | --- |
//! | `acknowledged` | an acknowledged message reaches every subscriber, despite partitions and power loss |
//! | `doubled` | a QoS 0 or 2 message is never duplicated, despite partitions and power loss, unless its publisher or receiver migrated while not all nodes saw each other; this holds for groups too, unless a node was lost or two were without power |
//! | `fair` | in the end no member of a shared subscription gets much more than others, on whatever nodes they are |
//! | `liveness` | when nothing is wrong any more, all nodes see each other and all clients are served, in time |
//! | `once` | in the end each message comes once, in the order of its publisher, whatever the nodes have been through |
//! | `retained` | every node has the same retained messages, one that was published on each topic |
//! | `shared` | a message for a shared subscription reaches one of its members at least, and in the end one only |
//! | `single` | each client has one session and one connection in the whole cluster |
//! | `tapped` | in the end a rule sees each message once in the whole cluster |
//!
//! A client that gets a new session may miss messages published between the fault and that session,
//! and so may its groups. If it migrates while exactly two nodes are partitioned, its groups may
//! miss messages until the cluster converges. After a node loss, no delivery is required until it
//! converges.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shard_engine::{Gauges, RuleCount};
use wire_message::Qos;

use super::node::Node;
use super::person::ClusterClient;
use super::world::{COUNTED, World};
use crate::violation::{Checked, ensure};

/// Topic matching, for the simulation's filters only.
pub(super) fn filter_matches(filter: &str, topic: &str) -> bool {
    let below = filter
        .strip_suffix('+')
        .or_else(|| filter.strip_suffix('#'));
    below.map_or(filter == topic, |below| topic.starts_with(below))
}

impl Node {
    fn sum(&self, figure: fn(&Gauges) -> u64) -> u64 {
        let engines = self.machine.engines.iter();
        engines.map(|engine| figure(&engine.gauges())).sum()
    }

    /// Whether evacuation is complete.
    pub(super) fn is_empty(&self) -> bool {
        let mut engines = self.machine.engines.iter();
        engines.all(|engine| {
            engine.evacuation_remaining() == Some(0) && engine.spooled_for_nodes() == 0
        })
    }
}

impl World {
    fn sum(&self, figure: fn(&Gauges) -> u64) -> u64 {
        let nodes = self.nodes.iter().flatten();
        nodes.map(|node| node.sum(figure)).sum()
    }

    /// Describes each node and the missing messages, for failure reports.
    pub(super) fn state(&self) -> String {
        let mut state = Vec::new();
        for place in self.alive() {
            let Some(node) = &self.nodes[place] else {
                continue;
            };
            let (sessions, live) = (
                node.sum(|it| it.sessions),
                node.sum(|it| it.live_connections),
            );
            let engines = node.machine.engines.iter();
            let kept: u64 = engines.map(shard_engine::Engine::spooled_for_nodes).sum();
            state.push(format!(
                "node {place}: {sessions} sessions, {live} connections, {kept} bytes for others"
            ));
        }
        for (group, number) in self.missed_by_groups() {
            let message = &self.messages[number];
            state.push(format!(
                "nobody of {group} has got {number}, sent by p{} to {} at {:?}",
                message.publisher, message.topic, message.sent_at
            ));
        }
        for client in &self.clients {
            for number in self.missed(client) {
                let message = &self.messages[number];
                state.push(format!(
                    "{} has not got {number}, sent by p{} to {} at {:?}",
                    client.id, message.publisher, message.topic, message.sent_at
                ));
            }
        }
        state.join("\n")
    }

    /// Whether all nodes that run see each other, and are connected.
    pub(super) fn is_whole(&self) -> bool {
        let alive = self.alive();
        let mut nodes = self.nodes.iter().flatten();
        let links = self.links.iter();
        let mut links =
            links.filter(|((from, _, to), _)| alive.contains(from) && alive.contains(to));
        nodes.all(|node| node.sees(&alive)) && links.all(|(_, link)| link.is_open())
    }

    pub(super) fn is_served(&self) -> bool {
        self.clients.iter().all(ClusterClient::is_served)
    }

    pub(super) fn is_single(&self) -> bool {
        let clients = self.clients.len() as u64;
        self.sum(|it| it.sessions) == clients && self.sum(|it| it.live_connections) == clients
    }

    /// Whether all spools are empty.
    pub(super) fn is_settled(&self) -> bool {
        let nodes = self.nodes.iter().flatten();
        let mut engines = nodes.flat_map(|node| &node.machine.engines);
        engines.all(|engine| engine.spooled_for_nodes() == 0)
    }

    /// Required messages that a client has not received.
    fn missed(&self, client: &ClusterClient) -> Vec<usize> {
        let got: BTreeSet<usize> = client.got.iter().map(|got| got.message).collect();
        let messages = self.messages.iter().enumerate();
        let owed = messages.filter(|(_, message)| {
            let is_wanted = !message.retain && filter_matches(&client.filter, &message.topic);
            let taken_at = message.taken_at.filter(|_| is_wanted);
            taken_at.is_some_and(|taken_at| !client.may_miss(message.sent_at, taken_at))
        });
        let missed = owed.filter(|(number, _)| !got.contains(number));
        missed.map(|(number, _)| number).collect()
    }

    pub(super) fn has_all(&self) -> bool {
        let mut clients = self.clients.iter();
        clients.all(|client| self.missed(client).is_empty()) && self.missed_by_groups().is_empty()
    }

    pub(super) fn check(&self) -> Checked {
        for client in &self.clients {
            let missed = self.missed(client);
            ensure(missed.is_empty(), "acknowledged", || {
                format!("{} has not got {missed:?}", client.id)
            })?;
        }
        let alone = self
            .clients
            .iter()
            .filter(|it| !it.filter.starts_with("$share/"));
        let alone = alone.map(|client| (&*client.id, vec![client]));
        // An unreachable or lost node cannot report which groups it has served.
        let is_known = !self.were_two_away && self.lost.is_none();
        let groups = self.groups().into_iter().filter(|_| is_known);
        for (name, receivers) in alone.chain(groups) {
            let doubled = self.doubled(&receivers);
            ensure(doubled.is_empty(), "doubled", || {
                let messages = doubled.iter().map(|number| &self.messages[*number]);
                let messages: Vec<_> = messages.collect();
                format!("{name} has got {doubled:?} twice: {messages:?}")
            })?;
        }
        Ok(())
    }

    /// Forbidden duplicates received by a client or a group.
    fn doubled(&self, receivers: &[&ClusterClient]) -> Vec<usize> {
        if receivers.iter().any(|client| client.is_unsteady()) {
            return Vec::new();
        }
        let mut seen = BTreeSet::new();
        let got = receivers.iter().flat_map(|client| &client.got);
        let again = got.filter(|got| !got.retain && !seen.insert(got.message));
        let is_once = |number: &usize| {
            let message = &self.messages[*number];
            match message.qos {
                Qos::AtMostOnce => true,
                Qos::AtLeastOnce => false,
                Qos::ExactlyOnce => !self.clients[message.publisher].is_unsteady(),
            }
        };
        again.map(|got| got.message).filter(is_once).collect()
    }

    pub(super) fn check_probes(&self) -> Checked {
        let from = self.probed_from.unwrap_or_default();
        ensure(self.is_single(), "single", || {
            let (sessions, live) = (
                self.sum(|it| it.sessions),
                self.sum(|it| it.live_connections),
            );
            let clients = self.clients.len();
            format!("{clients} clients have {sessions} sessions and {live} connections")
        })?;
        for client in &self.clients {
            for publisher in 0..self.clients.len() {
                let is_one = |number: &usize| {
                    let message = &self.messages[*number];
                    message.publisher == publisher && filter_matches(&client.filter, &message.topic)
                };
                let got = client.got.iter().filter(|got| got.message >= from);
                let got: Vec<usize> = got.map(|got| got.message).filter(is_one).collect();
                let sent: Vec<usize> = (from..self.messages.len()).filter(is_one).collect();
                ensure(got == sent, "once", || {
                    format!("{} got {got:?} of {publisher}, not {sent:?}", client.id)
                })?;
            }
        }
        Ok(())
    }

    /// Messages that the rule has seen on all nodes.
    pub(super) fn tapped(&self) -> u64 {
        self.rules.entries()[0].counters.total(RuleCount::Passed)
    }

    /// `before` is [`Self::tapped`] before the probes.
    pub(super) fn check_tapped(&self, before: u64) -> Checked {
        let probes = &self.messages[self.probed_from.unwrap_or_default()..];
        let sent = probes
            .iter()
            .filter(|message| message.topic == COUNTED)
            .count();
        let seen = self.tapped() - before;
        ensure(seen == sent as u64, "tapped", || {
            format!("the rule saw {seen} of {sent} messages")
        })
    }

    pub(super) fn check_retained(&self, readers: &[ClusterClient]) -> Checked {
        let kept = |reader: &ClusterClient| {
            let retained = reader.got.iter().filter(|got| got.retain);
            let retained = retained.map(|got| (&*self.messages[got.message].topic, got.message));
            retained.collect::<BTreeMap<_, _>>()
        };
        let all: Vec<_> = readers.iter().map(kept).collect();
        let is_same = all.windows(2).all(|two| two[0] == two[1]);
        ensure(is_same, "retained", || format!("nodes differ: {all:?}"))?;
        let published = self.messages.iter();
        let published = published.filter(|message| {
            let taken_at = message.taken_at.filter(|_| message.retain);
            taken_at.is_some_and(|at| !self.is_lost_with_node(at, Duration::from_secs(1)))
        });
        let published: BTreeSet<&str> = published.map(|message| &*message.topic).collect();
        let is_there =
            |all: &BTreeMap<&str, usize>| published.iter().all(|it| all.contains_key(it));
        ensure(all.iter().all(is_there), "retained", || {
            format!("{published:?} were retained, and {all:?} are")
        })
    }
}
