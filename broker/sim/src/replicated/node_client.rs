//! Connects the simulated client to the nodes of a cluster.

use core::ops::{Deref, DerefMut};

use cluster_link::NodeId;
use shard_replication::{Leader, Member, PartitionId, PartitionMap, Version as MapVersion};
use wire_client::Settings;
use wire_message::{Instant, Qos};
use wire_mqtt::{FilterRequest, ReasonCode, Version};

use super::consensus::Consensus;
use super::context::{Context, PARTITIONS, label};
use super::defect::ReplicatedDefect;
use super::faults::Schedule;
use super::machine::ConnectionId;
use super::network::Network;
use super::node::Node;
use super::oracle::Oracle;
use super::world::running;
use crate::client::{Client, ConnectOptions, Connection, Event};
use crate::history::{ClientNumber, Ending, PublishId, Published};
use crate::violation::Violation;

/// An expiry interval that outlasts the run.
pub(super) const LONG_EXPIRY_S: u32 = 3600;

/// The parts of the simulation that a script uses.
pub(super) struct Environment<'a> {
    pub(super) nodes: &'a mut [Option<Node>],
    pub(super) network: &'a Network,
    pub(super) consensus: &'a Consensus,
    pub(super) oracle: &'a mut Oracle,
    pub(super) schedule: &'a mut Schedule,
    pub(super) context: &'a mut Context,
}

impl Environment<'_> {
    /// Whether a machine runs a node that reads from its clients.
    pub(super) fn is_reading(&self, machine: usize) -> bool {
        let node = self.nodes[machine].as_ref();
        node.is_some_and(|it| it.is_reading(self.context.now))
    }
}

/// A session that outlasts the run, or a clean one.
pub(super) fn session(is_stored: bool) -> ConnectOptions {
    ConnectOptions {
        clean_start: !is_stored,
        expiry_s: if is_stored { LONG_EXPIRY_S } else { 0 },
        ..ConnectOptions::default()
    }
}

/// A client, and where its latest connection goes. It tells the oracle where its subscriptions and messages begin.
pub(super) struct NodeClient {
    client: Client,
    node: Option<Member>,
    /// Where a stored session runs, from CONNACK on.
    pub(super) leader: Option<Leader>,
    /// The version of the leader's map at the latest SUBSCRIBE.
    subscribed_in: MapVersion,
}

impl NodeClient {
    /// An MQTT 5 client.
    pub(super) fn new(id: String, settings: Settings, context: &mut Context) -> Self {
        context.clients += 1;
        Self {
            client: Client::new(ClientNumber(context.clients), id, Version::V5, settings),
            node: None,
            leader: None,
            subscribed_in: MapVersion::default(),
        }
    }

    pub(super) fn partition(&self) -> PartitionId {
        PartitionId::of(&self.id, PARTITIONS)
    }

    pub(super) const fn has_connected(&self) -> bool {
        self.node.is_some()
    }

    /// The node of its latest connection.
    pub(super) const fn node(&self) -> Member {
        self.node.expect("it has connected")
    }

    /// The node that runs the session.
    pub(super) fn host(&self) -> NodeId {
        self.leader.map_or(self.node(), |it| it.member).node
    }

    /// The leader that a map gives its session.
    pub(super) fn leader_in(&self, map: &PartitionMap) -> Option<Leader> {
        map.partition(self.partition())?.leader
    }

    /// Opens a connection to a machine that runs a node, and returns the will.
    pub(super) fn connect(
        &mut self,
        machine: usize,
        options: ConnectOptions,
        environment: &mut Environment<'_>,
    ) -> Option<PublishId> {
        let context = &mut *environment.context;
        let node = environment.nodes[machine].as_mut().expect("it runs");
        let (name, partition) = (label(node.process.member.node), self.partition().0);
        context.log(format_args!("{} of p{partition} uses n{name}", self.id));
        let link = self.client.connect(options, &mut context.recorder());
        node.machine.open(ConnectionId(link.0), context.now);
        (self.node, self.leader) = (Some(node.process.member), None);
        context.history.connection(link).will.map(|it| it.0)
    }

    /// Returns what the broker has sent, and whether the connection has ended.
    pub(super) fn poll(
        &mut self,
        environment: &mut Environment<'_>,
    ) -> Result<(Vec<Event>, bool), Violation> {
        let link = self.link().expect("it has a connection");
        let Some(node) = running(environment.nodes, self.node()) else {
            return Ok((Vec::new(), true));
        };
        let (bytes, has_ended) = node.machine.take(ConnectionId(link.0));
        if bytes.is_empty() {
            return Ok((Vec::new(), has_ended));
        }
        let context = &mut *environment.context;
        let events = self.client.receive(&bytes, &mut context.recorder())?;
        let is_stored = !context.history.connection(link).ends_session;
        for event in &events {
            if let Event::Connected { .. } = event {
                // A node proxies to the leader in its own map, and closes the connection if that changes.
                let map = node.map_of(self.partition()).filter(|_| is_stored);
                self.leader = map.and_then(|it| self.leader_in(it));
                for id in self.outbound.values() {
                    environment.oracle.sent(*id, self.host(), context);
                }
            } else if let Event::Accepted(_) = event {
                let host = self.leader.map_or(self.node(), |it| it.member);
                environment.oracle.serving.insert(host);
            } else if let (Event::Subscribed { has_failed: false }, Some(session), true) =
                (event, self.session, is_stored)
            {
                let maps = environment.consensus.maps.iter();
                let maps = maps.filter(|it| it.version() >= self.subscribed_in);
                let maps: Vec<_> = maps.cloned().collect();
                let oracle = &mut *environment.oracle;
                oracle.subscribed(session, self.partition(), &maps, context);
            }
        }
        Ok((events, has_ended))
    }

