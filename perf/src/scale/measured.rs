//! Unit costs measured on this machine.

use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use wire_message::Qos;

use crate::adapter::{self, Transport};
use crate::bench::{Bench, concurrently, skein};
use crate::build::{BROKER, GENERATOR};
use crate::client::{self, Client, PUBACK};
use crate::cluster::forwarding::Cost;
use crate::cluster::nodes::Nodes;
use crate::command;
use crate::compare::measure_once;
use crate::fleet::sample::{Sample, SystemCalls};
use crate::fleet::threads::Threads;
use crate::fleet::workload::{Sessions, Variant, Workload};
use crate::gate::connection;
use crate::load::Load;
use crate::process::Running;
use crate::replication::sessions;

/// The measured cluster and its clients. The consumers are many, so that every shard has some.
pub(super) const NODES: u8 = 3;
pub(super) const DEVICES: u32 = 4_000;
pub(super) const CONSUMERS: u32 = 1_000;

/// Duration of each fleet measurement, and of the shorter ones.
const SECONDS: u32 = 8;
const SECONDS_SHORT: u32 = 3;

/// The slope of state that every node keeps is taken between these numbers of batches.
const BATCHES: Range<u32> = 100..400;
const BATCH: u32 = 1_000;

/// Nodes that outnumber the cores must not take each other for failed or overloaded.
const OVERSUBSCRIBED: &str = "
cluster.failover_timeout = 10s
cluster.session_wait = 60s
overload_protection.enable = false
";

/// Everything that the model needs.
#[derive(Clone, Debug, Default)]
pub(super) struct Measured {
    /// Of each node under the fleet.
    pub(super) shards: u32,
    /// Clean and replicated sessions.
    pub(super) sessions: [SessionCost; 2],
    /// TCP, TLS and QUIC.
    pub(super) transports: [TransportCost; 3],
    /// What every node keeps of every device: its retained status and its wildcard filter.
    pub(super) status_bytes: f64,
    pub(super) filter_bytes: f64,
}

/// The costs of one kind of session over TCP.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionCost {
    /// A connected device, on all nodes together.
    pub(super) bytes: f64,
    /// A message at a fixed rate.
    pub(super) paced: Sample,
    /// Its CPU time without that of the idle cluster.
    pub(super) above_idle: Threads,
    /// A message at saturation, where the store commits large groups.
    pub(super) saturated: Option<Sample>,
}

/// What a transport adds to a [`SessionCost`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransportCost {
    pub(super) broker_bytes: f64,
    pub(super) kernel_bytes: f64,
    pub(super) message_us: f64,
}

impl Measured {
    /// Runs all measurements.
    pub(super) fn take(shards: u32, rate: u32) -> Result<Self> {
        let bench = &Bench::new(&[BROKER, GENERATOR])?;
        let mut sessions = fleet(bench, shards, rate)?;
        eprintln!("transports");
        let kernel_bytes = connection(bench.programs.path(BROKER)?, &bench.interrupt)?.kernel_bytes;
        let tcp_us = message_us(bench, None)?;
        let tls_us = (message_us(bench, Some(Transport::Ssl))? - tcp_us).max(0.0);
        let quic_us = (message_us(bench, Some(Transport::Quic))? - tcp_us).max(0.0);
        // Measurements of a process's memory do not disturb each other.
        let idle = |name| measure_once(bench, "skein", name, SECONDS_SHORT);
        let idle_bytes = || Ok([idle("idle")?, idle("idle-ssl")?, idle("idle-quic")?]);
        let session_bytes = || {
            for (cost, connect) in sessions.iter_mut().zip([Client::connect, Client::resume]) {
                cost.bytes = sessions::connected(
                    &small_cluster(bench, NODES)?.running,
                    connect,
                    &bench.interrupt,
                )?;
            }
            Ok(())
        };
        let (([tcp, tls, quic], [status_bytes, filter_bytes]), ()) = concurrently(
            || concurrently(idle_bytes, || remote_state(bench)),
            session_bytes,
        )?;
        let transport = |bytes: f64, kernel_bytes, message_us| TransportCost {
            broker_bytes: bytes - tcp,
            kernel_bytes,
            message_us,
        };
        Ok(Self {
            shards,
            sessions,
            transports: [
                transport(tcp, kernel_bytes, 0.0),
                transport(tls, kernel_bytes, tls_us),
                // Connections share sockets, so they have no kernel state.
                transport(quic, 0.0, quic_us),
            ],
            status_bytes,
            filter_bytes,
        })
    }
}

/// The cost of a message with clean and with replicated sessions.
fn fleet(bench: &Bench, shards: u32, rate: u32) -> Result<[SessionCost; 2]> {
    let workload = |sessions| Workload {
        devices: DEVICES,
        consumers: CONSUMERS,
        sessions,
        variant: Variant::NewTopics,
        rate,
        seconds: SECONDS,
    };
    let saturated = saturate_writer(bench, workload(Sessions::Persistent))?;
    let mut nodes = fleet_cluster(bench, shards)?;
    let idle = idle_per_s(&nodes.running);
    let mut measure = |sessions: Sessions, saturated| -> Result<SessionCost> {
        eprintln!("{sessions:?} sessions");
        let paced = Sample::take(
            bench,
            workload(sessions).open_loop(),
            &mut nodes.running,
            SystemCalls::Skip,
        )?;
        let idle = idle.clone().per(paced.messages_per_s);
        Ok(SessionCost {
            above_idle: paced.threads.clone().minus(&idle),
            saturated,
            paced,
            ..SessionCost::default()
        })
    };
    Ok([
        measure(Sessions::Clean, None)?,
        measure(Sessions::Persistent, Some(saturated))?,
    ])
}

