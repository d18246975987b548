//! Unit costs measured on this machine.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};
use wire_message::Qos;

use super::access::{self, AUTHENTICATION, AUTHORIZATION};
use super::logs::keeping_logs;
use super::model::{Costs, REPLICAS};
use super::series::{Line, Series, sample, shard_time};
use super::writer::{self, Point};
use super::{compaction, state, workloads};
use crate::adapter::{self, Adapter, Transport};
use crate::bench::{Bench, concurrently, skein};
use crate::build::{BROKER, GENERATOR};
use crate::client::{self, Client, PUBACK};
use crate::cluster::forwarding::{Cost, loopback_bytes};
use crate::cluster::nodes::Nodes;
use crate::compare::measure_once;
use crate::fleet::sample::Sample;
use crate::fleet::threads::{SHARDS, Threads};
use crate::fleet::workload::Workload;
use crate::gate::connection;
use crate::load::Load;
use crate::process::Running;
use crate::replication::sessions::{CONNECTED, connected};
use crate::replication::written::{COMPACTION, FLUSH};

/// The default of EMQ's load generator, and that of most client libraries.
const PAIRS_KEEP_ALIVE_S: f64 = 300.0;
const FLEET_KEEP_ALIVE_S: f64 = 60.0;

/// An EMQX process hibernates after 15 s without traffic, and EMQ's clients had a message every 90 s.
/// The measured clients have one every few seconds, so their timeout is shorter.
const EMQX_AWAKE: f64 = 15.0 / 90.0;
const EMQX_IDLE_TIMEOUT: &str = "500ms";

const PING_CLIENTS: u32 = 600;
const PING_ROUNDS: u32 = 20;

const FIRST_LOAD_S: u32 = 4;

/// Nodes that share their cores must not take each other for failed or overloaded.
const SHARED_CORES: &str = "
cluster.failover_timeout = 10s
cluster.session_wait = 60s
overload_protection.enable = false
";

/// The size of the measurements.
#[derive(Clone, Debug, Args)]
pub(super) struct Sizes {
    /// Measured message rates of EMQ's workload, per node; this machine must sustain at least two
    #[arg(long, value_delimiter = ',', default_value = "1500,3000,6000", value_parser = value_parser!(u32).range(100..))]
    rates: Vec<u32>,
    /// The same for EMQX, whose projected nodes are more and so have lower rates
    #[arg(long, value_delimiter = ',', default_value = "800,1600,2400", value_parser = value_parser!(u32).range(100..))]
    emqx_rates: Vec<u32>,
    /// The same for the replicated fleet, on three nodes together
    #[arg(long, value_delimiter = ',', default_value = "2000,4000,6000,8000", value_parser = value_parser!(u32).range(100..))]
    fleet_rates: Vec<u32>,
    /// Shards of each measured node, and schedulers of EMQX
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=64))]
    shards: u32,
    /// Seconds per rate
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
    /// Seconds of the closed loop that measures flushes and compactions
    #[arg(long, default_value_t = 90, value_parser = value_parser!(u32).range(1..=3600))]
    compaction_seconds: u32,
    /// Retained messages and filters whose size is measured, and twice the number of users
    #[arg(long, default_value_t = 400_000, value_parser = value_parser!(u32).range(4_000..=2_000_000))]
    records: u32,
}

/// Everything that the page needs.
#[derive(Default)]
pub(super) struct Measured {
    /// EMQ's workload by broker and placement, and the replicated fleet by transport.
    pub(super) pairs: Vec<Costs>,
    pub(super) fleet: Vec<Costs>,
    pub(super) series: Vec<Series>,
    pub(super) writer: Vec<Point>,
    /// The fleet's traffic between three nodes, which equals that between three zones.
    pub(super) message_link_bytes: f64,
    pub(super) ping_link_bytes: f64,
    /// A user and its ACL rules on each node's disk.
    pub(super) access_bytes: f64,
    /// The errors of the measurements whose columns are missing.
    pub(super) failures: Vec<String>,
}

type Connect = fn(SocketAddr, &str) -> Result<Client>;

