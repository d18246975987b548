//! One row at one size: its brokers, and their CPU time.

use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{mem, thread};

use anyhow::{Context, Result, anyhow, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use nix::time::ClockId;
use nix::unistd::Pid;
use tempfile::TempDir;

use super::device::{Device, Protocol};
use super::fixture::Fixture;
use super::row::{Catalogue, Row, Template};
use super::step::Step;
use crate::adapter::{self, Adapter};
use crate::bench::{Bench, on_last_cpu, skein, temp_dir};
use crate::build::BROKER;
use crate::cluster::nodes::Nodes;
use crate::command;
use crate::fleet::flashmq;
use crate::metrics::Metrics;
use crate::process::{Running, certificate};
use crate::statistics::median;

/// An administrator's API key: its name and its secret.
pub(super) const API_KEY: &str = "perf:a-secret-of-this-run";

/// How long a command, or a server's backlog, may take.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// A broker has finished its work when it takes less than a twentieth of this time on a CPU.
const QUIET_TIME: Duration = Duration::from_millis(25);

/// How long Skein holds a write that nothing waits for.
const LINGER: Duration = Duration::from_millis(100);

/// How long to wait for a quiet broker. Some rows never get there.
const SETTLE_MAX: Duration = Duration::from_secs(2);

/// An installed broker, with the configuration that all rows share.
pub(super) struct Broker {
    adapter: Adapter,
    program: PathBuf,
}

/// The brokers and the clients of one measurement, killed on drop.
pub(super) struct Trial<'a> {
    pub(super) bench: &'a Bench,
    pub(super) row: &'a Row,
    pub(super) seed: u32,
    pub(super) nodes: Vec<Running>,
    /// The clients that stay connected until the end.
    pub(super) held: Vec<Device>,
    broker: Broker,
    fixture: Option<&'a Fixture>,
    remote: Option<SocketAddr>,
    /// Holds the cluster's key.
    cluster: Option<Nodes<'a>>,
    /// The CPU time of the commands and the brokers that have exited.
    exited: Duration,
    /// What the last command printed.
    output: String,
    /// CPU seconds per unit, by round; `None` while a step is not measured.
    samples: Option<Vec<f64>>,
    work: TempDir,
}

impl Broker {
    /// Finds Skein or a peer; `None` if it is not installed.
    pub(super) fn find(bench: &Bench, catalogue: &Catalogue, name: &str) -> Result<Option<Self>> {
        let config = catalogue.configs.get(name).context("unknown broker")?;
        let mut adapter = adapter::load(name)?;
        adapter.set_file(&format!("{name}.conf"), config);
        let program = match name {
            "skein" => Some(bench.programs.path(BROKER)?.to_owned()),
            _ => adapter::find(&adapter)?.map(|it| it.program),
        };
        Ok(program.map(|program| Self { adapter, program }))
    }
}

