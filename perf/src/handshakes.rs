//! `perf handshakes`: connections per CPU-second, compared with the signature rate of
//! `openssl speed`.
//!
//! Every full handshake needs a signature, so the ratio shows the remaining overhead on any
//! machine. All measurements alternate on one processor.

use std::fmt::Write as _;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use loadgen_report::Stage;
use loadgen_report::units::{Unit, float};
use shard_uring::{available_cores, raise_open_files, set_affinity};
use tempfile::TempDir;

use crate::adapter::{Folder, Found, Transport};
use crate::build::{BROKER, GENERATOR, Programs};
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::machine::{Machine, first_processor};
use crate::process::Running;
use crate::statistics::{median_of, ratio};
use crate::watched;

/// Default settings with the measured listeners.
const CONFIG: &str = "\
node.data_dir = \"{data}\"
listeners.tcp.default.bind = \"127.0.0.1:{port}\"
listeners.ssl.default {
  bind = \"127.0.0.1:{port3}\"
  ssl_options { certfile = \"{data}/server.pem\", keyfile = \"{data}/server.key\" }
}
listeners.quic.default {
  bind = \"127.0.0.1:{port3}\"
  ssl_options { certfile = \"{data}/server.pem\", keyfile = \"{data}/server.key\" }
}
api.bind = \"127.0.0.1:{port2}\"
log.level = warning
";

/// Clients reconnect in a loop. There are few, so that each has a TLS session to resume after the
/// warm-up.
const LOAD: &str = "connect --mode cycle -c 20 -V 4 --warm-up 1s";

/// The least share of handshakes that must be of the kind that is measured.
const SHARE_MIN: f64 = 0.99;

/// Seconds for which signatures are counted.
const SIGNING_S: u32 = 1;

/// How long that may take.
const SIGNING_TIME: Duration = Duration::from_secs(30);

/// Measures how many clients the broker lets in with a second of processor time, by TLS and QUIC
///
/// Builds what it measures. Whole and resumed handshakes take turns with the command `openssl speed` on the same processor; ratios to its
/// signatures can be compared between machines.
#[derive(Clone, Debug, Args)]
pub(crate) struct HandshakesOptions {
    /// How often everything is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
}

/// One kind of connection setup.
#[derive(Clone, Copy, Debug)]
struct Case {
    title: &'static str,
    /// `None` for plain TCP.
    handshake: Option<Handshake>,
}

#[derive(Clone, Copy, Debug)]
struct Handshake {
    through: Transport,
    /// As the load generator calls it.
    version: &'static str,
    is_resumed: bool,
}

/// In measurement order.
const CASES: [Case; 7] = [
    Case {
        title: "plain TCP, no handshake",
        handshake: None,
    },
    Case::new("TLS 1.3, whole", Transport::Ssl, "tlsv1.3", false),
    Case::new("TLS 1.3, resumed", Transport::Ssl, "tlsv1.3", true),
    Case::new("TLS 1.2, whole", Transport::Ssl, "tlsv1.2", false),
    Case::new("TLS 1.2, resumed", Transport::Ssl, "tlsv1.2", true),
    Case::new("QUIC, whole", Transport::Quic, "tlsv1.3", false),
    Case::new("QUIC, resumed", Transport::Quic, "tlsv1.3", true),
];

/// The rates of one round, per CPU-second.
#[derive(Clone, Copy, Debug)]
struct Round {
    signatures: f64,
    /// Indexed like [`CASES`].
    clients: [f64; CASES.len()],
}

/// Measures, and prints a table.
///
/// # Errors
///
/// If something cannot be built or measured, or there is no command `openssl`.
pub(crate) fn run(options: &HandshakesOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    // Fail early if `openssl` is missing.
    signatures_per_s(&interrupt)?;
    let programs = Programs::of([BROKER, GENERATOR], &interrupt)?;
    let generator = Generator::at(programs.path(GENERATOR)?.to_owned())?;
    let found = Found::at(programs.path(BROKER)?);
    let mut adapter = Folder::default().load("skein")?;
    adapter.files = [("skein.conf".to_owned(), CONFIG.to_owned())].into();
    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        eprint!("round {number} of {}: ", options.rounds);
        let mut round = Round {
            signatures: on_last_processor(|| signatures_per_s(&interrupt))?,
            clients: [0.0; CASES.len()],
        };
        eprint!("{} signatures", Unit::Count.format(round.signatures));
        for (case, clients) in CASES.iter().zip(&mut round.clients) {
            let broker = on_last_processor(|| Running::broker(&adapter, &found, &interrupt));
            let broker = broker.context("start the broker")?;
            let measured = case.measure(broker, &generator, options.seconds, &interrupt);
            *clients = measured.with_context(|| case.title)?;
            eprint!(", {} {}", case.title, Unit::Count.format(*clients));
        }
        eprintln!();
        rounds.push(round);
    }
    print!("{}", render(&rounds));
    Ok(ExitCode::SUCCESS)
}

/// Runs `start`, pinning its child processes to the last processor. The load uses the first.
pub(crate) fn on_last_processor<T: Send>(start: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let last = available_cores().pop().context("there is a processor")?;
    thread::scope(|scope| {
        let started = scope.spawn(move || {
            set_affinity(&[last]).context("choose a processor")?;
            start()
        });
        started.join().map_err(|_panic| anyhow!("it panicked"))?
    })
}

/// Signatures per CPU-second from `openssl speed`, for the key type of the broker's certificate.
fn signatures_per_s(interrupt: &Interrupt) -> Result<f64> {
    let mut command = Command::new("openssl");
    command.args([
        "speed",
        "-mr",
        "-seconds",
        &SIGNING_S.to_string(),
        "ecdsap256",
    ]);
    let printed = watched::run(&mut command, SIGNING_TIME, interrupt)?;
    signatures(&printed).context("openssl speed does not tell how many signatures it makes")
}

/// The fourth field of a line such as `+F4:3:256:25240.0:9320.0`: signatures, then verifications.
fn signatures(printed: &str) -> Option<f64> {
    let line = printed.lines().find(|line| line.starts_with("+F"))?;
    line.split(':').nth(3)?.parse().ok()
}

impl Case {
    const fn new(
        title: &'static str,
        through: Transport,
        version: &'static str,
        is_resumed: bool,
    ) -> Self {
        let handshake = Some(Handshake {
            through,
            version,
            is_resumed,
        });
        Self { title, handshake }
    }

    /// Connections that a fresh broker accepts per CPU-second.
    fn measure(
        self,
        mut broker: Running,
        generator: &Generator,
        seconds: u32,
        interrupt: &Interrupt,
    ) -> Result<f64> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let mut load = format!("{LOAD} -d {seconds}s");
        if let Some(processor) = first_processor() {
            // Writing to a String cannot fail.
            _ = write!(load, " --cpus {processor}");
        }
        let mut address = broker.address;
        if let Some(handshake) = self.handshake {
            let Handshake {
                through,
                version,
                is_resumed,
            } = handshake;
            address = *broker.transports.get(&through).context("no listener")?;
            let transport = through.arguments().join(" ");
            _ = write!(
                load,
                " {transport} --tls-version {version} --tls-resumption {is_resumed}"
            );
        }
        let mut run_target = RunTarget {
            brokers: core::slice::from_mut(&mut broker),
            addresses: &[address],
            seconds,
            json: &folder.path().join("report.json"),
        };
        let load: Vec<_> = load.split(' ').map(str::to_owned).collect();
        let report = generator.run(&load, &mut run_target, interrupt)?;
        let violation = report.checks.violations.first();
        ensure!(violation.is_none(), "a promise was broken: {violation:?}");
        let stage = report.measured().next().context("nothing was measured")?;
        self.read(stage)
    }

    /// Computes that rate from a stage of the report.
    fn read(self, stage: &Stage) -> Result<f64> {
        let connections = &stage.connections;
        let (whole, resumed) = (connections.tls_full, connections.tls_resumed);
        if let Some(Handshake { is_resumed, .. }) = self.handshake {
            let wanted = if is_resumed { resumed } else { whole };
            ensure!(
                float(wanted) / float(whole + resumed) >= SHARE_MIN,
                "{whole} handshakes were whole, and {resumed} resumed"
            );
        }
        let broker = stage.broker.as_ref();
        let broker = broker.context("the broker was not watched")?;
        Ok(float(connections.connected) / broker.cpu_s)
    }
}