impl Measured {
    /// Runs all measurements. Fails only for those that every column needs.
    pub(super) fn take(sizes: &Sizes) -> Result<Self> {
        for rates in [&sizes.rates, &sizes.emqx_rates, &sizes.fleet_rates] {
            ensure!(
                rates.len() >= 2 && rates.is_sorted_by(|a, b| a < b),
                "give at least two rates in ascending order, not {rates:?}"
            );
        }
        let bench = &Bench::new(&[BROKER, GENERATOR])?;
        let mut measured = Self::default();
        let socket_bytes = connection(bench.programs.path(BROKER)?, &bench.interrupt)?.kernel_bytes;
        eprintln!("state on every node");
        let ([filter_bytes, status_bytes], access_bytes) = concurrently(
            || {
                let nodes = &mut small_cluster(bench, 2, "")?.running;
                keeping_logs(nodes, |nodes| state::remote(bench, nodes, sizes.records))
            },
            || access::disk_bytes(bench, sizes.records),
        )?;
        measured.access_bytes = access_bytes;
        let pairs = Costs {
            keep_alive_s: PAIRS_KEEP_ALIVE_S,
            socket_bytes,
            // Half of the clients subscribe.
            filter_bytes: filter_bytes / 2.0,
            ..Costs::default()
        };
        let fleet = Costs {
            title: "Fleet, TCP",
            is_replicated: true,
            keep_alive_s: FLEET_KEEP_ALIVE_S,
            socket_bytes,
            filter_bytes,
            status_bytes,
            ..Costs::default()
        };
        let outcomes = [
            measured.add_fleet(bench, sizes, fleet),
            measured.add_skein_pairs(bench, sizes, pairs.clone()),
            measured.add_emqx_pairs(bench, sizes, pairs),
        ];
        let errors = outcomes.into_iter().filter_map(Result::err);
        measured.failures = errors.map(|it| format!("{it:#}")).collect();
        Ok(measured)
    }

    fn add_skein_pairs(&mut self, bench: &Bench, sizes: &Sizes, mut costs: Costs) -> Result<()> {
        keeping_logs(&mut small_cluster(bench, REPLICAS, "")?.running, |nodes| {
            costs.ping_us = ping(nodes, Client::connect)?.cpu_us;
            costs.session_bytes = connected(nodes, connect_and_publish, &bench.interrupt)?;
            Ok(())
        })?;
        for (title, count) in [("Skein", 1), ("Skein, pairs across nodes", 2)] {
            let mut nodes = cluster(bench, count, sizes.shards, "")?;
            let series = sizes.pairs(bench, title, &sizes.rates, &mut nodes.running)?;
            self.pairs.push(Costs {
                title,
                shard: series.shard(),
                serial: serial(&series, count),
                ..costs.clone()
            });
            self.series.push(series);
        }
        Ok(())
    }

    fn add_emqx_pairs(&mut self, bench: &Bench, sizes: &Sizes, mut costs: Costs) -> Result<()> {
        let mut adapter = adapter::load("emqx")?;
        let Some(found) = adapter::find(&adapter)? else {
            eprintln!(
                "EMQX is not installed, so the model is not checked; {}",
                adapter.find.install
            );
            return Ok(());
        };
        adapter.set_variable("ERL_ZFLAGS", format!("+S {0}:{0}", sizes.shards));
        // Each slope needs a new process, which has no freed memory to reuse.
        let start = |idle_timeout| {
            let mut adapter = adapter.clone();
            adapter.set_variable("EMQX_MQTT__IDLE_TIMEOUT", idle_timeout);
            Running::broker(&adapter, &found.program, &bench.interrupt).map(|it| [it])
        };
        let session = |idle_timeout| {
            keeping_logs(&mut start(idle_timeout)?, |nodes| {
                connected(nodes, connect_and_publish, &bench.interrupt)
            })
        };
        let route = |nodes: &mut [Running]| state::route(bench, nodes, sizes.records);
        let (route, (awake, asleep)) = concurrently(
            || keeping_logs(&mut start(EMQX_IDLE_TIMEOUT)?, route),
            || Ok((session("1h")?, session(EMQX_IDLE_TIMEOUT)?)),
        )?;
        eprintln!(
            "EMQX: {awake:.0} B per session, {asleep:.0} B if it hibernates, {route:.0} B per route"
        );
        costs.title = "EMQX";
        costs.filter_bytes = route / 2.0;
        costs.session_bytes = EMQX_AWAKE * awake + (1.0 - EMQX_AWAKE) * asleep;
        let mut nodes = start(EMQX_IDLE_TIMEOUT)?;
        costs.ping_us = keeping_logs(&mut nodes, |nodes| ping(nodes, Client::connect))?.cpu_us;
        let series = sizes.pairs(bench, costs.title, &sizes.emqx_rates, &mut nodes)?;
        costs.shard = series.shard();
        self.pairs.push(costs);
        self.series.push(series);
        Ok(())
    }