impl Trial<'_> {
    /// Runs a row on fresh brokers, and returns their CPU seconds per unit of work.
    pub(super) fn cost(
        bench: &Bench,
        broker: &Broker,
        fixture: Option<&Fixture>,
        template: &Template,
        size: u32,
        seed: u32,
    ) -> Result<f64> {
        let (work, head) = (temp_dir()?, &template.head);
        let remote = head
            .remote
            .then(|| bench.start(&skein("node.shards = 1\n")?));
        let remote = remote.transpose()?;
        let mut values = fixture.map_or_default(|it| it.values.clone());
        values = values
            .with("work", work.path().display())
            .with("shards", head.shards);
        if let Some(remote) = &remote {
            values = values
                .with("remote", remote.address)
                .with("remote_port", remote.address.port());
        }
        let (row, mut adapter) = (template.row(size, &values)?, broker.adapter.clone());
        let name = adapter.name.clone();
        let config = adapter.files.entry(format!("{name}.conf")).or_default();
        *config = values.fill(config) + row.peers.get(&name).unwrap_or(&row.config) + "\n";
        let program = broker.program.clone();
        let mut trial = Trial {
            bench,
            row: &row,
            seed,
            nodes: Vec::new(),
            held: Vec::new(),
            broker: Broker { adapter, program },
            fixture,
            remote: remote.as_ref().map(|it| it.address),
            cluster: None,
            exited: Duration::ZERO,
            output: String::new(),
            samples: None,
            work,
        };
        trial.run().with_context(|| format!("at size {size}"))
    }

    fn run(&mut self) -> Result<f64> {
        let (row, work) = (self.row, self.work.path());
        certificate::write(work)?;
        fs::write(work.join("api-keys"), format!("{API_KEY}:administrator\n"))?;
        for (name, text) in &row.files {
            fs::write(work.join(name), text).with_context(|| format!("write {name}"))?;
        }
        self.start()?;
        self.run_all(&row.setup).context("set up")?;
        self.samples = Some(Vec::new());
        row.load.run(self)?;
        let samples = self.samples.take().unwrap_or_default();
        self.run_all(&row.check).context("check")?;
        self.nodes.iter_mut().try_for_each(Running::ensure_alive)?;
        median(&samples).context("the load cannot be measured")
    }

    fn run_all(&mut self, steps: &[Step]) -> Result<()> {
        steps.iter().try_for_each(|step| step.run(self))
    }

    fn start(&mut self) -> Result<()> {
        let (Broker { adapter, program }, interrupt) = (&self.broker, &self.bench.interrupt);
        let start = || Running::broker(adapter, program, interrupt);
        if self.row.nodes > 1 {
            let count = self.row.nodes.try_into()?;
            let cluster = Nodes::form_from(self.bench, adapter.clone(), count)?;
            self.nodes = mem::take(&mut self.cluster.insert(cluster).running);
        } else if self.row.shards > 1 {
            self.nodes.push(start()?);
            if adapter.name == flashmq::NAME {
                flashmq::pin(&self.nodes[0], interrupt)?;
            }
        } else {
            self.nodes.push(on_last_cpu(start)?);
        }
        if adapter.name == "skein" {
            // The API opens after the MQTT listeners.
            let api = self.nodes[0].others[0];
            interrupt.wait_for("the API", WAIT_MAX, || Ok(Metrics::scrape(api).ok()))?;
        }
        Ok(())
    }

    /// Stops the broker gracefully, and starts it again. The row must keep its data in `{work}`.
    pub(super) fn restart(&mut self) -> Result<()> {
        self.exited = self.cpu_time();
        self.nodes.clear();
        self.start()
    }

    /// Runs a `skein` command against the first node, and returns its output.
    pub(super) fn command(&mut self, arguments: &str) -> Result<String> {
        let children = || -> Result<Duration> {
            let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
            let time = usage.user_time() + usage.system_time();
            Ok(Duration::from_micros(time.num_microseconds().try_into()?))
        };
        let mut command = Command::new(&self.broker.program);
        let word = self.output.split_whitespace().next().unwrap_or_default();
        let arguments = arguments.replace("{output}", word);
        command.args(arguments.split_whitespace()).arg("--config");
        command.arg(self.nodes[0].log_path().with_file_name("data/skein.conf"));
        let before = children()?;
        self.output = command::run(&mut command, WAIT_MAX, &self.bench.interrupt)?;
        self.exited += children()?.saturating_sub(before);
        Ok(self.output.clone())
    }

    /// Calls `work`, which does `units` of work, with the number of each round, and measures it if it is the load.
    pub(super) fn rounds(
        &mut self,
        units: u32,
        mut work: impl FnMut(&mut Self, u32) -> Result<()>,
    ) -> Result<()> {
        if self.samples.is_none() {
            return work(self, 0);
        }
        let units = self.row.units.unwrap_or(units);
        let store = self.fixture.filter(|_| self.row.stored);
        self.nodes.iter().for_each(Running::settle);
        let mut before = self.settled_cpu_time();
        for round in 0..self.row.rounds {
            let stored = store.map(Fixture::count).transpose()?;
            work(self, round)?;
            if let Some((store, stored)) = store.zip(stored) {
                let has_all = || Ok((store.count()? >= stored + u64::from(units)).then_some(()));
                let interrupt = &self.bench.interrupt;
                let result = interrupt.wait_for("the server to store all", WAIT_MAX, has_all);
                result.map_err(|error| anyhow!("{error:#}\n{}", self.nodes[0].log_tail()))?;
            }
            if round + 1 == self.row.rounds {
                // The next round would have counted this work.
                thread::sleep(LINGER);
            }
            let after = self.settled_cpu_time();
            self.record(after.saturating_sub(before).as_secs_f64() / f64::from(units))?;
            before = after;
        }
        Ok(())
    }

    /// Adds a sample of CPU seconds per unit, if the current step is the load.
    pub(super) fn record(&mut self, cost: f64) -> Result<()> {
        ensure!(cost.is_normal(), "no work was measured");
        self.samples.iter_mut().for_each(|it| it.push(cost));
        Ok(())
    }

    /// The CPU time so far, once the work that a load has left behind is done.
    fn settled_cpu_time(&self) -> Duration {
        let (started, mut last) = (Instant::now(), self.cpu_time());
        loop {
            thread::sleep(QUIET_TIME);
            let time = self.cpu_time();
            let is_quiet = time.saturating_sub(last) < QUIET_TIME / 20 * self.row.nodes;
            if is_quiet || started.elapsed() > SETTLE_MAX {
                return time;
            }
            last = time;
        }
    }

    fn cpu_time(&self) -> Duration {
        let read = |pid: u32| {
            let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(pid.try_into().ok()?));
            clock.and_then(ClockId::now).ok().map(Duration::from)
        };
        let pids = self.nodes.iter().flat_map(Running::pids);
        self.exited + pids.filter_map(read).sum::<Duration>()
    }

    /// The first node's listener for a protocol. The far broker is the row's remote one, or else the last node.
    pub(super) fn address(&self, protocol: Protocol, is_far: bool) -> SocketAddr {
        if protocol != Protocol::Mqtt {
            self.own_listener()
        } else if is_far {
            self.remote
                .unwrap_or(self.nodes[self.nodes.len() - 1].address)
        } else {
            self.nodes[0].address
        }
    }

    /// The first node's listener at `{port4}`.
    pub(super) fn own_listener(&self) -> SocketAddr {
        self.nodes[0].others[2]
    }

    /// The random number below `bound` that the seed gives to `number`.
    pub(super) fn random(&self, number: u32, bound: u32) -> u64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        hasher.hash_one((self.seed, number)) % u64::from(bound)
    }

    /// Replaces `{i}` by `number`, and `{random}` by a random number below the row's size.
    pub(super) fn fill(&self, text: &str, number: u32) -> String {
        let random = self.random(number, self.row.size).to_string();
        text.replace("{i}", &number.to_string())
            .replace("{random}", &random)
    }
}

impl Drop for Trial<'_> {
    fn drop(&mut self) {
        for node in self.nodes.drain(..) {
            node.kill();
        }
    }
}
