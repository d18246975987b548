//! `perf gateways`: memory per idle client and CPU time per message of STOMP and MQTT-SN, beside MQTT.

mod peers;

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use crate::bench::{Bench, on_last_cpu, print_table, skein};
use crate::build::BROKER;
use crate::memory::{READ_EVERY, resident_bytes};
use crate::process::Running;
use crate::statistics::{median_of, ratio_of};
use peers::{Peer, Protocol};

const CONFIG: &str = r#"
gateway.stomp.listeners.tcp.default.bind = "127.0.0.1:{port3}"
gateway.mqttsn.listeners.udp.default.bind = "127.0.0.1:{port4}"
"#;

const PROTOCOLS: [Protocol; 3] = [Protocol::Mqtt, Protocol::Stomp, Protocol::MqttSn];

const PAIRS: u32 = 50;

/// Each pair exchanges one message in this time: 10,000 a second in all.
const PERIOD: Duration = Duration::from_millis(5);

/// Client counts of the first memory reading, and of the second over TCP, which open files limit.
const CLIENTS_FEW: u32 = 2_000;
const TCP_CLIENTS: u32 = 16_000;

/// Measures the CPU time and memory of STOMP and MQTT-SN clients, compared with MQTT
///
/// 50 pairs exchange 10,000 messages of 200 bytes per second at QoS 0. Then idle clients connect to a fresh broker.
#[derive(Clone, Debug, Args)]
pub(crate) struct GatewaysOptions {
    /// Number of CPU time rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Idle MQTT-SN clients
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(10_000..=10_000_000))]
    clients: u32,
}

pub(crate) fn run(options: &GatewaysOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER])?;
    let samples = bench.interleave(options.rounds, &PROTOCOLS, |protocol| {
        let broker = on_last_cpu(|| bench.start(&skein(CONFIG)?))?;
        broker.settle();
        cpu_per_message(&broker, *protocol, Duration::from_secs(options.seconds))
    })?;
    let mut table = Table::new("Protocol|CPU per message|To MQTT|Idle clients|Memory per client");
    for (protocol, rounds) in PROTOCOLS.into_iter().zip(&samples) {
        let clients = match protocol {
            Protocol::Mqtt | Protocol::Stomp => TCP_CLIENTS,
            Protocol::MqttSn => options.clients,
        };
        let broker = on_last_cpu(|| bench.start(&skein(CONFIG)?.without_purge_delay()))?;
        let cells = [
            Unit::Seconds.format(median_of(rounds, |it| *it)),
            Unit::Ratio.format(ratio_of(rounds, &samples[0], |it| *it)),
            Unit::Count.format(clients.into()),
            Unit::Bytes.format(idle_bytes(&broker, protocol, clients)?),
        ];
        table.row(protocol.title(), cells);
    }
    print_table(&table);
    Ok(())
}

fn address(broker: &Running, protocol: Protocol) -> SocketAddr {
    match protocol {
        Protocol::Mqtt => broker.address,
        Protocol::Stomp => broker.others[1],
        Protocol::MqttSn => broker.others[2],
    }
}

fn cpu_per_message(broker: &Running, protocol: Protocol, duration: Duration) -> Result<f64> {
    let connect = |number| Peer::connect(protocol, address(broker, protocol), number);
    let mut pairs = Vec::new();
    for number in 0..PAIRS {
        let (topic, mut subscriber) = (format!("{number:02}"), connect(PAIRS + number)?);
        subscriber.subscribe(&topic)?;
        pairs.push((topic, connect(number)?, subscriber));
    }
    let cpu_s = || broker.metric("process_cpu_seconds_total");
    let (before, started, mut periods) = (cpu_s()?, Instant::now(), 0);
    while PERIOD * periods < duration {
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
    let resident = || {
        thread::sleep(READ_EVERY * 10);
        float(resident_bytes([broker]))
    };
    let (mut held, mut before) = (Vec::new(), 0.0);
    for number in 0..clients {
        if number == CLIENTS_FEW {
            before = resident();
        }
        let peer = Peer::connect(protocol, address(broker, protocol), number)?;
        // The broker does not notice that a UDP socket is closed.
        held.extend((protocol != Protocol::MqttSn).then_some(peer));
    }
    let after = resident();
    let connected = broker.metric("mqtt_live_connections")?;
    ensure!(
        connected >= f64::from(clients),
        "only {connected} of {clients} clients are connected"
    );
    Ok((after - before) / f64::from(clients - CLIENTS_FEW))
}
