//! Options that all scenarios share, by topic.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValue;
use loadgen_engine::Io;
use loadgen_plan::{Size, SourceRange, parse_duration};
use loadgen_report::LatencyBound;

use super::search_options::latency_bound;
use super::{LinkOptions, TransportOptions};
use crate::interval;

/// Options that all scenarios share, except those of files.
#[derive(Debug, Args)]
pub(crate) struct RunOptions {
    #[command(flatten)]
    pub(crate) broker: BrokerOptions,
    #[command(flatten)]
    pub(crate) transport: TransportOptions,
    #[command(flatten)]
    pub(crate) client: ClientOptions,
    #[command(flatten)]
    pub(crate) load: LoadOptions,
    #[command(flatten)]
    pub(crate) time: TimeOptions,
    #[command(flatten)]
    pub(crate) check: CheckOptions,
    #[command(flatten)]
    pub(crate) generator: GeneratorOptions,
    #[command(flatten)]
    pub(crate) output: OutputOptions,
}

/// The options shared by all scenarios, including scenario files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedOptions<'a> {
    pub(crate) broker: &'a BrokerOptions,
    pub(crate) check: &'a CheckOptions,
    pub(crate) generator: &'a GeneratorOptions,
    pub(crate) output: &'a OutputOptions,
}

impl RunOptions {
    pub(crate) fn shared(&self) -> SharedOptions<'_> {
        SharedOptions {
            broker: &self.broker,
            check: &self.check,
            generator: &self.generator,
            output: &self.output,
        }
    }
}

/// Broker options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Broker")]
pub(crate) struct BrokerOptions {
    /// Host names, addresses or URLs of brokers, with optional ports; clients are assigned round robin. URLs begin with mqtt://, mqtts://,
    /// ws://, wss:// or quic://
    #[arg(
        short,
        long,
        visible_alias = "url",
        value_name = "HOST",
        value_delimiter = ',',
        default_value = "127.0.0.1"
    )]
    pub(crate) host: Vec<String>,
    /// Port of hosts without one [default: 1883, --ssl 8883, --ws 8083, both 8084, --quic 14567, ws:// 80,
    /// wss:// 443]
    #[arg(short, long, value_name = "PORT")]
    pub(crate) port: Option<u16>,
    /// Source addresses, e.g. 127.0.1.1-127.0.1.50; each has ports for 28,000 connections
    #[arg(long, value_name = "A[-B]")]
    pub(crate) source: Option<SourceRange>,
    /// Skip the MQTT handshake, for a target that only relays bytes (`perf relay`)
    #[arg(long)]
    pub(crate) raw: bool,
    /// Process ID of a local broker, to report its CPU time, context switches and memory; repeatable
    #[arg(long, value_name = "PID")]
    pub(crate) broker_pid: Vec<u32>,
    #[command(flatten)]
    pub(crate) link: LinkOptions,
}

/// Client options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Clients")]
pub(crate) struct ClientOptions {
    /// MQTT version: 3 (3.1), 4 (3.1.1) or 5 (5.0)
    #[arg(short = 'V', long, value_name = "VERSION", default_value = "5")]
    pub(crate) mqtt_version: VersionNumber,
    /// User name; may contain the same variables as a topic
    #[arg(short, long, value_name = "NAME")]
    pub(crate) username: Option<String>,
    /// Password or token; may contain the same variables, e.g. secret-${i}
    #[arg(short = 'P', long, value_name = "TEXT")]
    pub(crate) password: Option<String>,
    /// CSV file with a row per client, as `skein users generate` writes it. Its columns override the other options:
    /// `user_id`, `password`, `client_id`, `cert`, `key`
    #[arg(long, value_name = "FILE")]
    pub(crate) credentials: Option<PathBuf>,
    /// Keep alive in seconds, 0 for none
    #[arg(short, long, value_name = "SECONDS", default_value_t = 60)]
    pub(crate) keep_alive: u16,
    /// Clean Start: discard existing sessions on connect
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set)]
    pub(crate) clean_start: bool,
    /// Session expiry interval in seconds (MQTT 5.0)
    #[arg(long, value_name = "SECONDS")]
    pub(crate) session_expiry: Option<u32>,
    /// Connections per second; 0 for all at once
    #[arg(short = 'R', long, value_name = "PER_SECOND", default_value_t = 5000.0)]
    pub(crate) connect_rate: f64,
}