    fn add_fleet(&mut self, bench: &Bench, sizes: &Sizes, mut costs: Costs) -> Result<()> {
        let client_bytes = sizes.fleet_cluster(bench, 1)?.1.network_bytes;
        keeping_logs(
            &mut sizes.fleet_cluster(bench, REPLICAS)?.0.running,
            |nodes| {
                let rates = &sizes.fleet_rates;
                let load = |rate| workloads::fleet(Workload::open_loop, rate, sizes.seconds);
                let series = Series::take(bench, costs.title, (nodes, sizes.shards), rates, load)?;
                // A large cluster has little to batch on each connection, like this one at its lowest rate.
                self.message_link_bytes = series.samples[0].network_bytes - client_bytes;
                (costs.shard, costs.serial) = (series.shard(), serial(&series, REPLICAS));
                self.series.push(series);
                let load = |seconds| workloads::fleet(Workload::closed_loop, rates[0], seconds);
                costs.table_us = Some(compaction::table_us(
                    bench,
                    nodes,
                    sizes.compaction_seconds,
                    load,
                )?);
                Ok(())
            },
        )?;
        self.writer = sizes.writer(bench)?;
        costs
            .serial
            .push((writer::WRITER.to_owned(), writer::line(&self.writer)?));
        keeping_logs(
            &mut small_cluster(bench, REPLICAS, AUTHORIZATION)?.running,
            |nodes| self.add_fleet_sessions(bench, nodes, &mut costs),
        )?;
        eprintln!("{costs:?}");
        self.fleet.push(costs.clone());
        self.fleet
            .extend(by_transport(bench, sizes.seconds, &costs)?);
        Ok(())
    }

    fn add_fleet_sessions(
        &mut self,
        bench: &Bench,
        nodes: &[Running],
        costs: &mut Costs,
    ) -> Result<()> {
        eprintln!("replicated sessions");
        // Only the connection of a replicated session is proxied to another node.
        let (local, proxied) = (ping(nodes, Client::connect)?, ping(nodes, Client::resume)?);
        costs.ping_us = proxied.cpu_us;
        self.ping_link_bytes = proxied.network_bytes - local.network_bytes;
        let names = (0..CONNECTED.end).map(|it| format!("device-{it:07}"));
        access::allow(bench, nodes, "client", names)?;
        costs.session_bytes = connected(nodes, Client::resume, &bench.interrupt)?;
        Ok(())
    }
}

impl Sizes {
    fn pairs(
        &self,
        bench: &Bench,
        title: &'static str,
        rates: &[u32],
        nodes: &mut [Running],
    ) -> Result<Series> {
        let load = |rate| Ok(workloads::pairs(rate, self.seconds));
        let count = u32::try_from(nodes.len())?;
        let rates: Vec<_> = rates.iter().map(|it| it.saturating_mul(count)).collect();
        keeping_logs(nodes, |nodes| {
            Series::take(bench, title, (nodes, self.shards), &rates, load)
        })
    }

    /// The store's writer under the fleet's load, on nodes with slow disks.
    pub(super) fn writer(&self, bench: &Bench) -> Result<Vec<Point>> {
        let adapter = writer::with_slow_disk(large_node(REPLICAS, self.shards, "")?);
        let mut nodes = Nodes::form_from(bench, adapter, REPLICAS.try_into()?)?;
        keeping_logs(&mut nodes.running, |nodes| {
            let point = |devices| {
                let title = format!("Slow disk, {devices} devices");
                let load = workloads::waiting_fleet(devices, self.seconds);
                Point::of(&sample(bench, &title, load, nodes)?)
            };
            writer::DEVICES.into_iter().map(point).collect()
        })
    }

    /// Nodes that have the fleet's users and rules, and have served it once. A first load also pays
    /// for the end of the import, and for tables and buffers that grow only once.
    fn fleet_cluster<'a>(&self, bench: &'a Bench, count: u32) -> Result<(Nodes<'a>, Sample)> {
        let config = [AUTHENTICATION, AUTHORIZATION].concat();
        let mut nodes = cluster(bench, count, self.shards, &config)?;
        let first = keeping_logs(&mut nodes.running, |nodes| {
            nodes.iter_mut().for_each(access::use_login_listener);
            access::enrol(bench, nodes, 0..workloads::DEVICES)?;
            let load = workloads::fleet(Workload::open_loop, self.fleet_rates[0], FIRST_LOAD_S)?;
            sample(
                bench,
                &format!("First load of {count} node(s)"),
                load,
                nodes,
            )
        })?;
        Ok((nodes, first))
    }
}

/// Runs the fleet at each rate, and prints the time of each kind of thread.
pub(super) fn run_fleet_load(sizes: &Sizes) -> Result<()> {
    let bench = &Bench::new(&[BROKER, GENERATOR])?;
    let (mut nodes, _) = sizes.fleet_cluster(bench, REPLICAS)?;
    keeping_logs(&mut nodes.running, |nodes| {
        let pids = nodes.iter().flat_map(Running::pids);
        let pids: Vec<_> = pids.map(|it| it.to_string()).collect();
        println!("process IDs: {}", pids.join(","));
        sizes.fleet_rates.iter().try_for_each(|&rate| {
            let load = workloads::fleet(Workload::open_loop, rate, sizes.seconds)?;
            sample(bench, "Fleet", load, nodes).map(drop)
        })
    })
}

