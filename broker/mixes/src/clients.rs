//! Takes the load generator's clients through the stages of a plan, over a simulated network.

use std::collections::VecDeque;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker_config::read_text;
use loadgen_plan::{Audience, Plan, Until, Worker};
use loadgen_work::{Action, ClientNumber, ClientPool, Input, Out};
use shard_testkit::{ConnectionId, packets, shard_id};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Connect, Packet, PacketId, PacketType, Publish, ReasonCode, Side, Version};

use crate::brokers::Brokers;
use crate::checks::Outcome;
use crate::control::Control;
use crate::mix::Mix;
use crate::workload::{self, RUN};

/// How long bytes take between a client and its node.
const LATENCY: Duration = Duration::from_micros(100);

/// How long the nodes get to form their cluster, and then to answer the client that tests the ACL.
const PAUSE: Duration = Duration::from_secs(1);

/// Clients, nodes and what is in transit between them.
struct Network {
    pool: ClientPool,
    out: Out,
    brokers: Brokers,
    now: Instant,
    /// The open connection of each client.
    current: Vec<Option<ConnectionId>>,
    /// The client of each connection that there has been.
    owners: Vec<ClientNumber>,
    /// In the order of arrival.
    in_transit: VecDeque<(Instant, ConnectionId, Segment)>,
    /// Reads of the nodes that begin with a PUBLISH.
    publish_reads: u64,
}

/// What a connection carries. `None` closes it.
enum Segment {
    ToNode(Option<Vec<u8>>),
    ToClient(Option<Vec<u8>>),
}

/// Plays `mix` until the messages of its measured stage have arrived.
pub(crate) fn play(folder: &Path, mix: Mix) -> Result<Outcome> {
    let scenario = read_text(folder.join("workload.toml"))?;
    let plan = Arc::new(workload::plan(&scenario, mix)?);
    let audience = Arc::new(Audience::new(&plan, RUN)?);
    let now = Instant::from_secs(1);
    let mut network = Network {
        pool: ClientPool::new(Arc::clone(&plan), Arc::clone(&audience), Worker::ONLY, RUN),
        out: Out::default(),
        brokers: Brokers::start(Control::load(folder, mix)?, mix.layout, now)?,
        now,
        current: vec![None; plan.clients() as usize],
        owners: Vec::new(),
        in_transit: VecDeque::new(),
        publish_reads: 0,
    };
    network.run(Until::Elapsed(PAUSE))?;
    network.check_acl(&plan)?;

    let measured = plan.stages.iter().position(|stage| stage.measured);
    let measured = measured.context("no stage is measured")?;
    (0..measured).try_for_each(|stage| network.run_stage(&plan, stage))?;
    let before = network.brokers.counters();
    (_, network.publish_reads) = (network.pool.sample(), 0);
    start_counting();
    for stage in measured..plan.stages.len() {
        network.run_stage(&plan, stage)?;
        if matches!(plan.stages[stage].until, Until::Settled { .. }) {
            break;
        }
    }

    let uncertain = network.pool.uncertain();
    let totals = network.pool.totals(&uncertain, network.now);
    let violations = totals.evaluate(&plan, &audience, &uncertain).violations;
    ensure!(violations.is_empty(), "{}", violations.join("; "));
    let (sample, reads) = (network.pool.sample(), network.publish_reads);
    Ok(Outcome::new(&sample, reads, before, &network.brokers))
}

/// `perf gate` discards what it has counted before the call of this function.
#[inline(never)]
fn start_counting() {
    black_box("start_counting");
}

impl Network {
    fn run_stage(&mut self, plan: &Plan, number: usize) -> Result<()> {
        let stage = &plan.stages[number];
        self.tell(Input::Begin(number));
        self.run(stage.until)
            .with_context(|| format!("stage `{}`", stage.name))
    }

    /// Advances the time from event to event.
    fn run(&mut self, until: Until) -> Result<()> {
        let end = self.now + until.at_most();
        loop {
            self.step()?;
            let progress = self.pool.progress();
            let is_done = match until {
                Until::Elapsed(_) => self.now >= end,
                Until::Sent { .. } => progress.is_sent(),
                Until::Settled { .. } => progress.is_settled() && self.in_transit.is_empty(),
            };
            if is_done {
                return Ok(());
            }
            ensure!(self.now < end, "it does not end: {progress:?}");
            let arrival = self.in_transit.front().map(|(at, ..)| *at);
            let timeouts = [self.pool.next_timeout(), self.brokers.next_timeout()];
            let times = timeouts.into_iter().flatten().chain(arrival);
            self.now = times.fold(end, Instant::min).max(self.now);
        }
    }

    /// Does all that is due now.
    fn step(&mut self) -> Result<()> {
        let now = self.now;
        while let Some((_, id, segment)) = self.in_transit.pop_front_if(|(at, ..)| *at <= now) {
            self.arrive(id, segment);
        }
        self.pool.handle_timeout(now, &mut self.out);
        self.perform()?;
        self.brokers.run(now)?;
        for broker in &mut self.brokers.nodes {
            while let Some(id) = broker.node.changed.pop_first() {
                let Some(connection) = broker.node.connections.get_mut(&id) else {
                    continue;
                };
                // The connection of `check_acl` has no client in the pool.
                if id.0 >= self.owners.len() {
                    continue;
                }
                let sent = Some(Some(std::mem::take(&mut connection.sent)));
                let segments = sent.into_iter().chain(connection.is_closed.then_some(None));
                let arrivals = segments.map(|it| (now + LATENCY, id, Segment::ToClient(it)));
                self.in_transit.extend(arrivals);
            }
        }
        Ok(())
    }