/// Message and rate options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Messages")]
pub(crate) struct LoadOptions {
    /// Quality of service of messages and subscriptions: 0, 1 or 2
    #[arg(short, long, value_name = "QOS", default_value_t = 0,
        value_parser = clap::value_parser!(u8).range(0..=2))]
    pub(crate) qos: u8,
    /// Payload size in bytes, at least 16: 256, 64..1024 (a range), or 64:9,1024:1 (weighted)
    #[arg(short, long, value_name = "BYTES", default_value = "256")]
    pub(crate) size: Size,
    /// JSON object to publish instead of binary payloads, or @FILE; may contain ${i}, ${s} for the sequence number, and
    /// ${random:A..B}
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "size")]
    pub(crate) payload: Option<String>,
    /// Topic instead of the scenario's; ${i} is the publisher's index, ${r} the run, ${rand:N} a number
    /// below N, e.g. dev/${i}/t; refused by retained and request-response
    #[arg(short, long, value_name = "TEMPLATE")]
    pub(crate) topic: Option<String>,
    /// Open loop: messages per second of all publishers together (default 1000)
    #[arg(short, long, value_name = "PER_SECOND", conflicts_with = "window")]
    pub(crate) rate: Option<f64>,
    /// Send schedule of an open loop: constant, poisson, or ramp:N (to N per second by the end)
    #[arg(
        long,
        value_name = "KIND",
        default_value = "constant",
        conflicts_with = "window"
    )]
    pub(crate) schedule: ScheduleText,
    /// Open loop: messages that each publisher sends at once; the total rate stays the same
    #[arg(long, value_name = "MESSAGES", conflicts_with = "window")]
    pub(crate) burst: Option<u32>,
    /// Closed loop: messages in flight per publisher, sent as fast as the broker allows
    #[arg(short, long, value_name = "MESSAGES")]
    pub(crate) window: Option<u32>,
    /// Topic aliases instead of topics (MQTT 5.0)
    #[arg(long)]
    pub(crate) alias: bool,
    /// A user property of each message, repeatable (MQTT 5.0)
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(crate) user_property: Vec<(String, String)>,
    /// Ask the broker to retain the messages
    #[arg(long)]
    pub(crate) retain: bool,
    /// Message expiry interval in seconds (MQTT 5.0)
    #[arg(long, value_name = "SECONDS")]
    pub(crate) message_expiry: Option<u32>,
}

/// Stage durations.
#[derive(Debug, Args)]
#[command(next_help_heading = "Time (500ms, 10s, 5m; plain numbers are seconds)")]
pub(crate) struct TimeOptions {
    /// Length of the measured stage
    #[arg(short, long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub(crate) duration: Duration,
    /// Unmeasured warm-up time before the measured stage
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    pub(crate) warm_up: Duration,
    /// Maximum time to wait for in-flight messages afterwards; ends after 10 s without a delivery
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub(crate) drain: Duration,
}

/// Verification options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Checks")]
pub(crate) struct CheckOptions {
    /// Violations to tolerate: loss, duplicates, reordering, disconnects, refusals
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    pub(crate) allow: Vec<Allowed>,
    /// Latency bounds, e.g. p99=20ms,max=1s. A run that misses one exits with code 4; a search finds the highest rate
    /// that meets them [default in a search: p99=20ms]
    #[arg(long, value_name = "BOUNDS", value_delimiter = ',', value_parser = latency_bound)]
    pub(crate) max_latency: Vec<LatencyBound>,
    /// Exit with code 3 if the generator itself was the bottleneck
    #[arg(long)]
    pub(crate) strict: bool,
    /// Random seed, for repeatable runs; default: the scenario file's, or 1
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u64>,
}

