//! The background loads.

use std::net::SocketAddr;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use argon2::{Argon2, Block};
use clap::ValueEnum;
use loadgen_report::units::float;
use shard_uring::run_when_idle;
use tempfile::TempDir;

use super::answerer::AuthServer;
use super::operator::Operator;
use crate::adapter::{Folder, Found};
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::process::Running;

/// Adds listeners for password authentication, HTTP authentication and TLS.
const CONFIG: &str = "\
node.data_dir = \"{data}\"
listeners.tcp.default { bind = \"127.0.0.1:{port}\", enable_authn = false }
listeners.tcp.known.bind = \"127.0.0.1:{port3}\"
listeners.tcp.asked.bind = \"127.0.0.1:{port4}\"
listeners.ssl.default {
  bind = \"127.0.0.1:{port5}\"
  enable_authn = false
  ssl_options { certfile = \"{data}/server.pem\", keyfile = \"{data}/server.key\" }
}
api { bind = \"127.0.0.1:{port2}\", metrics_without_key = \"127.0.0.1\", key_file = \"{data}/keys\" }
log.level = warning
authentication = [
  { file = \"{data}/members\", listeners = [\"tcp:known\"] }
  { backend = http, listeners = [\"tcp:asked\"], http.url = \"http://ANSWERER/\" }
]
";

/// A user with the password "open sesame".
const MEMBERS: &str = "member:$argon2id$v=19$m=19456,t=2,p=1$G1mku+FmmF4QX4gaEMmlfQ$573oI/k7RNvBslDd3kcBc2HpZ/GB+nl41lUkJBDJKvA\n";

/// Seconds by which the background load outlasts the measurement.
const MARGIN_S: u32 = 3;

/// Anonymous connects per second: about the rate of password logins on two processors.
const ANONYMOUS_PER_S: u32 = 55;

/// The rate of full TLS handshakes at which the latency goal applies.
const HANDSHAKES_PER_S: u32 = 2000;

/// The required rate of external authentications per second, without failures.
const AUTH_RATE_MIN: f64 = 5000.0;

/// What there is beside the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Background {
    /// Nothing
    #[value(skip)]
    Nobody,
    /// Metrics and a list of clients each second, and a trace of one pair of clients
    Operator,
    /// Another process that hashes passwords: what logins cost because processors share caches and memory
    Stranger,
    /// Clients that connect without a password, 55 a second: what it costs that there is another load generator
    Guests,
    /// Clients that log in with passwords hashed by Argon2id, as fast as they are let in
    Passwords,
    /// Clients that connect as fast as they can, each of whom a server is asked about
    Questions,
    /// Clients that connect over TCP, 2,000 a second: what it costs that there are so many
    Newcomers,
    /// Clients that connect over TLS, 2,000 a second, with whole handshakes
    Handshakes,
    /// A configuration change each second
    Changes,
    /// The requests of the dashboard's overview page
    Dashboard,
}

/// In measurement order; the first is the baseline.
pub(super) const BACKGROUNDS: [Background; 10] = [
    Background::Nobody,
    Background::Operator,
    Background::Stranger,
    Background::Guests,
    Background::Passwords,
    Background::Questions,
    Background::Newcomers,
    Background::Handshakes,
    Background::Changes,
    Background::Dashboard,
];

impl Background {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Nobody => "nothing",
            Self::Operator => "an operator who looks",
            Self::Stranger => "another process that hashes passwords",
            Self::Guests => "clients without passwords",
            Self::Passwords => "clients with passwords",
            Self::Questions => "clients that a server is asked about",
            Self::Newcomers => "as many clients over TCP",
            Self::Handshakes => "clients over TLS",
            Self::Changes => "configuration changes",
            Self::Dashboard => "an open dashboard",
        }
    }

    /// Its baseline.
    pub(super) const fn base(self) -> Self {
        match self {
            Self::Passwords => Self::Guests,
            Self::Nobody
            | Self::Operator
            | Self::Stranger
            | Self::Guests
            | Self::Questions
            | Self::Newcomers
            | Self::Handshakes
            | Self::Changes
            | Self::Dashboard => Self::Nobody,
        }
    }

    /// The goal, and whether it is met.
    pub(super) fn goal(
        self,
        p99_to_base: f64,
        per_s: f64,
        failed: u64,
    ) -> (&'static str, Option<bool>) {
        match self {
            Self::Nobody | Self::Stranger | Self::Guests | Self::Newcomers => ("", None),
            Self::Operator | Self::Changes | Self::Dashboard => {
                ("p99 at most 1.1x", Some(p99_to_base <= 1.1))
            }
            Self::Passwords => (
                "p99 at most 1.2x that without passwords",
                Some(p99_to_base <= 1.2),
            ),
            Self::Questions => (
                "5,000 a second, none lost",
                Some(per_s >= AUTH_RATE_MIN && failed == 0),
            ),
            Self::Handshakes => (
                "p99 at most 2x beside 2,000 a second",
                Some(p99_to_base <= 2.0 && failed == 0),
            ),
        }
    }
}

/// A fresh broker and its authentication backend.
pub(super) struct Setup<'a> {
    pub(super) broker: Running,
    pub(super) generator: &'a Generator,
    pub(super) interrupt: &'a Interrupt,
    /// Kept alive for the broker.
    _auth_server: AuthServer,
}

/// The result of a background load.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Done {
    pub(super) per_s: f64,
    pub(super) failed: u64,
}

/// A background load that runs for a fixed time.
pub(super) struct BackgroundTask(Option<JoinHandle<Result<Done>>>);

impl<'a> Setup<'a> {
    /// Starts both.
    ///
    /// # Errors
    ///
    /// If one does not start.
    pub(super) fn open(
        program: &Path,
        generator: &'a Generator,
        interrupt: &'a Interrupt,
    ) -> Result<Self> {
        let auth_server = AuthServer::start().context("start a server for questions")?;
        let config = CONFIG.replace("ANSWERER", &auth_server.address.to_string());
        let mut adapter = Folder::default().load("skein")?;
        adapter.files = [
            ("skein.conf".to_owned(), config),
            ("members".to_owned(), MEMBERS.to_owned()),
            (
                "keys".to_owned(),
                format!("{}:administrator\n", Operator::KEY),
            ),
        ]
        .into();
        let broker = Running::broker(&adapter, &Found::at(program), interrupt);
        Ok(Self {
            broker: broker.context("start the broker")?,
            generator,
            interrupt,
            _auth_server: auth_server,
        })
    }

    /// Starts a background load that outlasts a measurement of `seconds`.
    ///
    /// # Errors
    ///
    /// If it cannot start.
    pub(super) fn start_background(
        &self,
        background: Background,
        seconds: u32,
    ) -> Result<BackgroundTask> {
        let [api, known, asked, tls_address] = self.broker.others;
        let seconds = seconds + MARGIN_S;
        let load = |more: &str| format!("connect --mode cycle -V 4 -d {seconds}s {more}");
        let steady = |per_s: u32| {
            let clients = per_s * seconds;
            format!("connect -V 4 -c {clients} -R {per_s} --hold 1s")
        };
        let thread = match background {
            Background::Nobody => return Ok(BackgroundTask(None)),
            Background::Operator => {
                let operator = Operator::new(api);
                operator.start_trace()?;
                thread::spawn(move || operator.repeat(seconds, Operator::look))
            }
            Background::Changes => {
                thread::spawn(move || Operator::new(api).repeat(seconds, Operator::change))
            }
            Background::Dashboard => {
                thread::spawn(move || Operator::new(api).repeat(seconds, Operator::poll))
            }
            Background::Stranger => thread::spawn(move || hash(seconds)),
            Background::Guests => {
                self.crowd(&steady(ANONYMOUS_PER_S), &[], self.broker.address, seconds)
            }
            Background::Passwords => {
                let load = load("-c 20 -u member");
                self.crowd(&load, &["-P", "open sesame"], known, seconds)
            }
            Background::Questions => {
                let load = load("-c 100 -u somebody");
                self.crowd(&load, &["-P", "secret"], asked, seconds)
            }
            Background::Newcomers => {
                let load = steady(HANDSHAKES_PER_S);
                self.crowd(&load, &[], self.broker.address, seconds)
            }
            Background::Handshakes => {
                let load = steady(HANDSHAKES_PER_S) + " --ssl --insecure --tls-resumption false";
                self.crowd(&load, &[], tls_address, seconds)
            }
        };
        Ok(BackgroundTask(Some(thread)))
    }

    /// Runs a second load generator at idle priority. Preempting the measuring one would look like
    /// broker latency.
    fn crowd(
        &self,
        load: &str,
        secret: &[&str],
        address: SocketAddr,
        seconds: u32,
    ) -> JoinHandle<Result<Done>> {
        let words = load.split(' ').chain(secret.iter().copied());
        let load = words.map(str::to_owned).collect::<Vec<_>>();
        let (generator, interrupt) = (self.generator.clone(), self.interrupt.clone());
        thread::spawn(move || {
            run_when_idle().context("step back for others")?;
            let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
            let mut run_target = RunTarget {
                brokers: &mut [],
                addresses: &[address],
                seconds,
                json: &folder.path().join("report.json"),
            };
            let report = generator.run(&load, &mut run_target, &interrupt)?;
            let measured = report.measured().next().context("nobody has connected")?;
            let those = &measured.connections;
            Ok(Done {
                per_s: float(those.connected) / measured.seconds,
                failed: those.refused + those.failed,
            })
        })
    }
}

/// Hashes passwords continuously at idle priority, like the broker.
fn hash(seconds: u32) -> Result<Done> {
    run_when_idle().context("step back for others")?;
    let argon2 = Argon2::default();
    let mut memory = vec![Block::new(); argon2.params().block_count()];
    let (start, mut hashes) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(seconds.into()) {
        let (salt, mut hash) = (b"0123456789abcdef", [0; 32]);
        let made = argon2.hash_password_into_with_memory(b"x", salt, &mut hash, &mut memory);
        made.map_err(|error| anyhow!("make a hash: {error}"))?;
        hashes += 1;
    }
    Ok(Done {
        per_s: float(hashes) / start.elapsed().as_secs_f64(),
        failed: 0,
    })
}

impl BackgroundTask {
    /// Waits for the background load and returns its result.
    ///
    /// # Errors
    ///
    /// If it failed.
    pub(super) fn end(self) -> Result<Done> {
        let Some(thread) = self.0 else {
            return Ok(Done::default());
        };
        let done = thread.join().map_err(|_| anyhow!("company has panicked"))?;
        done.context("company beside the messages")
    }
}
