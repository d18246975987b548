//! One variant of the fleet, and the servers that it runs on.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use loadgen_report::units::Unit;
use shard_uring::{available_cores, set_affinity};

use super::flashmq;
use super::sample::{Sample, SystemCalls};
use super::workload::{Variant, Workload};
use crate::adapter::{self, Adapter, Feature, Found, Transport};
use crate::bench::{Bench, concurrently, on_last_cpu, skein};
use crate::cluster::nodes::Nodes;
use crate::http_server::HttpServer;
use crate::load::Load;
use crate::process::Running;

const TLS_CONFIG: &str = r#"
listeners.ssl.default {
  bind = "127.0.0.1:{port4}"
  ssl_options { certfile = "{data}/server.pem", keyfile = "{data}/server.key" }
}
"#;

/// Posts telemetry and commands, but no wills. Every payload differs, and so every line does.
const BRIDGE_CONFIG: &str = r#"
actions.http.sink { connector = sink, parameters.path = "/messages" }
rule_engine.rules.fleet {
  sql = """SELECT topic, base64_encode(payload) AS data FROM "fleet/+/+/+" WHERE qos > 0"""
  actions = ["http:sink"]
}
"#;

const BATCH_CONFIG: &str = "actions.http.sink.parameters.batch_format = lines\n";

/// Time for a bridge to send its backlog after the load.
const BRIDGE_TIMEOUT: Duration = Duration::from_mins(1);