/// Thread, process and I/O options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Generator")]
pub(crate) struct GeneratorOptions {
    /// Threads per process
    #[arg(long, value_name = "NUMBER", default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) threads: u16,
    /// Number of processes; each has its own open file limit
    #[arg(long, value_name = "NUMBER", default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) processes: u16,
    /// CPUs to pin threads to, round robin, e.g. 2,3; default: no pinning
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(crate) cpus: Vec<usize>,
    #[arg(
        long,
        value_name = "BACKEND",
        default_value = "auto",
        help = "I/O backend: io_uring, epoll, or auto for epoll where io_uring is unavailable"
    )]
    pub(crate) io: Io,
    /// Share the scenario among COUNT machines that run the same command, e.g. 0/3; part 0 reports for all
    #[arg(long, value_name = "INDEX/COUNT", requires = "coordinator", value_parser = part)]
    pub(crate) part: Option<(u16, u16)>,
    /// The address at which part 0 listens for the other parts; use a trusted network
    #[arg(long, value_name = "HOST:PORT", requires = "part")]
    pub(crate) coordinator: Option<String>,
    /// How long the parts wait for each other to start
    #[arg(long, value_name = "TIME", default_value = "5m", requires = "part", value_parser = parse_duration)]
    pub(crate) join_timeout: Duration,
}

/// Parses `INDEX/COUNT`.
fn part(text: &str) -> Result<(u16, u16), String> {
    let numbers = text
        .split_once('/')
        .and_then(|(index, count)| index.parse().ok().zip(count.parse().ok()));
    let valid = numbers.filter(|(index, count)| index < count && *count <= 256);
    valid.ok_or_else(|| {
        "expected an index from 0 and up to 256 parts, such as 0/2 or 1/2".to_owned()
    })
}

/// Output options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Output")]
pub(crate) struct OutputOptions {
    /// Write the report as JSON, - for standard output instead of the summary
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write `HdrHistogram` logs into this directory, one per stage and metric
    #[arg(long, value_name = "FOLDER")]
    pub(crate) hdr: Option<PathBuf>,
    /// Write a self-contained HTML report with charts
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Serve metrics for Prometheus while it runs, e.g. 127.0.0.1:9400
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) prometheus: Option<SocketAddr>,
    /// Sampling interval of progress, charts and logs
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = interval::parse)]
    pub(crate) interval: Duration,
    /// Name of the run in reports
    #[arg(long, value_name = "TEXT")]
    pub(crate) name: Option<String>,
    /// No progress and no summary
    #[arg(long)]
    pub(crate) quiet: bool,
}

/// An MQTT version by its protocol level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VersionNumber(pub(crate) wire_mqtt::Version);

impl clap::ValueEnum for VersionNumber {
    fn value_variants<'a>() -> &'a [Self] {
        &[
            Self(wire_mqtt::Version::V31),
            Self(wire_mqtt::Version::V311),
            Self(wire_mqtt::Version::V5),
        ]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(match self.0 {
            wire_mqtt::Version::V31 => PossibleValue::new("3").alias("3.1").alias("mqttv31"),
            wire_mqtt::Version::V311 => PossibleValue::new("4").alias("3.1.1").alias("mqttv311"),
            wire_mqtt::Version::V5 => PossibleValue::new("5").alias("5.0").alias("mqttv5"),
        })
    }
}

/// A violation that `--allow` can tolerate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Allowed {
    /// Lost deliveries.
    Loss,
    /// Duplicate deliveries.
    Duplicates,
    /// Deliveries out of order.
    Reordering,
    /// Unplanned disconnects.
    Disconnects,
    /// Refused subscriptions, and clients that never become ready.
    Refusals,
}

/// A parsed `--schedule`; the ramp duration is filled in later.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ScheduleText {
    Constant,
    Poisson,
    RampTo(f64),
}

impl FromStr for ScheduleText {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ramp = |to: &str| {
            to.parse()
                .ok()
                .filter(|to: &f64| *to > 0.0 && to.is_finite())
        };
        match (text, text.strip_prefix("ramp:").and_then(ramp)) {
            ("constant", _) => Ok(Self::Constant),
            ("poisson", _) => Ok(Self::Poisson),
            (_, Some(to)) => Ok(Self::RampTo(to)),
            _ => Err("a schedule must be constant, poisson or ramp:N with N above zero".to_owned()),
        }
    }
}

/// Parses a user property, `KEY=VALUE`.
fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or_else(|| "a user property must be KEY=VALUE".to_owned())?;
    Ok((key.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_read_or_refused() {
        assert_eq!("poisson".parse(), Ok(ScheduleText::Poisson));
        assert_eq!("ramp:2e4".parse(), Ok(ScheduleText::RampTo(20_000.0)));
        for text in ["ramp", "ramp:0", "ramp:inf", "linear", ""] {
            assert!(text.parse::<ScheduleText>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_user_property_may_hold_more_equal_signs() {
        assert_eq!(pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(pair("a").is_err());
    }
}
