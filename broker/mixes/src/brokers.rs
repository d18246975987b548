//! The nodes of a mix: their turns, their stores and the answers of the control plane.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use shard_engine::{
    ConnectionKey, ControlInput, ControlOutput, Counters, Credentials, Engine, Input, Output,
    TenantTable,
};
use shard_testkit::{Hook, Node, Start};
use store_memory::Disk;
use wire_message::{Instant, ShardId};

use crate::cluster::{self, Cluster};
use crate::control::Control;
use crate::mix::Layout;

/// How long a store takes for a commit with its sync, or for a read.
const STORE_LATENCY: Duration = Duration::from_millis(1);

/// Rounds of turns at one instant. At the limit the mix fails, because an engine never becomes idle.
const ROUNDS_MAX: usize = 10_000;

/// One node, or all of a cluster.
pub(crate) struct Brokers {
    pub(crate) nodes: Vec<Broker>,
    pub(crate) control: Control,
    cluster: Option<Cluster>,
}

/// One node.
pub(crate) struct Broker {
    pub(crate) node: Node<Requests>,
    pub(crate) tenants: Option<Arc<TenantTable>>,
    /// Whether it has had input from another node since its last turn.
    pub(crate) is_woken: bool,
    /// When the store completes what it has been given.
    store_due: Option<Instant>,
}

/// What a node's engines have asked of other threads.
#[derive(Default)]
pub(crate) struct Requests {
    logins: Vec<(ShardId, ConnectionKey, Credentials)>,
    has_store_work: bool,
}

impl Hook for Requests {
    fn output(&mut self, shard: ShardId, output: Output) -> Option<Output> {
        let Output::Control(request) = output else {
            self.has_store_work |= matches!(output, Output::Store(_) | Output::Ask(..));
            return Some(output);
        };
        if let ControlOutput::Authenticate {
            connection,
            credentials,
        } = *request
        {
            self.logins.push((shard, connection, credentials));
        }
        None
    }
}

impl Brokers {
    /// Starts the nodes with empty stores, and connects them.
    pub(crate) fn start(control: Control, layout: Layout, now: Instant) -> Result<Self> {
        let (count, _) = layout.size();
        let start = |number| Broker::start(&control, layout, number, now);
        let mut nodes: Vec<_> = (0..count).map(start).collect();
        let cluster = (count > 1).then(|| Cluster::form(&mut nodes, &control.config, now));
        Ok(Self {
            cluster: cluster.transpose()?,
            nodes,
            control,
        })
    }

    /// Runs turns until no shard has input or a due timer. Rings and links take no time.
    pub(crate) fn run(&mut self, now: Instant) -> Result<()> {
        for _ in 0..ROUNDS_MAX {
            let mut is_busy = false;
            for broker in &mut self.nodes {
                is_busy |= broker.run_turns(&self.control, now)?;
            }
            if !is_busy {
                return Ok(());
            }
            if let Some(cluster) = &mut self.cluster {
                cluster.carry(&mut self.nodes, now)?;
            }
        }
        bail!("the engines do not become idle")
    }

    /// When an engine or a store has work next.
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let of_node = |it: &Broker| [it.node.next_timeout(), it.store_due];
        self.nodes.iter().flat_map(of_node).flatten().min()
    }

    /// The counters of each engine.
    pub(crate) fn counters(&self) -> Vec<Counters> {
        let engines = self.nodes.iter().flat_map(|it| &it.node.engines);
        engines.map(Engine::counters).cloned().collect()
    }
}

impl Broker {
    fn start(control: &Control, layout: Layout, number: usize, now: Instant) -> Self {
        let (nodes, shards) = layout.size();
        let start = Start {
            disk: Some(Disk::new()),
            is_in_cluster: nodes > 1,
            rng_seed: number as u64,
            ..Start::new(shards.into())
        };
        let settings = control.settings();
        let tenants = settings.tenants.clone();
        let mut node = Node::boot(start, settings, now, |engine| {
            if nodes > 1 {
                engine.enable_replication(cluster::settings(&control.config, number));
            }
        });
        for shard in node.shards() {
            node.set_room(shard, usize::MAX, now);
        }
        Self {
            node,
            tenants,
            is_woken: true,
            store_due: None,
        }
    }

    /// Runs one turn of each shard that would not sleep, and returns whether there was any.
    fn run_turns(&mut self, control: &Control, now: Instant) -> Result<bool> {
        self.answer(control, now)?;
        let (node, is_woken) = (&mut self.node, std::mem::take(&mut self.is_woken));
        let mut is_busy = false;
        for shard in node.shards() {
            let engine = &node.engines[shard.index()];
            let is_due = engine.next_timeout().is_some_and(|due| due <= now);
            if is_woken || is_due || node.needs_turn(shard) {
                node.begin_turn(shard, now);
            } else if engine.waits_for_idle() {
                node.call(shard, now, |engine, _, _| engine.handle_idle());
            } else {
                continue;
            }
            node.end_turn(shard, now);
            is_busy = true;
        }
        if std::mem::take(&mut node.hook.has_store_work) {
            self.store_due.get_or_insert(now + STORE_LATENCY);
        }
        Ok(is_busy)
    }

    /// Gives the engines the answers of the store and of the control plane.
    fn answer(&mut self, control: &Control, now: Instant) -> Result<()> {
        let node = &mut self.node;
        if self.store_due.take_if(|due| *due <= now).is_some() {
            while node.store_mut().step() {}
            for shard in node.shards() {
                while let Some(event) = node.store_mut().poll(shard) {
                    node.input(shard, Input::Store(event), now);
                }
            }
        }
        for (shard, connection, credentials) in std::mem::take(&mut node.hook.logins) {
            let answer = ControlInput::Authenticated {
                connection,
                verdict: Ok(control.admit(&credentials, self.tenants.as_deref(), now)?),
                detail: None,
            };
            node.input(shard, Input::Control(Box::new(answer)), now);
        }
        Ok(())
    }
}
