//! `perf rules`: deliveries per broker CPU-second through a rule that reads JSON and republishes.
//!
//! The load generator's payloads are not JSON, so this has its own clients, which verify every delivery.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};
use wire_message::Qos;

use crate::bench::{Bench, on_last_cpu, print_table, skein};
use crate::build::BROKER;
use crate::client::{Client, publish};
use crate::process::Running;
use crate::statistics::median_of;

const CONFIG: &str = r#"
rule_engine.rules.hot.sql = """SELECT payload.temp AS t, clientid FROM "s/+" WHERE payload.temp > 40"""
rule_engine.rules.hot.actions = [{ function = republish, args { topic = "hot/${clientid}", payload = "${t}" } }]
"#;

const PAYLOAD: &[u8; 250] = br#"{"device":"plant7-line3-press-0042","ts":1766000000123,"firmware":"4.12.7","status":"running","humidity":48.2,"temp":46.5,"pressure":1013.25,"battery":87,"location":{"lat":48.137154,"lon":11.576124},"errors":[],"rssi":-67,"sequence":123,"mode":"eco"}"#;

const PAIRS: usize = 50;

/// In-flight messages per publisher.
const WINDOW: usize = 100;

/// Measures deliveries per CPU-second through a rule with `republish`, and without a rule
///
/// 50 pairs of clients exchange 250 bytes of JSON at QoS 0, with 100 messages in flight each.
#[derive(Clone, Debug, Args)]
pub(crate) struct RulesOptions {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

pub(crate) fn run(options: &RulesOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER])?;
    let broker = on_last_cpu(|| bench.start(&skein(CONFIG)?))?;
    broker.settle();
    let cases = [("Through the rule", true), ("Topics without a rule", false)];
    let samples = bench.interleave(options.rounds, &cases, |case| {
        measure(&broker, case.1, Duration::from_secs(options.seconds))
    })?;
    let mut table = Table::new("Messages|Deliveries per CPU-second");
    for ((title, _), rounds) in cases.iter().zip(&samples) {
        table.row(*title, [Unit::Count.format(median_of(rounds, |it| *it))]);
    }
    print_table(&table);
    Ok(())
}

/// A full window of encoded PUBLISH packets.
fn window(topic: &str, payload: &[u8]) -> Result<Vec<u8>> {
    Ok(publish(topic, payload, Qos::AtMostOnce)?.repeat(WINDOW))
}

fn measure(broker: &Running, has_rule: bool, duration: Duration) -> Result<f64> {
    let mut pairs = Vec::new();
    for number in 0..PAIRS {
        let (name, plain) = (format!("p{number}"), format!("plain/{number}"));
        let (from, to, delivered) = if has_rule {
            (format!("s/{number}"), format!("hot/{name}"), &b"46.5"[..])
        } else {
            (plain.clone(), plain, &PAYLOAD[..])
        };
        let mut subscriber = Client::connect(broker.address, &format!("s{number}"))?;
        subscriber.subscribe(&to, Qos::AtMostOnce)?;
        pairs.push((
            Client::connect(broker.address, &name)?,
            window(&from, PAYLOAD)?,
            subscriber,
            window(&to, delivered)?,
        ));
    }
    let cpu_s = || broker.metric("process_cpu_seconds_total");
    let (before, started, mut deliveries) = (cpu_s()?, Instant::now(), 0);
    while started.elapsed() < duration {
        for (publisher, sent, ..) in &mut pairs {
            publisher.send(sent)?;
        }
        for (.., subscriber, expected) in &mut pairs {
            subscriber.receive_exactly(expected)?;
        }
        deliveries += (PAIRS * WINDOW) as u64;
    }
    Ok(float(deliveries) / (cpu_s()? - before))
}
