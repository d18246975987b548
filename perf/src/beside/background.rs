//! The background loads.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use argon2::{Argon2, Block};
use clap::ValueEnum;
use loadgen_report::units::float;
use shard_uring::run_when_idle;

use super::api_client::ApiClient;
use crate::adapter::Adapter;
use crate::bench::{Bench, skein};
use crate::load::Load;

/// Adds listeners for password authentication, HTTP authentication and TLS.
const CONFIG: &str = r#"
listeners.tcp.default.enable_authn = false
listeners.tcp.file.bind = "127.0.0.1:{port3}"
listeners.tcp.http.bind = "127.0.0.1:{port4}"
listeners.ssl.default {
  bind = "127.0.0.1:{port5}"
  enable_authn = false
  ssl_options { certfile = "{data}/server.pem", keyfile = "{data}/server.key" }
}
api.key_file = "{data}/keys"
authentication_settings.password_cache = false
authentication = [
  { file = "{data}/passwords", listeners = ["tcp:file"] }
  { backend = http, listeners = ["tcp:http"], http.url = "http://BACKEND/" }
]
"#;

/// A password file with one user, and that user's password.
const USERS: &str = "member:$argon2id$v=19$m=19456,t=2,p=1$G1mku+FmmF4QX4gaEMmlfQ$573oI/k7RNvBslDd3kcBc2HpZ/GB+nl41lUkJBDJKvA\n";
const PASSWORD: &str = "open sesame";

/// Seconds by which the background load outlasts the measurement, to cover its start and warm-up.
const MARGIN_S: u32 = 2;

/// Work that competes with the measured traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Background {
    #[value(skip)]
    Idle,
    /// A metrics scrape and a client list each second, and a trace of one pair of clients
    Monitoring,
    /// Password hashing in another process, which shows the cost of shared CPU caches
    Hashing,
    /// 55 anonymous connects per second: the control for `passwords`
    Anonymous,
    /// Logins with Argon2id passwords, as fast as possible
    Passwords,
    /// Logins against an HTTP backend, as fast as possible
    HttpLogins,
    /// 2,000 TCP connects per second: the control for `handshakes`
    Connects,
    /// 2,000 full TLS handshakes per second
    Handshakes,
    /// A configuration change each second
    Changes,
    /// The requests of the dashboard's overview page
    Dashboard,
}

/// The rate and the failures of background operations.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Throughput {
    pub(super) per_s: f64,
    pub(super) failed: u64,
}

/// A broker that serves all background loads, with `backend` as its HTTP authenticator.
pub(super) fn adapter(backend: SocketAddr, shards: u32) -> Result<Adapter> {
    let config = CONFIG.replace("BACKEND", &backend.to_string());
    let mut adapter = skein(&format!("node.shards = {shards}\n{config}"))?;
    adapter.set_file("passwords", USERS);
    adapter.set_file("keys", format!("{}:administrator\n", ApiClient::KEY));
    Ok(adapter)
}

impl Background {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Idle => "None",
            Self::Monitoring => "Metrics, client lists and a trace",
            Self::Hashing => "Password hashing in another process",
            Self::Anonymous => "Anonymous logins",
            Self::Passwords => "Argon2id logins",
            Self::HttpLogins => "Logins against an HTTP backend",
            Self::Connects => "TCP connects",
            Self::Handshakes => "Full TLS handshakes",
            Self::Changes => "Configuration changes",
            Self::Dashboard => "Dashboard overview",
        }
    }

    /// Runs the load for longer than a measurement of `seconds`. May lower this thread's priority.
    pub(super) fn run(
        self,
        bench: &Bench,
        tcp: SocketAddr,
        [api, file, http, tls]: [SocketAddr; 4],
        seconds: u32,
    ) -> Result<Throughput> {
        let seconds = seconds + MARGIN_S;
        let logins = |clients: u32| {
            let arguments = format!("connect --mode cycle -V 4 -c {clients} -u member");
            let mut load = Load::timed(&arguments, seconds);
            load.arguments.extend(["-P", PASSWORD].map(str::to_owned));
            load
        };
        let connects = |rate: u32, options: &str| {
            let clients = rate * seconds;
            let arguments = format!("connect -V 4 -c {clients} -R {rate} --hold 0s {options}");
            Load::new(&arguments, seconds)
        };
        let mut load = match self {
            Self::Idle => return Ok(Throughput::default()),
            Self::Monitoring => return ApiClient::new(api).repeat(seconds, ApiClient::monitor),
            Self::Changes => return ApiClient::new(api).repeat(seconds, ApiClient::change),
            Self::Dashboard => return ApiClient::new(api).repeat(seconds, ApiClient::poll),
            Self::Hashing => return hash(seconds),
            Self::Anonymous => connects(55, "").at(tcp),
            Self::Passwords => logins(20).at(file),
            Self::HttpLogins => logins(100).at(http),
            Self::Connects => connects(2000, "").at(tcp),
            Self::Handshakes => connects(2000, "--ssl --insecure --tls-resumption false").at(tls),
        };
        // Preempting the generator that measures would look like broker latency.
        run_when_idle().context("lower the priority")?;
        load.allow_violations = true;
        let stage = load.measure(bench, &mut [])?;
        Ok(Throughput {
            per_s: float(stage.connections.connected) / stage.seconds,
            failed: stage.connections.refused + stage.connections.failed,
        })
    }
}

/// Hashes passwords continuously at idle priority, like the broker.
fn hash(seconds: u32) -> Result<Throughput> {
    run_when_idle().context("lower the priority")?;
    let argon2 = Argon2::default();
    let mut memory = vec![Block::new(); argon2.params().block_count()];
    let (start, mut hashes) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(seconds.into()) {
        let (salt, mut hash) = (b"0123456789abcdef", [0; 32]);
        let result = argon2.hash_password_into_with_memory(b"x", salt, &mut hash, &mut memory);
        result.map_err(|error| anyhow!("hash a password: {error}"))?;
        hashes += 1;
    }
    Ok(Throughput {
        per_s: float(hashes) / start.elapsed().as_secs_f64(),
        failed: 0,
    })
}