const NEEDS: [Feature; 4] = [
    Feature::Mqtt5,
    Feature::Retained,
    Feature::Sessions,
    Feature::Shared,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Listener {
    Tcp,
    Tls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Bridge {
    None,
    /// One request per message
    Http,
    /// One line per message, and many lines per request
    HttpBatched,
}

/// A workload, and the deployment that serves it.
pub(crate) struct Case {
    pub(crate) workload: Workload,
    pub(crate) listener: Listener,
    pub(crate) bridge: Bridge,
    pub(crate) nodes: u8,
    /// Whether the server runs on the last CPU only, and the generator on the first.
    pub(crate) is_pinned: bool,
}

/// A build and configuration of Skein.
pub(crate) struct Skein {
    title: String,
    /// Replaces the program under test.
    program: Option<PathBuf>,
    config: String,
}

/// A system under test.
pub(crate) enum Server {
    Skein(Skein),
    Other(Box<Adapter>, Found),
    Relay,
}

impl Server {
    /// Skein with further settings. `program` replaces the one under test.
    pub(crate) fn skein(program: Option<&Path>, shards: u32, config: &str) -> Result<Self> {
        let plural = if shards == 1 { "" } else { "s" };
        let mut title = program.map_or("Skein".to_owned(), |it| it.display().to_string());
        let program = program.map(Path::canonicalize).transpose();
        let program = program.with_context(|| format!("find {title}"))?;
        write!(title, ", {shards} shard{plural}")?;
        if !config.is_empty() {
            write!(title, ", {config}")?;
        }
        Ok(Self::Skein(Skein {
            title,
            program,
            config: format!("node.shards = {shards}\n{config}\n"),
        }))
    }

    /// Another broker, if it is installed.
    pub(super) fn find(adapter: Adapter) -> Result<Option<Self>> {
        let found = adapter::find(&adapter)?;
        if found.is_none() {
            eprintln!(
                "{} is not installed; {}",
                adapter.name, adapter.find.install
            );
        }
        Ok(found.map(|it| Self::Other(Box::new(adapter), it)))
    }

    pub(super) fn title(&self) -> &str {
        match self {
            Self::Skein(variant) => &variant.title,
            Self::Other(adapter, _) => &adapter.title,
            Self::Relay if cfg!(debug_assertions) => "Floor, debug build",
            Self::Relay => "Floor",
        }
    }

    pub(super) fn is_flashmq(&self) -> bool {
        matches!(self, Self::Other(adapter, _) if adapter.name == flashmq::NAME)
    }

    pub(super) fn supports(&self, case: &Case) -> bool {
        match self {
            // Without acknowledgements, nothing says how many messages a bridge must send.
            Self::Skein(_) => case.bridge == Bridge::None || case.workload.variant.qos() > 0,
            Self::Other(..) | Self::Relay if case.nodes > 1 || case.bridge != Bridge::None => false,
            Self::Other(adapter, found) => {
                let mut needs = NEEDS.to_vec();
                needs.extend((case.workload.variant == Variant::Qos2).then_some(Feature::Qos2));
                adapter.unsupported_reason(&found.version, &needs).is_none()
                    && adapter.missing_listener(case.transport()).is_none()
            }
            Self::Relay => {
                case.listener == Listener::Tcp
                    && matches!(case.workload.variant, Variant::Base | Variant::Group)
            }
        }
    }

    /// Measures the case on a fresh instance.
    pub(super) fn measure(&self, bench: &Bench, case: &Case, calls: SystemCalls) -> Result<Sample> {
        let run = || self.run(bench, case, calls);
        if case.is_pinned {
            on_last_cpu(run)
        } else {
            run()
        }
    }

    fn run(&self, bench: &Bench, case: &Case, calls: SystemCalls) -> Result<Sample> {
        match self {
            Self::Skein(variant) => case.run_on_skein(bench, variant, calls),
            Self::Other(adapter, found) => {
                let broker = Running::broker(adapter, &found.program, &bench.interrupt)?;
                if self.is_flashmq() && !case.is_pinned {
                    flashmq::pin(&broker, &bench.interrupt)?;
                }
                run_and_kill(broker, |nodes| case.run(bench, nodes, calls))
            }
            Self::Relay => {
                let relay = Running::relay(&["--shared"], &bench.interrupt)?;
                case.sample(bench, case.workload.for_relay(), &mut [relay], calls)
            }
        }
    }
}

impl Case {
    fn transport(&self) -> Option<Transport> {
        (self.listener == Listener::Tls).then_some(Transport::Ssl)
    }

    fn run_on_skein(&self, bench: &Bench, variant: &Skein, calls: SystemCalls) -> Result<Sample> {
        let sink = (self.bridge != Bridge::None)
            .then(HttpServer::start)
            .transpose()?;
        let mut config = TLS_CONFIG.to_owned();
        if let Some(HttpServer { address, .. }) = &sink {
            write!(
                config,
                "connectors.http.sink.url = \"http://{address}\"{BRIDGE_CONFIG}"
            )?;
        }
        if self.bridge == Bridge::HttpBatched {
            config.push_str(BATCH_CONFIG);
        }
        let mut adapter = skein(&(config + &variant.config))?;
        if let Some(program) = &variant.program {
            adapter.start.command[0] = program.display().to_string();
        }
        adapter.start.transports = [(Transport::Ssl, "{port4}".to_owned())].into();
        let run = |nodes: &mut [Running]| {
            let sample = self.run(bench, nodes, calls)?;
            if let Some(sink) = &sink {
                check_bridge(bench, sink, &sample)?;
            }
            Ok(sample)
        };
        if self.nodes == 1 {
            return run_and_kill(bench.start(&adapter)?, run);
        }
        run(&mut Nodes::form_from(bench, adapter, self.nodes.into())?.running)
    }

    fn run(&self, bench: &Bench, nodes: &mut [Running], calls: SystemCalls) -> Result<Sample> {
        let mut load = self.workload.open_loop();
        for node in &*nodes {
            node.settle();
            load = load.at(match self.listener {
                Listener::Tcp => node.mqtt5,
                Listener::Tls => node.listener(self.transport())?,
            });
        }
        let flags = self.transport().into_iter().flat_map(Transport::arguments);
        load.arguments.extend(flags.copied().map(str::to_owned));
        self.sample(bench, load, nodes, calls)
    }

    fn sample(
        &self,
        bench: &Bench,
        load: Load,
        nodes: &mut [Running],
        calls: SystemCalls,
    ) -> Result<Sample> {
        let take = || {
            if self.is_pinned {
                set_affinity(&available_cores()[..1]).context("set the CPU affinity")?;
            }
            Sample::take(bench, load, nodes, calls)
        };
        // The generator inherits the affinity of this new thread.
        Ok(concurrently(take, || Ok(()))?.0)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = Unit::PerSecond.format(self.workload.rate.into());
        write!(out, "{:?}, {rate}", self.workload.sessions)?;
        out.write_str(match self.workload.variant {
            Variant::Base => "",
            Variant::Qos0 => ", QoS 0",
            Variant::Qos2 => ", QoS 2",
            Variant::Overlap => ", overlapping filters",
            Variant::Large => ", large payloads",
            Variant::NewTopics => ", new topics",
            Variant::Group => ", group",
            Variant::ManyTopics => ", many topics",
            Variant::Statuses => ", retained statuses",
        })?;
        if self.listener == Listener::Tls {
            out.write_str(", TLS")?;
        }
        out.write_str(match self.bridge {
            Bridge::None => "",
            Bridge::Http => ", HTTP bridge",
            Bridge::HttpBatched => ", batched HTTP bridge",
        })?;
        if self.nodes > 1 {
            write!(out, ", {} nodes", self.nodes)?;
        }
        Ok(())
    }
}

/// Fails if the bridge loses messages, or if it falls behind, which would make it look cheap.
fn check_bridge(bench: &Bench, sink: &HttpServer, sample: &Sample) -> Result<()> {
    let missing = || {
        sample
            .acknowledged
            .saturating_sub(sink.lines_until(Instant::now()))
    };
    let poll = || Ok((missing() == 0).then_some(()));
    let result = bench.interrupt.wait_for("the bridge", BRIDGE_TIMEOUT, poll);
    result.with_context(|| format!("the HTTP server lacks {} messages", missing()))?;
    let (end, due) = sample.end.context("the sample has no end")?;
    let sent = sink.lines_until(end);
    ensure!(
        sent >= due - due / 10,
        "the bridge fell behind: it sent {sent} of {due} messages in time"
    );
    Ok(())
}

/// The broker's data is discarded, so a graceful shutdown would only take time.
fn run_and_kill(
    mut broker: Running,
    run: impl FnOnce(&mut [Running]) -> Result<Sample>,
) -> Result<Sample> {
    let sample = run(std::slice::from_mut(&mut broker));
    broker.kill();
    sample
}
