//! One load of the fleet, and the servers that it runs on.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use loadgen_report::units::Unit;
use shard_uring::{available_cores, set_affinity};

use super::flashmq;
use super::production::Production;
use super::sample::{Sample, SystemCalls};
use super::workload::{Variant, Workload};
use crate::adapter::{self, Adapter, Feature, Found, Transport};
use crate::bench::{Bench, concurrently, on_last_cpu, skein};
use crate::cluster::nodes::Nodes;
use crate::http_server::HttpServer;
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

/// A load, and where its generator runs.
pub(crate) struct Case {
    pub(crate) traffic: Traffic,
    /// Whether the server runs on the last CPU only, and the generator on the first.
    pub(crate) is_pinned: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    Production(Production),
    Simple(Workload, Listener, Bridge),
}

/// A build, configuration and deployment of Skein.
pub(crate) struct Skein {
    title: String,
    /// Replaces the program under test.
    program: Option<PathBuf>,
    config: String,
    nodes: u8,
}

/// A system under test.
pub(crate) enum Server {
    Skein(Skein),
    Other(Box<Adapter>, Found),
    Relay,
}

impl Server {
    /// Skein with further settings. `program` replaces the one under test.
    pub(crate) fn skein(
        program: Option<&Path>,
        nodes: u8,
        shards: Option<u32>,
        config: &str,
    ) -> Result<Self> {
        let mut title = program.map_or("Skein".to_owned(), |it| it.display().to_string());
        let program = program.map(Path::canonicalize).transpose();
        let program = program.with_context(|| format!("find {title}"))?;
        let mut settings = String::new();
        if nodes > 1 {
            write!(title, ", {nodes} nodes")?;
        }
        if let Some(shards) = shards {
            let plural = if shards == 1 { "" } else { "s" };
            write!(title, ", {shards} shard{plural}")?;
            writeln!(settings, "node.shards = {shards}")?;
        }
        if !config.is_empty() {
            write!(title, ", {config}")?;
        }
        Ok(Self::Skein(Skein {
            title,
            program,
            config: format!("{settings}{config}\n"),
            nodes,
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
        match (self, case.traffic) {
            (Self::Skein(_), _) => true,
            (_, Traffic::Production(_)) => self.is_flashmq(),
            (_, Traffic::Simple(.., Bridge::Http | Bridge::HttpBatched)) => false,
            (Self::Other(adapter, found), Traffic::Simple(_, listener, _)) => {
                adapter.unsupported_reason(&found.version, &NEEDS).is_none()
                    && adapter.missing_listener(listener.transport()).is_none()
            }
            (Self::Relay, Traffic::Simple(workload, listener, _)) => {
                listener == Listener::Tcp
                    && matches!(workload.variant, Variant::Base | Variant::Group)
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
        let open_loop = |workload: Workload, listener: Listener, nodes: &mut [Running]| {
            let load = workload.open_loop().over(listener.transport(), nodes)?;
            Sample::take(bench, load, nodes, calls)
        };
        match (self, case.traffic) {
            (Self::Skein(skein), Traffic::Production(production)) => {
                let mut adapter = skein.adapter("")?;
                let run = production.on_skein(&mut adapter)?;
                skein.serve(bench, case, adapter, |nodes| {
                    run.measure(bench, nodes, calls)
                })
            }
            (Self::Skein(skein), Traffic::Simple(workload, listener, bridge)) => {
                let sink = (bridge != Bridge::None)
                    .then(HttpServer::start)
                    .transpose()?;
                let config = sink.as_ref().map_or_default(|it| bridge.config(it));
                skein.serve(bench, case, skein.adapter(&config)?, |nodes| {
                    let sample = open_loop(workload, listener, nodes)?;
                    sink.map_or(Ok(()), |it| check_bridge(bench, &it, &sample))?;
                    Ok(sample)
                })
            }
            (Self::Other(adapter, found), traffic) => {
                let mut adapter = adapter.clone();
                let start = |adapter: &Adapter| {
                    let broker = Running::broker(adapter, &found.program, &bench.interrupt)?;
                    if self.is_flashmq() && !case.is_pinned {
                        flashmq::pin(&broker, &bench.interrupt)?;
                    }
                    anyhow::Ok(broker)
                };
                match traffic {
                    Traffic::Production(production) => {
                        let run = production.on_flashmq(&mut adapter)?;
                        case.run_and_kill(start(&adapter)?, |it| run.measure(bench, it, calls))
                    }
                    Traffic::Simple(workload, listener, _) => {
                        case.run_and_kill(start(&adapter)?, |it| open_loop(workload, listener, it))
                    }
                }
            }
            (Self::Relay, Traffic::Simple(workload, ..)) => {
                let relay = Running::relay(&["--shared"], &bench.interrupt)?;
                case.run_and_kill(relay, |it| {
                    Sample::take(bench, workload.for_relay(), it, calls)
                })
            }
            (Self::Relay, Traffic::Production(_)) => bail!("the relay knows no MQTT"),
        }
    }
}

impl Skein {
    /// How each node starts, with a TLS listener and the load's own settings.
    fn adapter(&self, config: &str) -> Result<Adapter> {
        let mut adapter = skein(&[TLS_CONFIG, config, &self.config].concat())?;
        if let Some(program) = &self.program {
            adapter.start.command[0] = program.display().to_string();
        }
        adapter.start.transports = [(Transport::Ssl, "{port4}".to_owned())].into();
        Ok(adapter)
    }

    /// Starts the nodes, and measures them with `run`.
    fn serve(
        &self,
        bench: &Bench,
        case: &Case,
        adapter: Adapter,
        run: impl FnOnce(&mut [Running]) -> Result<Sample> + Send,
    ) -> Result<Sample> {
        if self.nodes == 1 {
            return case.run_and_kill(bench.start(&adapter)?, run);
        }
        case.run(
            &mut Nodes::form_from(bench, adapter, self.nodes.into())?.running,
            run,
        )
    }
}

impl Listener {
    fn transport(self) -> Option<Transport> {
        (self == Self::Tls).then_some(Transport::Ssl)
    }
}

impl Bridge {
    fn config(self, sink: &HttpServer) -> String {
        let batch = if self == Self::HttpBatched {
            BATCH_CONFIG
        } else {
            ""
        };
        format!(
            "connectors.http.sink.url = \"http://{}\"{BRIDGE_CONFIG}{batch}",
            sink.address
        )
    }
}

impl Case {
    fn run(
        &self,
        nodes: &mut [Running],
        run: impl FnOnce(&mut [Running]) -> Result<Sample> + Send,
    ) -> Result<Sample> {
        let take = || {
            if self.is_pinned {
                set_affinity(&available_cores()[..1]).context("set the CPU affinity")?;
            }
            run(nodes)
        };
        // The generator inherits the affinity of this new thread.
        Ok(concurrently(take, || Ok(()))?.0)
    }

    /// The broker's data is discarded, so a graceful shutdown would only take time.
    fn run_and_kill(
        &self,
        mut broker: Running,
        run: impl FnOnce(&mut [Running]) -> Result<Sample> + Send,
    ) -> Result<Sample> {
        let sample = self.run(std::slice::from_mut(&mut broker), run);
        broker.kill();
        sample
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = |rate: u32| Unit::PerSecond.format(rate.into());
        let (workload, listener, bridge) = match self.traffic {
            Traffic::Production(it) => return write!(out, "Production, {}", rate(it.rate)),
            Traffic::Simple(workload, listener, bridge) => (workload, listener, bridge),
        };
        write!(out, "{:?}, {}", workload.sessions, rate(workload.rate))?;
        out.write_str(match workload.variant {
            Variant::Base => "",
            Variant::NewTopics => ", new topics",
            Variant::Group => ", group",
            Variant::ManyTopics => ", many topics",
            Variant::Statuses => ", retained statuses",
        })?;
        if listener == Listener::Tls {
            out.write_str(", TLS")?;
        }
        out.write_str(match bridge {
            Bridge::None => "",
            Bridge::Http => ", HTTP bridge",
            Bridge::HttpBatched => ", batched HTTP bridge",
        })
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