fn cluster<'a>(bench: &'a Bench, count: u32, shards: u32, config: &str) -> Result<Nodes<'a>> {
    Nodes::form_from(bench, large_node(count, shards, config)?, count.try_into()?)
}

/// One of `count` nodes, with the store's writer threads of a large machine.
fn large_node(count: u32, shards: u32, config: &str) -> Result<Adapter> {
    // Every shard leads equally many. The model adds the imbalance of the projected cluster.
    let partitions = 4 * shards * count;
    skein(&format!(
        "node.shards = {shards}\ncluster.partitions = {partitions}\n\
         store.writer_threads = 8{SHARED_CORES}{config}"
    ))
}

/// Nodes with few buffers, which would hide the memory that grows with the fleet.
fn small_cluster<'a>(bench: &'a Bench, count: u32, config: &str) -> Result<Nodes<'a>> {
    let adapter = skein(&format!(
        "node.shards = 1\ncluster.partitions = 12\nstore.memory_bytes = 8MB\n\
         mqtt.max_wildcard_subscriptions = infinity{SHARED_CORES}{config}"
    ))?;
    Nodes::form_from(bench, adapter.without_purge_delay(), count.try_into()?)
}

/// A connection that has carried a message may keep more memory.
fn connect_and_publish(address: SocketAddr, name: &str) -> Result<Client> {
    let mut client = Client::connect(address, name)?;
    let publish = client::publish("bench/test", &[0; 256], Qos::AtLeastOnce)?;
    client.request(&publish, &PUBACK).map(|()| client)
}

/// The cost of an unbatched PINGREQ and its PINGRESP.
fn ping(nodes: &[Running], connect: Connect) -> Result<Cost> {
    let mut clients = Vec::new();
    for (number, node) in (0..PING_CLIENTS).zip(nodes.iter().cycle()) {
        clients.push(connect(node.address, &format!("ping-{number}"))?);
    }
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let (threads, bytes) = (Threads::read(&pids), loopback_bytes()?);
    for _ in 0..PING_ROUNDS {
        for client in &mut clients {
            client.request(&[0xc0, 0], &[0xd0, 0])?;
        }
    }
    let count = f64::from(PING_CLIENTS * PING_ROUNDS);
    Ok(Cost {
        cpu_us: shard_time(&Threads::read(&pids).minus(&threads)) / count,
        network_bytes: (loopback_bytes()? - bytes) / count,
    })
}

/// The time of each pool's busiest thread over the rate of its node, except for pools that have their own measurement.
fn serial(series: &Series, nodes: u32) -> Vec<(String, Line)> {
    let own = [
        &[SHARDS, writer::WRITER, writer::POOL, FLUSH][..],
        &COMPACTION,
    ]
    .concat();
    let line = |name| {
        let mut line = series.line(|it| it.pool(name).busiest);
        line.message_us *= f64::from(nodes);
        line
    };
    let pools = series.samples[0].threads.pools().into_iter();
    let others = pools.filter(|name| !own.contains(name));
    others.map(|name| (name.to_owned(), line(name))).collect()
}

/// The costs over TCP, plus what TLS and QUIC add to a connection and to an unbatched message.
fn by_transport(bench: &Bench, seconds: u32, tcp: &Costs) -> Result<[Costs; 2]> {
    let measure = |transport: Option<Transport>, idle| -> Result<(f64, f64)> {
        let bytes = measure_once(bench, "skein", idle, seconds)?;
        let broker = bench.start(&adapter::load("skein")?)?;
        broker.settle();
        let flags = transport.map_or(String::new(), |it| it.arguments().join(" "));
        let load = Load::timed(&format!("p2p -V 4 -q 1 -r 3000 {flags}"), seconds);
        let load = load.at(broker.listener(transport)?).pinned();
        let cost = keeping_logs(&mut [broker], |nodes| Cost::measure(bench, &load, nodes))?;
        Ok((bytes, cost.cpu_us))
    };
    let (tcp_bytes, tcp_us) = measure(None, "idle")?;
    let over = |title, transport, idle| -> Result<Costs> {
        let (bytes, time_us) = measure(Some(transport), idle)?;
        let (mut costs, added_us) = (tcp.clone(), (time_us - tcp_us).max(0.0));
        costs.title = title;
        costs.session_bytes += bytes - tcp_bytes;
        costs.shard.message_us += added_us;
        // A message has four packets, and a ping has two.
        costs.ping_us += added_us / 2.0;
        Ok(costs)
    };
    let tls = over("Fleet, TLS 1.3", Transport::Ssl, "idle-ssl")?;
    let mut quic = over("Fleet, QUIC", Transport::Quic, "idle-quic")?;
    // Its connections share sockets.
    quic.socket_bytes = 0.0;
    Ok([tls, quic])
}
