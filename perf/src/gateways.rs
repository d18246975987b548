//! `perf gateways`: memory per idle client and CPU time per message of STOMP and MQTT-SN, beside MQTT.

mod peers;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use loadgen_report::units::float;
use shard_uring::raise_open_files;

use self::peers::{Peer, Protocol};
use crate::adapter::{Folder, Found};
use crate::build::{BROKER, Programs};
use crate::handshakes::on_last_processor;
use crate::interrupt::Interrupt;
use crate::metrics::Metrics;
use crate::process::Running;
use crate::rest::{READ_EVERY, resident_bytes};
use crate::statistics::median_of;

const CONFIG: &str = r#"
node.data_dir = "{data}"
listeners.tcp.default.bind = "127.0.0.1:{port}"
api.bind = "127.0.0.1:{port2}"
api.metrics_without_key = "127.0.0.1"
log.level = warning
gateway.stomp.listeners.tcp.default.bind = "127.0.0.1:{port3}"
gateway.mqttsn.listeners.udp.default.bind = "127.0.0.1:{port4}"
"#;

const PROTOCOLS: [Protocol; 3] = [Protocol::Mqtt, Protocol::Stomp, Protocol::MqttSn];

const PAIRS: u32 = 50;

/// Each pair exchanges one message in this time: 10,000 a second in all.
const PERIOD: Duration = Duration::from_millis(5);

/// Idle clients at the first reading of memory. The second has these over TCP, where each needs a file.
const CLIENTS_FEW: u32 = 2_000;
const TCP_CLIENTS: u32 = 16_000;

/// Measures what STOMP and MQTT-SN clients cost, beside MQTT clients
///
/// Builds what it measures. 50 pairs exchange 10,000 messages of 200 bytes a second at QoS 0. Then idle clients connect to a fresh broker.
#[derive(Clone, Debug, Args)]
pub(crate) struct GatewaysOptions {
    /// How often CPU time is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Idle MQTT-SN clients
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(10_000..=10_000_000))]
    clients: u32,
}

/// Measures, and prints a table.
///
/// # Errors
///
/// If something cannot be built or measured, a delivery is wrong, or a client is lost.
pub(crate) fn run(options: &GatewaysOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER], &interrupt)?;
    let found = Found::at(programs.path(BROKER)?);
    let mut adapter = Folder::default().load("skein")?;
    adapter.files = [("skein.conf".to_owned(), CONFIG.to_owned())].into();
    let start = |adapter: &_| {
        on_last_processor(|| Running::broker(adapter, &found, &interrupt))
            .context("start the broker")
    };
    let span = Duration::from_secs(options.seconds);
    let rounds = (0..options.rounds).map(|_| {
        let costs = PROTOCOLS.map(|protocol| cpu_per_message(&start(&adapter)?, protocol, span));
        costs.into_iter().collect::<Result<Vec<_>>>()
    });
    let rounds: Vec<_> = rounds.collect::<Result<_>>()?;

    // Freed pages would count as resident for a while.
    let purge = ("MIMALLOC_PURGE_DELAY".to_owned(), "0".to_owned());
    adapter.start.environment.extend([purge]);
    println!("| Protocol | CPU per message | To MQTT | Idle clients | Memory per client |");
    println!("| --- | ---: | ---: | ---: | ---: |");
    for (column, protocol) in PROTOCOLS.into_iter().enumerate() {
        let clients = match protocol {
            Protocol::Mqtt | Protocol::Stomp => TCP_CLIENTS,
            Protocol::MqttSn => options.clients,
        };
        let bytes = idle_bytes(&start(&adapter)?, protocol, clients)?;
        let micros = median_of(&rounds, |round| round[column]) * 1e6;
        let ratio = median_of(&rounds, |round| round[column] / round[0]);
        println!("| {protocol:?} | {micros:.1} µs | {ratio:.2} | {clients} | {bytes:.0} B |");
    }
    Ok(ExitCode::SUCCESS)
}

fn address(broker: &Running, protocol: Protocol) -> SocketAddr {
    match protocol {
        Protocol::Mqtt => broker.address,
        Protocol::Stomp => broker.others[1],
        Protocol::MqttSn => broker.others[2],
    }
}

fn cpu_per_message(broker: &Running, protocol: Protocol, span: Duration) -> Result<f64> {
    let connect = |number| Peer::connect(protocol, address(broker, protocol), number);
    let mut pairs = Vec::new();
    for number in 0..PAIRS {
        let (topic, mut subscriber) = (format!("{number:02}"), connect(PAIRS + number)?);
        subscriber.subscribe(&topic)?;
        pairs.push((topic, connect(number)?, subscriber));
    }
    let cpu_s = || Metrics::ask(broker.others[0])?.value("process_cpu_seconds_total");
    let (before, started, mut periods) = (cpu_s()?, Instant::now(), 0);
    while PERIOD * periods < span {
        for (topic, publisher, _) in &mut pairs {
            publisher.publish(topic)?;
        }
        for (topic, _, subscriber) in &mut pairs {
            subscriber.receive(topic)?;
        }
        periods += 1;
        thread::sleep((PERIOD * periods).saturating_sub(started.elapsed()));
    }
    Ok((cpu_s()? - before) / f64::from(periods * PAIRS))
}

/// The slope of resident memory between few and many clients.
fn idle_bytes(broker: &Running, protocol: Protocol, clients: u32) -> Result<f64> {
    let pid = *broker.pids().last().context("the broker has ended")?;
    let resident = || {
        thread::sleep(READ_EVERY * 10);
        resident_bytes(pid).map(float)
    };
    let (mut held, mut before) = (Vec::new(), 0.0);
    for number in 0..clients {
        if number == CLIENTS_FEW {
            before = resident()?;
        }
        let peer = Peer::connect(protocol, address(broker, protocol), number)?;
        // The broker does not notice that a UDP socket is closed.
        held.extend((protocol != Protocol::MqttSn).then_some(peer));
    }
    let after = resident()?;
    let connected = Metrics::ask(broker.others[0])?.value("mqtt_live_connections")?;
    ensure!(
        connected >= f64::from(clients),
        "only {connected} of {clients} clients are connected"
    );
    Ok((after - before) / f64::from(clients - CLIENTS_FEW))
}