/// Makes the store's writer the bottleneck by lowering its priority, so that its groups are as large as at its limit.
fn saturate_writer(bench: &Bench, workload: Workload) -> Result<Sample> {
    let mut nodes = fleet_cluster(bench, 2)?;
    let pids: Vec<_> = nodes.running.iter().flat_map(Running::pids).collect();
    let mut renice = Command::new("renice");
    renice
        .args(["19", "-p"])
        .args(Threads::read(&pids).ids("store"));
    command::run(&mut renice, Duration::from_mins(1), &bench.interrupt)?;
    // The generator reopens a window after a second, so the messages in flight must take less.
    let fewer = Workload {
        devices: DEVICES / 2,
        ..workload
    };
    Sample::take(
        bench,
        fewer.closed_loop(),
        &mut nodes.running,
        SystemCalls::Skip,
    )
}

/// Nodes with the store's writer threads of a large machine.
fn fleet_cluster(bench: &Bench, shards: u32) -> Result<Nodes<'_>> {
    eprintln!("{NODES} nodes of {shards} shards");
    // Every shard leads equally many. The model adds the imbalance of the projected cluster.
    let partitions = 4 * shards * u32::from(NODES);
    let adapter = skein(&format!(
        "node.shards = {shards}\ncluster.partitions = {partitions}\n\
         store.writer_threads = 8{OVERSUBSCRIBED}"
    ))?;
    Nodes::form_from(bench, adapter, NODES.into())
}

/// The CPU time per second of nodes without clients.
fn idle_per_s(nodes: &[Running]) -> Threads {
    nodes.iter().for_each(Running::settle);
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let (started, before) = (Instant::now(), Threads::read(&pids));
    thread::sleep(Duration::from_secs(SECONDS_SHORT.into()));
    Threads::read(&pids)
        .minus(&before)
        .per(started.elapsed().as_secs_f64())
}

/// The CPU time of an unbatched QoS 1 message over a transport.
fn message_us(bench: &Bench, transport: Option<Transport>) -> Result<f64> {
    let broker = bench.start(&adapter::load("skein")?)?;
    let flags = transport.map_or(String::new(), |it| it.arguments().join(" "));
    let load = Load::timed(&format!("p2p -V 4 -q 1 -r 3000 {flags}"), SECONDS_SHORT);
    let load = load.at(broker.listener(transport)?).pinned();
    Ok(Cost::measure(bench, &load, &mut [broker])?.cpu_us)
}

/// Nodes with few buffers, which would hide the memory that grows with the fleet.
fn small_cluster(bench: &Bench, count: u8) -> Result<Nodes<'_>> {
    let config = "node.shards = 1\ncluster.partitions = 12\nstore.memory_bytes = 8MB\n\
                  mqtt.max_wildcard_subscriptions = infinity";
    let adapter = skein(&format!("{config}{OVERSUBSCRIBED}"))?;
    Nodes::form_from(bench, adapter.without_purge_delay(), count.into())
}

/// The bytes on one node for a retained status, and for a wildcard filter, of a device on another.
fn remote_state(bench: &Bench) -> Result<[f64; 2]> {
    let nodes = small_cluster(bench, 2)?;
    let mut client = Client::connect(nodes.running[0].address, "devices")?;
    let mut slope = |leaf: &str, add: fn(&mut Client, &[String]) -> Result<()>| -> Result<f64> {
        let mut grow = |batches: Range<u32>| -> Result<f64> {
            for batch in batches {
                bench.interrupt.check()?;
                let topics =
                    (0..BATCH).map(|it| format!("fleet/d{:08}/{leaf}", batch * BATCH + it));
                add(&mut client, &topics.collect::<Vec<_>>())?;
            }
            let bytes = sessions::memory(&nodes.running[1..]);
            let [sent, copied] = [0, 1].map(|at| nodes.running[at].metric("mqtt_retained"));
            ensure!(copied? >= sent?, "the other node lacks retained messages");
            Ok(bytes)
        };
        let (few, many) = (grow(0..BATCHES.start)?, grow(BATCHES)?);
        Ok((many - few) / f64::from((BATCHES.end - BATCHES.start) * BATCH))
    };
    let filter_bytes = slope("commands/#", subscribe)?;
    Ok([slope("status", retain)?, filter_bytes])
}

fn subscribe(client: &mut Client, filters: &[String]) -> Result<()> {
    client.send(&client::subscribe(1, filters, Qos::AtLeastOnce)?)?;
    // The SUBACK of a batch has two bytes of length, and then the packet ID.
    client.receive(5)?;
    client.receive_exactly(&vec![1; filters.len()])
}

/// Publishes statuses of 64 bytes. Only the last is acknowledged.
fn retain(client: &mut Client, topics: &[String]) -> Result<()> {
    const RETAIN: u8 = 1;
    let mut requests = Vec::new();
    for (left, topic) in topics.iter().enumerate().rev() {
        let qos = if left == 0 {
            Qos::AtLeastOnce
        } else {
            Qos::AtMostOnce
        };
        let mut packet = client::publish(topic, &[b'x'; 64], qos)?;
        packet[0] |= RETAIN;
        requests.extend(packet);
    }
    client.request(&requests, &PUBACK)
}
