//! `perf handshakes`: connects per CPU-second, compared with the signature rate of `openssl speed`.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use loadgen_report::Stage;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use crate::adapter::Transport::{self, Quic, Ssl};
use crate::bench::{Bench, on_last_cpu, print_table};
use crate::build::{BROKER, GENERATOR};
use crate::load::Load;
use crate::statistics::{median_of, ratio_of};
use crate::{adapter, command};

/// Few clients reconnect in a loop, so that each has a TLS session to resume after the warm-up.
const LOAD: &str = "connect --mode cycle -c 20 -V 4";

/// The minimum fraction of handshakes that must be of the measured kind.
const SHARE_MIN: f64 = 0.99;

/// Measures TCP, TLS and QUIC connects per CPU-second
///
/// Full and resumed handshakes alternate with `openssl speed` on the same CPU. Every full
/// handshake needs a signature, so ratios to the signature rate are comparable between machines.
#[derive(Clone, Debug, Args)]
pub(crate) struct HandshakesOptions {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
}

#[derive(Clone, Copy)]
enum Case {
    Signatures,
    Tcp,
    /// Transport, TLS version, and whether sessions are resumed.
    Tls(Transport, &'static str, bool),
}

/// The first case is the baseline.
const CASES: [(&str, Case); 8] = [
    ("ECDSA P-256 signatures in OpenSSL", Case::Signatures),
    ("TCP", Case::Tcp),
    ("TLS 1.3, full", Case::Tls(Ssl, "tlsv1.3", false)),
    ("TLS 1.3, resumed", Case::Tls(Ssl, "tlsv1.3", true)),
    ("TLS 1.2, full", Case::Tls(Ssl, "tlsv1.2", false)),
    ("TLS 1.2, resumed", Case::Tls(Ssl, "tlsv1.2", true)),
    ("QUIC, full", Case::Tls(Quic, "tlsv1.3", false)),
    ("QUIC, resumed", Case::Tls(Quic, "tlsv1.3", true)),
];

pub(crate) fn run(options: &HandshakesOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let samples = bench.interleave(options.rounds, &CASES, |&(title, case)| {
        case.measure(&bench, options.seconds).context(title)
    })?;
    print_table(&table(&samples));
    Ok(())
}

impl Case {
    /// Operations per CPU-second.
    fn measure(self, bench: &Bench, seconds: u32) -> Result<f64> {
        let (transport, arguments) = match self {
            Self::Signatures => return on_last_cpu(|| signatures_per_s(bench)),
            Self::Tcp => (None, LOAD.to_owned()),
            Self::Tls(transport, version, resume) => {
                let flags = transport.arguments().join(" ");
                let tls = format!("--tls-version {version} --tls-resumption {resume}");
                (Some(transport), format!("{LOAD} {flags} {tls}"))
            }
        };
        let broker = on_last_cpu(|| bench.start(&adapter::load("skein")?))?;
        broker.settle();
        let load = Load::timed(&arguments, seconds).at(broker.listener(transport)?);
        self.read(&load.pinned().measure(bench, &mut [broker])?)
    }

    /// The connects per CPU-second of a stage.
    fn read(self, stage: &Stage) -> Result<f64> {
        let (full, resumed) = (stage.connections.tls_full, stage.connections.tls_resumed);
        if let Self::Tls(_, _, resume) = self {
            let share = float(if resume { resumed } else { full }) / float(full + resumed);
            ensure!(
                share >= SHARE_MIN,
                "{full} handshakes were full, and {resumed} resumed"
            );
        }
        let broker = stage.broker.as_ref().context("no broker usage")?;
        Ok(float(stage.connections.connected) / broker.cpu_s)
    }
}

fn signatures_per_s(bench: &Bench) -> Result<f64> {
    let mut openssl = Command::new("openssl");
    openssl.args(["speed", "-mr", "-seconds", "1", "ecdsap256"]);
    let output = command::run(&mut openssl, Duration::from_secs(30), &bench.interrupt)?;
    signatures(&output).context("parse the output of openssl speed")
}

/// The fourth field of a line such as `+F4:3:256:25240.0:9320.0`: signatures, then verifications.
fn signatures(output: &str) -> Option<f64> {
    let line = output.lines().find(|line| line.starts_with("+F"))?;
    line.split(':').nth(3)?.parse().ok()
}

fn table(samples: &[Vec<f64>]) -> Table {
    let mut table = Table::new("Operation|Per CPU-second|Relative to signatures");
    for ((title, _), rounds) in CASES.iter().zip(samples) {
        let rate = Unit::Count.format(median_of(rounds, |it| *it));
        let ratio = ratio_of(rounds, &samples[0], |it| *it);
        table.row(*title, [rate, format!("{ratio:.3}x")]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use loadgen_report::{Broker, Connections};

    #[test]
    fn the_signature_rate_is_parsed() {
        let output = "+DT:ecdsap256:1\n+R9:25240:ecdsap256:1.0\n+F4:3:256:25240.0:9320.0\n";
        assert_eq!(signatures(output), Some(25_240.0));
        assert_eq!(signatures("+F4:3:256\n"), None);
    }

    #[test]
    fn handshakes_of_the_wrong_kind_are_an_error() {
        let stage = |tls_full, tls_resumed| Stage {
            connections: Connections {
                connected: tls_full + tls_resumed,
                tls_full,
                tls_resumed,
                ..Connections::default()
            },
            broker: Some(Broker {
                cpu_s: 2.0,
                ..Broker::default()
            }),
            ..Stage::default()
        };
        let [_, plain, full, resumed, ..] = CASES.map(|case| case.1);
        assert_eq!(full.read(&stage(1000, 0)).ok(), Some(500.0));
        assert_eq!(resumed.read(&stage(5, 995)).ok(), Some(500.0));
        let error = resumed.read(&stage(500, 500)).expect_err("half is full");
        assert!(error.to_string().starts_with("500 handshakes"), "{error}");
        let mut without = stage(0, 0);
        without.connections.connected = 100;
        assert_eq!(plain.read(&without).ok(), Some(50.0));
        assert!(full.read(&without).is_err(), "there was none");
    }

    #[test]
    fn ratios_are_taken_within_rounds() {
        let text = table(&[vec![100.0, 1000.0, 50.0], vec![20.0, 200.0, 30.0]]).markdown();
        assert!(text.contains("| TCP | 30 | 0.200x |"), "{text}");
    }
}