    /// Sends a message, if it is connected and its in-flight window has room.
    pub(super) fn publish(
        &mut self,
        message: Published,
        environment: &mut Environment<'_>,
    ) -> Option<PublishId> {
        let context = &mut *environment.context;
        let id = self.client.publish(message, &mut context.recorder())?;
        environment.oracle.sent(id, self.host(), context);
        Some(id)
    }

    /// Sends SUBSCRIBE, if it is connected.
    pub(super) fn subscribe(
        &mut self,
        filters: &[&str],
        qos: Qos,
        environment: &mut Environment<'_>,
    ) {
        let version = self.leader.map(|leader| {
            let node = running(environment.nodes, leader.member);
            let map = node.and_then(|it| it.map_of(self.partition()));
            map.map_or(MapVersion(leader.epoch.0), PartitionMap::version)
        });
        self.subscribed_in = version.unwrap_or_default();
        let requests: Vec<_> = filters
            .iter()
            .map(|it| FilterRequest::new(it, qos))
            .collect();
        let to = &mut environment.context.recorder();
        self.client.subscribe(&requests, None, to);
    }

    /// Hands the unsent bytes to its node, if that reads.
    pub(super) fn flush(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        if let (Some(connection), Some(member)) = (&mut self.client.connection, self.node)
            && !connection.is_flushed()
            && let Some(node) = running(nodes, member).filter(|it| it.is_reading(now))
        {
            send(connection, node, now);
        }
    }

    /// Stops using its connection. Unless the script closes that, the broker must, at a takeover.
    pub(super) fn leave(&mut self, ending: Ending, context: &mut Context) -> Option<Abandoned> {
        let connection = self.client.leave(ending, &mut context.recorder());
        connection.map(|it| self.abandoned(it))
    }

    /// Sends DISCONNECT, if it is connected.
    pub(super) fn disconnect(
        &mut self,
        ends_session: bool,
        context: &mut Context,
    ) -> Option<Abandoned> {
        let to = &mut context.recorder();
        let connection = self
            .client
            .disconnect(ReasonCode::Success, ends_session, to);
        connection.map(|it| self.abandoned(it))
    }

    /// Closes its connection at once, and loses the unsent bytes.
    pub(super) fn cut(&mut self, environment: &mut Environment<'_>) {
        if let Some(old) = self.leave(Ending::Cut, environment.context) {
            old.close(environment.nodes, environment.context.now);
        }
    }

    const fn abandoned(&self, connection: Connection) -> Abandoned {
        Abandoned {
            node: self.node(),
            connection,
            closes_at: None,
        }
    }
}

impl Deref for NodeClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl DerefMut for NodeClient {
    fn deref_mut(&mut self) -> &mut Client {
        &mut self.client
    }
}

/// A connection that its client no longer uses.
pub(super) struct Abandoned {
    pub(super) node: Member,
    pub(super) connection: Connection,
    /// When its node is to find it closed, after the unsent bytes.
    pub(super) closes_at: Option<Instant>,
}

impl Abandoned {
    pub(super) fn closing_at(self, at: Instant) -> Self {
        Self {
            closes_at: Some(at),
            ..self
        }
    }

    /// Discards what the broker has sent, and returns whether the connection has ended.
    pub(super) fn has_ended(&self, nodes: &mut [Option<Node>]) -> bool {
        let socket = ConnectionId(self.connection.link.0);
        running(nodes, self.node).is_none_or(|it| it.machine.take(socket).1)
    }

    /// Hands the unsent bytes to its node if that reads, and closes it when due. Returns whether it stays open.
    pub(super) fn flush(&mut self, nodes: &mut [Option<Node>], now: Instant) -> bool {
        let Some(node) = running(nodes, self.node) else {
            return false;
        };
        if !node.is_reading(now) {
            return true;
        }
        let closes = self.closes_at.is_some_and(|at| now >= at);
        if closes && node.machine.hook.defect == Some(ReplicatedDefect::DisconnectLost) {
            self.connection.flush(<[u8]>::len);
        }
        send(&mut self.connection, node, now);
        if closes {
            self.close(nodes, now);
        }
        !closes
    }

    /// Hands the unsent bytes to its node even if that is not reading.
    pub(super) fn send(&mut self, nodes: &mut [Option<Node>], now: Instant) {
        if let Some(node) = running(nodes, self.node) {
            send(&mut self.connection, node, now);
        }
    }

    pub(super) fn close(&self, nodes: &mut [Option<Node>], now: Instant) {
        if let Some(node) = running(nodes, self.node) {
            let socket = ConnectionId(self.connection.link.0);
            node.machine.disconnect(socket, now);
        }
    }
}

fn send(connection: &mut Connection, node: &mut Node, now: Instant) {
    let socket = ConnectionId(connection.link.0);
    connection.flush(|bytes| {
        node.machine.send(socket, bytes, now);
        bytes.len()
    });
}