    fn arrive(&mut self, id: ConnectionId, segment: Segment) {
        let client = self.owners[id.0];
        let nodes = &mut self.brokers.nodes;
        let number = client.0 as usize % nodes.len();
        let (node, current) = (
            &mut nodes[number].node,
            &mut self.current[client.0 as usize],
        );
        match segment {
            Segment::ToNode(Some(bytes)) => {
                let is_publish = PacketType::of(bytes[0]) == Some(PacketType::Publish);
                self.publish_reads += u64::from(is_publish);
                node.send(id, &bytes, self.now);
            }
            Segment::ToNode(None) => {
                node.close(id, self.now);
                node.connections.remove(&id);
            }
            Segment::ToClient(_) if *current != Some(id) => {}
            Segment::ToClient(Some(bytes)) => self.tell(Input::Bytes(client, &bytes)),
            Segment::ToClient(None) => {
                *current = None;
                self.tell(Input::Closed(client));
            }
        }
    }

    fn tell(&mut self, input: Input<'_>) {
        self.pool.handle_input(input, self.now, &mut self.out);
    }

    /// Performs the actions of the clients, and those that follow from them.
    fn perform(&mut self) -> Result<()> {
        while !self.out.actions.is_empty() {
            let out = std::mem::take(&mut self.out);
            let mut unsent = &out.bytes[..];
            for action in out.actions {
                match action {
                    Action::Connect { client, .. } => {
                        let id = ConnectionId(self.owners.len());
                        self.accept(id, client.0 as usize % self.brokers.nodes.len())?;
                        self.owners.push(client);
                        self.current[client.0 as usize] = Some(id);
                        self.tell(Input::Connected(client));
                    }
                    Action::Send { client, bytes } => {
                        let bytes = unsent.split_off(..bytes).context("bytes are missing")?;
                        self.transmit(client, Some(bytes.to_vec()));
                        self.tell(Input::Writable { client, left: 0 });
                    }
                    Action::Close { client, .. } => {
                        self.transmit(client, None);
                        self.current[client.0 as usize] = None;
                        self.tell(Input::Closed(client));
                    }
                    Action::Move(_)
                    | Action::Pause(_)
                    | Action::Resume(_)
                    | Action::Credits { .. } => bail!("{action:?} is not supported"),
                }
            }
        }
        Ok(())
    }

    fn transmit(&mut self, client: ClientNumber, bytes: Option<Vec<u8>>) {
        if let Some(id) = self.current[client.0 as usize] {
            let arrival = (self.now + LATENCY, id, Segment::ToNode(bytes));
            self.in_transit.push_back(arrival);
        }
    }

    /// Opens a connection on any shard of a node, as the kernel would.
    fn accept(&mut self, id: ConnectionId, node: usize) -> Result<()> {
        let node = &mut self.brokers.nodes[node].node;
        let shard = shard_id(id.0 % node.engines.len());
        let accepted = node.accept(id, shard, ([127, 0, 0, 1], 5000).into(), self.now);
        accepted.map_err(|why| anyhow!("a connection is refused: {why:?}"))
    }

    /// Fails unless the plan's first client is denied a topic that is not its own.
    fn check_acl(&mut self, plan: &Plan) -> Result<()> {
        let (id, group) = (ConnectionId(usize::MAX), &plan.groups[0]);
        let first = group.template_contexts(RUN, plan.seed).next();
        let login = group.connect.login(&first.context("a group is empty")?);
        let mut connect = Connect::new(Version::V5, &login.client_id);
        connect.username = login.username.as_deref();
        connect.password = login.password.as_deref().map(str::as_bytes);
        let mut publish = Publish::new(TopicRef::new("forbidden")?, b"");
        (publish.qos, publish.packet_id) = (Qos::AtLeastOnce, PacketId::new(1));
        let mut bytes = Vec::new();
        Packet::Connect(connect).encode(Version::V5, &mut bytes)?;
        Packet::Publish(publish).encode(Version::V5, &mut bytes)?;
        self.accept(id, 0)?;
        self.brokers.nodes[0].node.send(id, &bytes, self.now);
        self.run(Until::Elapsed(PAUSE))?;
        let node = &mut self.brokers.nodes[0].node;
        let sent = std::mem::take(&mut node.connection_mut(id).sent);
        node.close(id, self.now);
        let is_denied = packets(&sent).any(|packet| {
            let decoded = Packet::decode(packet, Version::V5, Side::Client);
            matches!(decoded, Ok(Packet::Puback(ack)) if ack.reason == ReasonCode::NotAuthorized)
        });
        ensure!(is_denied, "the ACL is not in force: {sent:?}");
        Ok(())
    }
}
