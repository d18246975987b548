//! `perf rules`: deliveries per second of the broker's CPU time through a rule that reads JSON and republishes.
//!
//! The load generator's payloads are not JSON, so this brings its own clients. Every delivery is compared byte for byte.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use loadgen_report::units::{Unit, float};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet, Publish};

use crate::adapter::{Folder, Found};
use crate::build::{BROKER, Programs};
use crate::client::{Client, encoded};
use crate::handshakes::on_last_processor;
use crate::interrupt::Interrupt;
use crate::metrics::Metrics;
use crate::process::Running;
use crate::statistics::median_of;

const CONFIG: &str = r#"
node.data_dir = "{data}"
listeners.tcp.default.bind = "127.0.0.1:{port}"
api.bind = "127.0.0.1:{port2}"
api.metrics_without_key = "127.0.0.1"
log.level = warning
rule_engine.rules.hot.sql = """SELECT payload.temp AS t, clientid FROM "s/+" WHERE payload.temp > 40"""
rule_engine.rules.hot.actions = [{ function = republish, args { topic = "hot/${clientid}", payload = "${t}" } }]
"#;

const PAYLOAD: &[u8; 250] = br#"{"device":"plant7-line3-press-0042","ts":1766000000123,"firmware":"4.12.7","status":"running","humidity":48.2,"temp":46.5,"pressure":1013.25,"battery":87,"location":{"lat":48.137154,"lon":11.576124},"errors":[],"rssi":-67,"sequence":123,"mode":"eco"}"#;

const PAIRS: usize = 50;

/// In-flight messages per publisher.
const WINDOW: usize = 100;

/// Measures deliveries per CPU-second through a rule with `republish`, and without a rule
///
/// Builds what it measures. 50 pairs of clients exchange 250 bytes of JSON at QoS 0, with 100 messages under way each.
#[derive(Clone, Debug, Args)]
pub(crate) struct RulesOptions {
    /// How often everything is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

/// Measures, and prints the medians.
///
/// # Errors
///
/// If something cannot be built or measured, or a delivery is wrong.
pub(crate) fn run(options: &RulesOptions) -> Result<ExitCode> {
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER], &interrupt)?;
    let mut adapter = Folder::default().load("skein")?;
    adapter.files = [("skein.conf".to_owned(), CONFIG.to_owned())].into();
    let found = Found::at(programs.path(BROKER)?);
    let broker = on_last_processor(|| Running::broker(&adapter, &found, &interrupt))
        .context("start the broker")?;
    let span = Duration::from_secs(options.seconds);
    let rounds = (0..options.rounds).map(|_| {
        Ok([
            measure(&broker, true, span)?,
            measure(&broker, false, span)?,
        ])
    });
    let rounds: Vec<_> = rounds.collect::<Result<_>>()?;
    for (column, title) in ["through the rule", "on topics without a rule"]
        .into_iter()
        .enumerate()
    {
        let rate = Unit::Count.format(median_of(&rounds, |round| round[column]));
        println!("{title}: {rate} deliveries per CPU-second");
    }
    Ok(ExitCode::SUCCESS)
}

fn window(topic: &str, payload: &[u8]) -> Result<Vec<u8>> {
    Ok(encoded(&Packet::Publish(Publish::new(
        TopicRef::new(topic)?,
        payload,
    )))?
    .repeat(WINDOW))
}

fn measure(broker: &Running, has_rule: bool, span: Duration) -> Result<f64> {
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
    let cpu_s = || Metrics::ask(broker.others[0])?.value("process_cpu_seconds_total");
    let (before, started, mut deliveries) = (cpu_s()?, Instant::now(), 0);
    while started.elapsed() < span {
        for (publisher, sent, ..) in &mut pairs {
            publisher.send(sent)?;
        }
        for (.., subscriber, expected) in &mut pairs {
            ensure!(
                subscriber.receive(expected.len())? == *expected,
                "a delivery is not as expected"
            );
        }
        deliveries += (PAIRS * WINDOW) as u64;
    }
    Ok(float(deliveries) / (cpu_s()? - before))
}
