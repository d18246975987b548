//! One variant of the fleet, and the servers that it runs on.

use std::fmt::{self, Write as _};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use loadgen_report::units::Unit;

use super::sample::Sample;
use super::workload::{Sessions, Workload};
use crate::adapter::{self, Adapter, Feature, Found, Transport};
use crate::bench::{Bench, skein};
use crate::cluster::nodes::Nodes;
use crate::http_server::HttpServer;
use crate::process::Running;

const TLS_CONFIG: &str = r#"
listeners.ssl.default {
  bind = "127.0.0.1:{port4}"
  ssl_options { certfile = "{data}/server.pem", keyfile = "{data}/server.key" }
}
"#;

/// Posts telemetry and commands, but no wills. Every payload differs, and so every body does.
const BRIDGE_CONFIG: &str = r#"
actions.http.sink { connector = sink, parameters.path = "/messages" }
rule_engine.rules.fleet {
  sql = """SELECT topic, base64_encode(payload) AS data FROM "fleet/+/+/+" WHERE qos = 1"""
  actions = ["http:sink"]
}
"#;

/// Time for a bridge to send its backlog after the load.
const BRIDGE_TIMEOUT: Duration = Duration::from_mins(1);

const NEEDS: [Feature; 4] = [
    Feature::Mqtt5,
    Feature::Retained,
    Feature::Sessions,
    Feature::Shared,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Listener {
    Tcp,
    Tls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Bridge {
    None,
    Http,
}

/// A workload, and the deployment that serves it.
pub(super) struct Case {
    pub(super) workload: Workload,
    pub(super) listener: Listener,
    pub(super) bridge: Bridge,
    pub(super) nodes: u8,
}

/// A system under test.
pub(super) enum Server {
    Skein { shards: u32 },
    Other(Box<Adapter>, Found),
    Relay,
}

impl Server {
    /// The server with this name, if it is installed.
    pub(super) fn find(name: &str, shards: u32) -> Result<Option<Self>> {
        let adapter = match name {
            "skein" => return Ok(Some(Self::Skein { shards })),
            "relay" => return Ok(Some(Self::Relay)),
            _ => adapter::load(name)?,
        };
        let found = adapter::find(&adapter)?;
        if found.is_none() {
            eprintln!("{name} is not installed; {}", adapter.find.install);
        }
        Ok(found.map(|it| Self::Other(Box::new(adapter), it)))
    }

    pub(super) fn title(&self) -> &str {
        match self {
            Self::Skein { .. } => "Skein",
            Self::Other(adapter, _) => &adapter.title,
            Self::Relay => "bare relay",
        }
    }

    pub(super) fn supports(&self, case: &Case) -> bool {
        match self {
            Self::Skein { .. } => true,
            Self::Other(..) | Self::Relay if case.nodes > 1 || case.bridge != Bridge::None => false,
            Self::Other(adapter, found) => {
                adapter.unsupported_reason(&found.version, &NEEDS).is_none()
                    && adapter.missing_listener(case.transport()).is_none()
            }
            Self::Relay => {
                case.listener == Listener::Tcp && case.workload.sessions == Sessions::Clean
            }
        }
    }

    /// Measures the case on a fresh instance.
    pub(super) fn measure(&self, bench: &Bench, case: &Case) -> Result<Sample> {
        match self {
            Self::Skein { shards } => case.run_on_skein(bench, *shards),
            Self::Other(adapter, found) => {
                let broker = Running::broker(adapter, &found.program, &bench.interrupt)?;
                case.run(bench, &mut [broker])
            }
            Self::Relay => {
                let relay = Running::relay(&bench.interrupt)?;
                Sample::take(bench, case.workload.for_relay(), &mut [relay])
            }
        }
    }
}

impl Case {
    fn transport(&self) -> Option<Transport> {
        (self.listener == Listener::Tls).then_some(Transport::Ssl)
    }

    fn run_on_skein(&self, bench: &Bench, shards: u32) -> Result<Sample> {
        let sink = (self.bridge == Bridge::Http)
            .then(HttpServer::start)
            .transpose()?;
        let mut config = format!("node.shards = {shards}{TLS_CONFIG}");
        if let Some(HttpServer { address, .. }) = &sink {
            write!(
                config,
                "connectors.http.sink.url = \"http://{address}\"{BRIDGE_CONFIG}"
            )?;
        }
        let mut adapter = skein(&config)?;
        adapter.start.transports = [(Transport::Ssl, "{port4}".to_owned())].into();
        let run = |nodes: &mut [Running]| {
            let sample = self.run(bench, nodes)?;
            if let Some(sink) = &sink {
                let missing = || sample.acknowledged.saturating_sub(sink.distinct_bodies());
                let poll = || Ok((missing() == 0).then_some(()));
                let result = bench.interrupt.wait_for("the bridge", BRIDGE_TIMEOUT, poll);
                result.with_context(|| format!("the HTTP server lacks {} messages", missing()))?;
            }
            Ok(sample)
        };
        if self.nodes == 1 {
            return run(&mut [bench.start(&adapter)?]);
        }
        run(&mut Nodes::form_from(bench, adapter, self.nodes.into())?.running)
    }

    fn run(&self, bench: &Bench, nodes: &mut [Running]) -> Result<Sample> {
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
        Sample::take(bench, load, nodes)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = Unit::PerSecond.format(self.workload.rate.into());
        write!(out, "{:?}, {rate}", self.workload.sessions)?;
        if self.listener == Listener::Tls {
            out.write_str(", TLS")?;
        }
        if self.bridge == Bridge::Http {
            out.write_str(", HTTP bridge")?;
        }
        if self.nodes > 1 {
            write!(out, ", {} nodes", self.nodes)?;
        }
        Ok(())
    }
}