/// One row per case, with medians over the rounds; ratios are taken within rounds.
fn render(rounds: &[Round]) -> String {
    let signatures = median_of(rounds, |round| round.signatures);
    let mut text = format!(
        "openssl speed makes {} signatures (ECDSA P-256) in a second of processor time\n\n\
         | clients that come by | let in, a processor second | to signatures |\n| --- | ---: | ---: |\n",
        Unit::Count.format(signatures)
    );
    let per_s: Vec<_> = rounds.iter().map(|round| Some(round.signatures)).collect();
    for (index, case) in CASES.iter().enumerate() {
        let clients: Vec<_> = rounds.iter().map(|it| Some(it.clients[index])).collect();
        let times = ratio(&clients, &per_s).unwrap_or(f64::NAN);
        // Writing to a String cannot fail.
        _ = writeln!(
            text,
            "| {} | {} | {times:.3}x |",
            case.title,
            Unit::Count.format(median_of(rounds, |round| round.clients[index])),
        );
    }
    text + "\n" + &Machine::footer()
}

#[cfg(test)]
mod tests {
    use super::*;
    use loadgen_report::{Broker, Connections};

    #[test]
    fn signatures_are_told_from_verifications() {
        let printed = "+DT:ecdsap256:1\n+R9:25240:ecdsap256:1.0\n+F4:3:256:25240.0:9320.0\n";
        assert_eq!(signatures(printed), Some(25_240.0));
        assert_eq!(signatures("+F4:3:256\n"), None);
    }

    #[test]
    fn handshakes_of_the_other_kind_are_no_figure() {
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
        let [plain, whole, resumed, ..] = CASES;
        assert_eq!(whole.read(&stage(1000, 0)).ok(), Some(500.0));
        assert_eq!(resumed.read(&stage(5, 995)).ok(), Some(500.0));
        let error = resumed.read(&stage(500, 500)).expect_err("half is whole");
        assert!(error.to_string().starts_with("500 handshakes"), "{error}");
        let mut without = stage(0, 0);
        without.connections.connected = 100;
        assert_eq!(plain.read(&without).ok(), Some(50.0));
        assert!(whole.read(&without).is_err(), "there was none");
    }

    #[test]
    fn ratios_are_taken_within_rounds() {
        let round = |signatures, clients| Round {
            signatures,
            clients: [clients; CASES.len()],
        };
        let text = render(&[round(100.0, 20.0), round(1000.0, 200.0), round(50.0, 10.0)]);
        assert!(text.contains("makes 100 signatures"), "{text}");
        assert_eq!(text.matches("| 20 | 0.200x |").count(), 7, "{text}");
    }
}
